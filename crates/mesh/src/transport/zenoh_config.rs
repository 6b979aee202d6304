//! Creates Zenoh's configuration.
//!
//! Hosts and gateways are Zenoh *peers*. Each connects to all others that it learns of, and since
//! Zenoh 1.9 peers communicate only over these direct links. Messages for other peers go through
//! our own routers; see [`crate::routing`]. Hosts and gateways are not Zenoh *routers*, which would
//! forward messages themselves: in 1.10, routers that reconnect quickly may keep a link that
//! transmits nothing.

use serde_json::Value;
use zenoh::Session;

use crate::config::MeshConfig;
use crate::error::MeshError;

use crate::mesh_secret::{CredentialsPipe, MeshSecret, USER_NAME};
use crate::transport::{derived_certificates, endpoint, endpoint_probe};

// Zenoh reads these variables when it is compiled, and has no settings for them.
// `.cargo/config.toml` sets them and says why, but some builds do not read that file, such as
// `cargo install --git`.
const _: () = assert!(
    matches!(option_env!("TREES_COMPUTATION_DELAY_MS"), Some(ms) if matches!(ms.as_bytes(), b"0")),
    "set the environment variable TREES_COMPUTATION_DELAY_MS=0 for this build: \
     without it, Zenoh loses routes when a link is restored quickly"
);
const _: () = assert!(
    matches!(option_env!("TCP_LINGER_TIMEOUT"), Some(s) if matches!(s.as_bytes(), b"0")),
    "set the environment variable TCP_LINGER_TIMEOUT=0 for this build: \
     without it, Zenoh stalls all links while it closes those of frozen peers"
);

/// Connections whose handshake is not complete. Strangers can open them without the mesh secret, so
/// that no member can connect while there are too many. Zenoh's default is 100, for 10 s each.
const HANDSHAKES_MAX: usize = 4_096;
/// The highest limit on established links. Zenoh counts its clients and the members of the mesh
/// together, and cannot reserve links for members. So its default of 1,000 would let clients shut
/// out hosts and gateways, and only [`MeshConfig::links_max`] lowers this limit.
const LINKS_MAX: usize = u32::MAX as usize;
/// Time for a handshake.
const HANDSHAKE_MS_MAX: u64 = 5_000;
/// Time for one attempt to connect. Nothing refuses a QUIC connection to a closed port: the attempt
/// repeats its first packet after 1, 3 and 7 s. Ending it before the longest pause finds a
/// restarted process about as soon as over TCP. It also frees the listener of the other side if
/// only one direction works, because a QUIC listener completes one handshake at a time.
const CONNECT_MS_MAX: u64 = 3_500;
/// How long a process that does not listen waits for its first link, before it dials all endpoints.
const FIRST_LINK_MS_MAX: u64 = 2_000;
/// User names and passwords in Zenoh's configuration.
const CREDENTIALS: &str = "transport/auth/usrpwd";
/// Certificates and other settings for TLS in Zenoh's configuration.
const TLS: &str = "transport/link/tls";
/// The kinds of endpoints that Zenoh uses.
const PROTOCOLS: &str = "transport/link/protocols";
/// How long a silent link counts as connected. It only lets calls fail early; safety does not
/// depend on it.
const LINK_LEASE_MS: u64 = 2_000;
/// Batches in Zenoh's queue for one link and priority: the most that it allows. It allocates them
/// when they are needed.
pub(super) const QUEUE_BATCHES: usize = 16;
/// How long a reply may wait for a Zenoh client whose queue is full. Then the client loses its
/// link. Other links can stall for as long, so it is well below their lease.
const SLOW_CLIENT_MS_MAX: u64 = LINK_LEASE_MS / 4;

/// Opens a session, for a router or for another process.
pub(crate) async fn open(config: &MeshConfig, router: bool) -> Result<Session, MeshError> {
    open_with(config, build(config, router)?).await
}

/// Opens the session of a host or gateway that also connects to `endpoints`.
pub(super) async fn open_dialing(
    config: &MeshConfig,
    mut endpoints: Vec<String>,
) -> Result<Session, MeshError> {
    let mut settings = build(config, false)?;
    if !endpoints.is_empty() {
        endpoints.extend(texts(&value(&settings, "connect/endpoints")));
        set(&mut settings, "connect/endpoints", &json_list(&endpoints))?;
    }
    match open_with_first_link(config, settings.clone()).await {
        Some(session) => Ok(session),
        None => open_with(config, settings).await,
    }
}

/// Opens a session that completes one link before it dials its other QUIC endpoints. Returns `None`
/// if that is not needed, or fails.
///
/// A QUIC listener is slow to accept new links after a peer has died in its handshake. A process
/// that dialed all hosts at once could therefore shut out its own successor. In this order, a crash
/// spares either the first host or all others, and one link is enough to serve by
/// detours. A process that listens relies on the others to dial its successor instead: its first
/// attempt would fail whenever the other side connects first.
async fn open_with_first_link(config: &MeshConfig, mut settings: zenoh::Config) -> Option<Session> {
    let mut endpoints = texts(&value(&settings, "connect/endpoints"));
    let quic = endpoints.iter().filter(|one| one.starts_with("quic/"));
    let is_needed = quic.count() > 1 && texts(&value(&settings, "listen/endpoints")).is_empty();
    if !is_needed {
        return None;
    }

    // Zenoh goes through the endpoints in order, and waits for those with `exit_on_failure`. The
    // setting and the timeout apply only while the session opens.
    let index = endpoint_probe::first_to_answer(&endpoints).await?;
    let first = endpoints.remove(index);
    let separator = if first.contains('#') { ';' } else { '#' };
    endpoints.insert(0, format!("{first}{separator}exit_on_failure=true"));
    set(&mut settings, "connect/endpoints", &json_list(&endpoints)).ok()?;
    let timeout = FIRST_LINK_MS_MAX.to_string();
    set(&mut settings, "connect/timeout_ms", &timeout).ok()?;
    open_with(config, settings).await.ok()
}

/// Opens a further session with the credentials of this process, which has links only to
/// `endpoints`.
pub(crate) async fn open_temporary(
    config: &MeshConfig,
    endpoints: &[String],
) -> Result<Session, MeshError> {
    open_with(config, temporary_settings(config, endpoints)?).await
}

/// Connects to `endpoint` once with the credentials of this process, and closes the link.
///
/// # Errors
/// Zenoh's reason why there was no link.
pub(crate) async fn try_handshake(config: &MeshConfig, endpoint: &str) -> zenoh::Result<()> {
    let mut settings = temporary_settings(config, &[endpoint.to_owned()])?;
    set(&mut settings, "connect/exit_on_failure", "true")?;
    set(&mut settings, "connect/timeout_ms", "0")?;
    match open_with(config, settings).await {
        Ok(session) => session.close().await,
        Err(MeshError::Open { source, .. }) => Err(source),
        Err(error) => Err(error.into()),
    }
}

fn temporary_settings(
    config: &MeshConfig,
    endpoints: &[String],
) -> Result<zenoh::Config, MeshError> {
    let mut settings = build(config, false)?;
    for (key, value) in [
        ("id", "null"),
        ("listen/endpoints", "[]"),
        ("connect/endpoints", &json_list(endpoints)),
        ("connect/exit_on_failure", "false"),
        ("scouting/multicast/enabled", "false"),
        ("scouting/gossip/autoconnect", "[]"),
    ] {
        set(&mut settings, key, value)?;
    }
    Ok(settings)
}

/// The endpoints by which others can connect to this process. `None` if its configuration file
/// restricts it to the configured links.
pub(crate) fn public_endpoints(config: &MeshConfig) -> Result<Option<Vec<String>>, MeshError> {
    let settings = build(config, false)?;
    let discovers = value(&settings, "mode") == "peer"
        && value(&settings, "scouting/gossip/enabled") != false
        && texts(&value(&settings, "scouting/gossip/autoconnect")).contains(&"peer".to_owned());
    let listeners = texts(&value(&settings, "listen/endpoints"));
    Ok(discovers.then(|| {
        listeners
            .iter()
            .flat_map(|listener| endpoint::public_forms(listener))
            .collect()
    }))
}

async fn open_with(config: &MeshConfig, mut settings: zenoh::Config) -> Result<Session, MeshError> {
    let mut credentials = None;
    if let Some(secret) = &config.secret {
        derive_certificates(secret, &config.names, &mut settings)?;
        credentials = Some(require_secret(secret, &mut settings)?);
    }
    let session = zenoh::open(settings).await;
    drop(credentials);
    session.map_err(|source| MeshError::Open {
        listen: config.listen.join(", "),
        connect: config.connect.join(", "),
        source,
    })
}

/// Zenoh's configuration: the configuration file, our defaults where the file has Zenoh's default,
/// and the fields of `config`, which take precedence.
pub(crate) fn build(config: &MeshConfig, router: bool) -> Result<zenoh::Config, MeshError> {
    // before Zenoh parses them, because its error names no remedy
    for flagged in config.listen.iter().chain(&config.connect) {
        endpoint::check(flagged)?;
    }

    let mut settings = match &config.zenoh_config {
        Some(path) => zenoh::Config::from_file(path).map_err(|source| MeshError::Setting {
            key: path.display().to_string(),
            source,
        })?,
        None => zenoh::Config::default(),
    };
    // a process that does not listen must connect to all others itself
    let can_be_called = !config.listen.is_empty() || !is_default(&settings, "listen/endpoints");
    let handshakes_max = HANDSHAKES_MAX.min(config.handshakes_max.unwrap_or(usize::MAX));
    let links_max = LINKS_MAX.min(config.links_max.unwrap_or(usize::MAX));
    for (key, value) in defaults(router, can_be_called, handshakes_max, links_max) {
        if is_default(&settings, key) {
            set(&mut settings, key, &value)?;
        }
    }
    for (key, value) in queue_defaults() {
        let key = format!("transport/link/tx/queue/{key}");
        if is_default(&settings, &key) {
            set(&mut settings, &key, &value.to_string())?;
        }
    }
    if router {
        set(&mut settings, "mode", "\"router\"")?;
    }
    if !config.listen.is_empty() {
        set(
            &mut settings,
            "listen/endpoints",
            &json_list(&config.listen),
        )?;
    }
    if !config.connect.is_empty() {
        set(
            &mut settings,
            "connect/endpoints",
            &json_list(&config.connect),
        )?;
    }
    if !config.cluster.is_empty() {
        set(&mut settings, "namespace", &format!("{:?}", config.cluster))?;
    }
    for configured in endpoints(&settings) {
        endpoint::check(&configured)?;
    }
    Ok(settings)
}

/// Makes `secret` the credentials of this session, and the only ones that it accepts. The returned
/// file must exist until the session is open.
fn require_secret(
    secret: &MeshSecret,
    settings: &mut zenoh::Config,
) -> Result<CredentialsPipe, MeshError> {
    let error = |reason: &str| MeshError::Setting {
        key: CREDENTIALS.into(),
        source: reason.into(),
    };
    let is_set = |key: &str| {
        settings
            .get_json(&format!("{CREDENTIALS}/{key}"))
            .is_ok_and(|value| value != "null")
    };
    if ["user", "password", "dictionary_file"]
        .into_iter()
        .any(is_set)
    {
        return Err(error(
            "the Zenoh configuration contains credentials, but there is a mesh secret too",
        ));
    }
    let credentials = secret
        .credentials_pipe()
        .map_err(|source| MeshError::Secret { source })?;
    let value = serde_json::json!({
        "user": USER_NAME, "password": secret.reveal(), "dictionary_file": credentials.path(),
    });
    // Zenoh's own error would contain the secret
    let inserted = settings.insert_json5(CREDENTIALS, &value.to_string());
    inserted.map_err(|_| error("Zenoh rejected the mesh secret"))?;
    Ok(credentials)
}

/// Enables mutual TLS with certificates from `secret`, unless the operator has configured TLS. The
/// certificate of this process has the names of its listeners, and `other_names`.
fn derive_certificates(
    secret: &MeshSecret,
    other_names: &[String],
    settings: &mut zenoh::Config,
) -> Result<(), MeshError> {
    let error = |source| MeshError::Setting {
        key: TLS.into(),
        source,
    };
    let mut names = derived_certificates::names_of(&texts(&value(settings, "listen/endpoints")));
    names.extend_from_slice(other_names);
    let tls =
        derived_certificates::tls_settings(secret, names).map_err(|source| error(source.into()))?;
    let tls = tls.map(|(key, value)| (format!("{TLS}/{key}"), value.to_string()));
    let endpoints = endpoints(settings);
    // without `_base64`, a setting names a file
    let is_set = |key: &str| {
        !is_default(settings, key) || !is_default(settings, key.trim_end_matches("_base64"))
    };
    let names_certificate = |endpoint: &String| {
        let (_, own_settings) = endpoint.split_once('#').unwrap_or_default();
        own_settings.contains("certificate")
    };
    if tls.iter().any(|(key, _)| is_set(key)) || endpoints.iter().any(names_certificate) {
        return Ok(());
    }
    for (key, value) in tls {
        // Zenoh's own error would contain the private key
        let inserted = settings.insert_json5(&key, &value);
        inserted.map_err(|_| error("Zenoh rejected the certificates of the mesh secret".into()))?;
    }
    // otherwise the process could use a `tcp/` endpoint that another member announces
    let is_quic = |endpoint: &String| endpoint.starts_with("quic/");
    if !endpoints.is_empty() && endpoints.iter().all(is_quic) && is_default(settings, PROTOCOLS) {
        set(settings, PROTOCOLS, "[\"quic\"]")?;
    }
    Ok(())
}

/// Whether `key` has Zenoh's default value.
fn is_default(settings: &zenoh::Config, key: &str) -> bool {
    settings.get_json(key).ok() == zenoh::Config::default().get_json(key).ok()
}

/// The endpoints to listen on, and those to connect to.
pub(super) fn endpoints(settings: &zenoh::Config) -> Vec<String> {
    let lists = ["listen/endpoints", "connect/endpoints"];
    lists.map(|key| texts(&value(settings, key))).concat()
}

/// A setting as JSON; null if it is not set.
pub(super) fn value(settings: &zenoh::Config, key: &str) -> Value {
    let text = settings.get_json(key).unwrap_or_default();
    serde_json::from_str(&text).unwrap_or_default()
}

/// The texts in a JSON value: a list, or lists by Zenoh mode.
pub(super) fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        Value::Object(modes) => modes.values().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

/// Our defaults that differ from Zenoh's. `can_be_called` says whether others can connect to this
/// process.
fn defaults(
    router: bool,
    can_be_called: bool,
    handshakes_max: usize,
    links_max: usize,
) -> [(&'static str, String); 13] {
    // hosts and gateways connect to all others that they learn of; a router only accepts
    // connections
    let autoconnect = if router {
        "{ router: [], peer: [], client: [] }"
    } else {
        "{ router: [\"router\", \"peer\"], peer: [\"router\", \"peer\"] }"
    };
    let strategy = if can_be_called {
        "{ peer: { to_router: \"always\", to_peer: \"greater-zid\" } }"
    } else {
        "{ peer: { to_router: \"always\", to_peer: \"always\" } }"
    };
    [
        (
            "mode",
            if router { "\"router\"" } else { "\"peer\"" }.into(),
        ),
        // by default a router listens everywhere, without encryption
        ("listen/endpoints", "[]".into()),
        ("scouting/multicast/enabled", "false".into()),
        ("scouting/gossip/autoconnect", autoconnect.into()),
        // only one of two processes connects: a second link would cause the problem that
        // `MeshSession` describes
        ("scouting/gossip/autoconnect_strategy", strategy.into()),
        // Zenoh would wait half a second for other processes, which are also found later
        ("scouting/delay", "0".into()),
        // otherwise Zenoh warns at each start that this delay has elapsed
        ("open/return_conditions/connect_scouted", "false".into()),
        ("timestamping/enabled", "false".into()),
        ("transport/link/tx/lease", LINK_LEASE_MS.to_string()),
        (
            "transport/unicast/accept_pending",
            handshakes_max.to_string(),
        ),
        (
            "transport/unicast/accept_timeout",
            HANDSHAKE_MS_MAX.to_string(),
        ),
        ("transport/unicast/max_sessions", links_max.to_string()),
        ("transport/unicast/open_timeout", CONNECT_MS_MAX.to_string()),
    ]
}

/// Zenoh's queues hold a window of our flow control, and drop what does not fit without waiting.
/// Only replies to Zenoh clients can wait: Zenoh sends them as their query asks. Times are in
/// microseconds.
fn queue_defaults() -> [(&'static str, Value); 3] {
    let priorities = [
        "control",
        "real_time",
        "interactive_high",
        "interactive_low",
        "data_high",
        "data",
        "data_low",
        "background",
    ];
    let sizes = priorities.map(|priority| (priority, QUEUE_BATCHES));
    [
        ("size", Value::from_iter(sizes)),
        ("congestion_control/drop/wait_before_drop", 0.into()),
        (
            "congestion_control/block/wait_before_close",
            (SLOW_CLIENT_MS_MAX * 1_000).into(),
        ),
    ]
}

fn set(settings: &mut zenoh::Config, key: &str, value: &str) -> Result<(), MeshError> {
    settings
        .insert_json5(key, value)
        .map_err(|source| MeshError::Setting {
            key: format!("{key} = {value}"),
            source,
        })
}

fn json_list(endpoints: &[String]) -> String {
    let endpoints: Vec<_> = endpoints
        .iter()
        .map(|endpoint| format!("{endpoint:?}"))
        .collect();
    format!("[{}]", endpoints.join(","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::path::PathBuf;

    fn value(settings: &zenoh::Config, key: &str) -> String {
        settings.get_json(key).unwrap()
    }

    /// A configuration file, which exists as long as the folder.
    fn file(text: &str) -> (tempfile::TempDir, Option<PathBuf>) {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("zenoh.json5");
        std::fs::write(&path, text).unwrap();
        (folder, Some(path))
    }

    #[test]
    fn error_names_the_setting_that_zenoh_rejects() {
        let config = MeshConfig {
            listen: vec!["nonsense/".into()],
            ..MeshConfig::default()
        };
        let error = build(&config, false).unwrap_err().to_string();
        assert!(
            error.contains("listen/endpoints") && error.contains("nonsense"),
            "{error}"
        );
    }

    #[test]
    fn endpoint_without_a_protocol_is_refused_with_the_remedy() {
        let config = MeshConfig {
            connect: vec!["10.0.0.1:7447".into()],
            ..MeshConfig::default()
        };
        let error = build(&config, false).unwrap_err().to_string();
        assert!(error.contains("quic/HOST:PORT"), "{error}");
    }

    #[test]
    fn mesh_secret_is_the_only_credential_and_errors_do_not_contain_it() {
        let text = "s:e\"c\\ret-s:e\"c\\ret-s:e\"c\\ret-s:e\"c\\ret";
        let secret = MeshSecret::parse(text).unwrap();
        let mut settings = zenoh::Config::default();
        let pipe = require_secret(&secret, &mut settings).unwrap();
        let credentials: serde_json::Value =
            serde_json::from_str(&value(&settings, CREDENTIALS)).unwrap();
        assert_eq!(
            (&credentials["user"], &credentials["password"]),
            (&"oprc".into(), &text.into())
        );
        assert_eq!(credentials["dictionary_file"], pipe.path());
        let error = require_secret(&secret, &mut settings)
            .err()
            .unwrap()
            .to_string();
        assert!(
            error.contains("usrpwd") && !error.contains("ret-"),
            "{error}"
        );
    }

    #[test]
    fn certificates_are_derived_unless_tls_is_configured() {
        let secret = MeshSecret::parse(&"s".repeat(32)).unwrap();
        let derive = |connect: &[&str], text: &str| {
            let (_folder, zenoh_config) = file(text);
            let config = MeshConfig {
                connect: connect.iter().map(|&endpoint| endpoint.into()).collect(),
                zenoh_config,
                ..MeshConfig::default()
            };
            let mut settings = build(&config, false).unwrap();
            derive_certificates(&secret, &[], &mut settings).unwrap();
            let is_derived = value(&settings, &format!("{TLS}/enable_mtls")) == "true";
            (is_derived, value(&settings, PROTOCOLS))
        };
        let only_quic = (true, "[\"quic\"]".to_owned());
        assert_eq!(derive(&["quic/a:1"], "{}"), only_quic);
        let buffers = "{ transport: { link: { tls: { so_sndbuf: 65536 } } } }";
        assert_eq!(derive(&["quic/a:1#iface=lo"], buffers), only_quic);
        assert_eq!(
            derive(&["quic/a:1", "tcp/b:1"], "{}"),
            (true, "null".into())
        );
        let configured = (false, "null".to_owned());
        let endpoint = "quic/a:1#root_ca_certificate_file=ca.pem";
        assert_eq!(derive(&[endpoint], "{}"), configured);
        for tls in [
            "root_ca_certificate: 'ca.pem'",
            "root_ca_certificate_base64: 'YQ=='",
        ] {
            let text = format!("{{ transport: {{ link: {{ tls: {{ {tls} }} }} }} }}");
            assert_eq!(derive(&["quic/a:1"], &text), configured, "{tls}");
        }
    }

    #[test]
    fn process_does_not_listen_by_default() {
        let (_folder, zenoh_config) = file("{ metadata: { name: 'x' } }");
        for zenoh_config in [None, zenoh_config] {
            let settings = build(
                &MeshConfig {
                    zenoh_config,
                    ..MeshConfig::default()
                },
                false,
            )
            .unwrap();
            assert_eq!(value(&settings, "listen/endpoints"), "[]");
            assert_eq!(value(&settings, "mode"), "\"peer\"");
            assert_eq!(value(&settings, "scouting/multicast/enabled"), "false");
        }
    }

    #[test]
    fn flags_take_precedence_over_the_configuration_file() {
        let (_folder, zenoh_config) = file(
            "{ mode: 'client', listen: { endpoints: ['quic/127.0.0.1:1'] }, connect: { endpoints: ['quic/127.0.0.1:2'] },
               transport: { link: { tx: { lease: 5000 } } }, namespace: 'filed', scouting: { multicast: { enabled: true } } }",
        );
        let config = MeshConfig {
            zenoh_config,
            ..MeshConfig::default()
        };
        let settings = build(&config, false).unwrap();
        assert_eq!(value(&settings, "mode"), "\"client\"");
        assert_eq!(
            value(&settings, "listen/endpoints"),
            "[\"quic/127.0.0.1:1\"]"
        );
        assert_eq!(
            value(&settings, "connect/endpoints"),
            "[\"quic/127.0.0.1:2\"]"
        );
        assert_eq!(value(&settings, "transport/link/tx/lease"), "5000");
        assert_eq!(value(&settings, "scouting/multicast/enabled"), "true");
        assert_eq!(value(&settings, "namespace"), "\"filed\"");

        let flags = MeshConfig {
            listen: vec!["tcp/127.0.0.1:3".into()],
            connect: vec!["tcp/127.0.0.1:4".into()],
            cluster: "flagged".into(),
            ..config
        };
        let settings = build(&flags, true).unwrap();
        assert_eq!(value(&settings, "mode"), "\"router\"");
        assert_eq!(
            value(&settings, "listen/endpoints"),
            "[\"tcp/127.0.0.1:3\"]"
        );
        assert_eq!(
            value(&settings, "connect/endpoints"),
            "[\"tcp/127.0.0.1:4\"]"
        );
        assert_eq!(value(&settings, "namespace"), "\"flagged\"");
    }
}
