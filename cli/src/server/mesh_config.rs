//! The mesh configuration of a process, from its flags.

use std::path::PathBuf;

use clap::Args;
use oprc_mesh::{Mesh, MeshConfig, MeshSecret};

use super::authentication::TlsArgs;
use super::file_descriptor_limit::OpenFiles;
use super::secret_file;
use crate::failure::{Failure, Result, during};

/// Default endpoint of hosts and routers.
pub(crate) const DEFAULT_ENDPOINT: &str = "tcp/127.0.0.1:7447";
/// The environment variable that can hold the secret of the mesh.
pub(crate) const SECRET_VARIABLE: &str = "OPRC_MESH_SECRET";

/// How a host or gateway joins the mesh.
#[derive(Debug, Args)]
pub(crate) struct MeshArgs {
    #[command(flatten)]
    pub(crate) links: LinkArgs,
    /// Name that separates clusters on one network
    #[arg(long, value_name = "NAME", default_value = "")]
    pub(crate) cluster: String,
}

/// How a process connects to others.
#[derive(Debug, Args)]
#[command(next_help_heading = "Mesh")]
pub(crate) struct LinkArgs {
    /// Mesh endpoint of another process to connect to, such as quic/10.0.0.1:7447; can be repeated
    #[arg(long, value_name = "ENDPOINT", value_delimiter = ',')]
    pub(crate) join: Vec<String>,
    /// Further host name or IP address by which others reach the quic/ endpoints of this process;
    /// can be repeated
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) mesh_name: Vec<String>,
    /// Zenoh configuration file, for your own certificates on the mesh
    #[arg(long, value_name = "FILE")]
    pub(crate) zenoh_config: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) secret: MeshSecretArgs,
}

/// Authentication on the mesh.
#[derive(Debug, Default, Args)]
pub(crate) struct MeshSecretArgs {
    /// File with the secret that all processes of the mesh share, readable by its owner only
    #[arg(long, value_name = "FILE")]
    pub(crate) mesh_secret_file: Option<PathBuf>,
    /// Accept mesh connections without a secret, even from other machines or with --auth
    #[arg(long)]
    pub(crate) allow_anonymous_mesh: bool,
}

/// The configuration of a process with a gateway.
///
/// # Errors
/// See [`of_links`]. Or API clients have certificates, and a certificate is enough to join the
/// mesh.
pub(super) fn of_gateway(
    args: MeshArgs,
    listen: Vec<String>,
    auth: bool,
    tls: &TlsArgs,
) -> Result<MeshConfig> {
    let needs_secret = tls.tls_client_ca.is_some() && !args.links.secret.allow_anonymous_mesh;
    let config = of_node(args, listen, auth)?;
    let failed = |error| Failure::operation("joining the mesh", error);
    if needs_secret && config.relies_on_certificates().map_err(failed)? {
        return Err(Failure::usage(
            "with --tls-client-ca, the certificate of a client could also give full access to the mesh; give every host, \
             gateway and router --mesh-secret-file, or add --allow-anonymous-mesh if the mesh trusts another authority",
        ));
    }
    Ok(config)
}

/// The configuration of a host or gateway.
///
/// # Errors
/// See [`of_links`].
pub(super) fn of_node(args: MeshArgs, listen: Vec<String>, auth: bool) -> Result<MeshConfig> {
    Ok(MeshConfig {
        cluster: args.cluster,
        ..of_links(args.links, listen, auth)?
    })
}

/// The configuration of a process that belongs to no cluster. `auth` is whether this process
/// requires API keys.
///
/// # Errors
/// The secret is not valid, or other users can read its file. Or a QUIC endpoint has no
/// certificate. Or an endpoint accepts connections without a secret, and either other machines can
/// reach it, or clients could use it to avoid the authentication. The flag --allow-anonymous-mesh
/// permits both.
pub(super) fn of_links(links: LinkArgs, listen: Vec<String>, auth: bool) -> Result<MeshConfig> {
    let secret = secret(&links.secret)?;
    if links.zenoh_config.is_none() && secret.is_none() {
        check_certificates(&listen)?;
    }
    // all hosts of a cluster can have the same --join
    let mut connect = links.join;
    connect.retain(|endpoint| !listen.contains(endpoint));
    let files = OpenFiles::raise_limit()?;
    let config = MeshConfig {
        listen,
        connect,
        names: links.mesh_name,
        zenoh_config: links.zenoh_config,
        secret,
        handshakes_max: Some(files.handshakes_max()),
        links_max: Some(files.links_max()),
        ..MeshConfig::default()
    };
    if links.secret.allow_anonymous_mesh {
        return Ok(config);
    }
    let open = config
        .open_endpoints()
        .map_err(during("joining the mesh"))?;
    let Some(open) = open.into_iter().find(|open| auth || !open.is_local) else {
        return Ok(config);
    };
    let why = if open.is_local {
        "accepts clients without an API key"
    } else {
        "accepts other machines, which would have full access"
    };
    Err(Failure::Usage(format!(
        "mesh endpoint {} {why}; add --mesh-secret-file, or --allow-anonymous-mesh to accept this",
        open.endpoint
    )))
}

/// Checks the endpoints to listen on if there is no secret and no Zenoh configuration. Zenoh would
/// only report a TLS error.
fn check_certificates(listen: &[String]) -> Result<()> {
    // settings after `#` can name the certificate of a single endpoint
    let has_none = |endpoint: &&String| endpoint.starts_with("quic/") && !endpoint.contains('#');
    match listen.iter().find(has_none) {
        None => Ok(()),
        Some(endpoint) => Err(Failure::Usage(format!(
            "mesh endpoint {endpoint} needs a certificate; add --mesh-secret-file to derive one, or name one in --zenoh-config"
        ))),
    }
}

/// The endpoints of a host or router: those of the flag, or the default. With a Zenoh configuration
/// file there is no default, because it would be open in addition to the endpoints that the file
/// secures.
pub(super) fn listen_endpoints(flag: Vec<String>, links: &LinkArgs) -> Vec<String> {
    if flag.is_empty() && links.zenoh_config.is_none() {
        vec![DEFAULT_ENDPOINT.to_owned()]
    } else {
        flag
    }
}

/// Joins the mesh.
pub(super) async fn open(config: MeshConfig) -> Result<Mesh> {
    warn_if_unencrypted(&config);
    Mesh::open(config).await.map_err(during("joining the mesh"))
}

/// Warns if the secret suggests more protection than the endpoints give. Opening the mesh reports
/// errors in the configuration.
pub(super) fn warn_if_unencrypted(config: &MeshConfig) {
    if config.secret.is_none() {
        return;
    }
    let endpoints = config.unencrypted_endpoints().unwrap_or_default();
    if !endpoints.is_empty() {
        tracing::warn!(
            endpoints = endpoints.join(", "),
            "the mesh is not encrypted, and a stranger at the address of a member can join it: replace tcp/ with quic/ in all processes"
        );
    }
}

/// Reads the secret from its file, or else from the environment. It has no flag, because other
/// users can read a command line.
fn secret(args: &MeshSecretArgs) -> Result<Option<MeshSecret>> {
    let (source, text) = match (&args.mesh_secret_file, std::env::var_os(SECRET_VARIABLE)) {
        (Some(file), _) => (file.display().to_string(), secret_file::read(file)?),
        (None, Some(text)) => (
            SECRET_VARIABLE.to_owned(),
            text.to_string_lossy().into_owned(),
        ),
        (None, None) => return Ok(None),
    };
    let secret = MeshSecret::parse(&text).map(Some);
    secret.map_err(|error| Failure::Usage(format!("{source}: {error}")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    const SECRET: &str = "0123456789abcdef0123456789abcdef";

    fn links(secret: MeshSecretArgs) -> LinkArgs {
        LinkArgs {
            join: Vec::new(),
            mesh_name: Vec::new(),
            zenoh_config: None,
            secret,
        }
    }

    fn at(endpoint: &str, auth: bool, secret: MeshSecretArgs) -> Result<MeshConfig, String> {
        of_links(links(secret), vec![endpoint.to_owned()], auth)
            .map_err(|failure| failure.to_string())
    }

    thread_local! {
        /// The secret of the test that runs on this thread.
        static FILE: tempfile::NamedTempFile = tempfile::NamedTempFile::new().unwrap();
    }

    fn secret_flag(secret: &str) -> MeshSecretArgs {
        let file = FILE.with(|file| file.path().to_owned());
        fs::write(&file, secret).unwrap();
        MeshSecretArgs {
            mesh_secret_file: Some(file),
            ..MeshSecretArgs::default()
        }
    }

    #[test]
    fn public_endpoint_needs_a_secret_or_consent() {
        for public in ["tcp/0.0.0.0:7447", "tcp/[::]:7447", "tcp/10.0.0.1:7447"] {
            let error = at(public, false, MeshSecretArgs::default()).unwrap_err();
            assert!(
                error.contains(public) && error.contains("--mesh-secret-file"),
                "{error}"
            );
            assert!(
                at(public, false, secret_flag(SECRET))
                    .unwrap()
                    .secret
                    .is_some()
            );
            let consent = MeshSecretArgs {
                allow_anonymous_mesh: true,
                ..MeshSecretArgs::default()
            };
            assert!(at(public, true, consent).unwrap().secret.is_none());
        }
    }

    #[test]
    fn local_endpoint_needs_a_secret_if_keys_are_required() {
        let local = "tcp/127.0.0.1:7447";
        assert!(at(local, false, MeshSecretArgs::default()).is_ok());
        assert!(
            at(local, true, MeshSecretArgs::default())
                .unwrap_err()
                .contains("key")
        );
        assert!(at(local, true, secret_flag(SECRET)).is_ok());
        assert!(
            of_links(links(MeshSecretArgs::default()), Vec::new(), true).is_ok(),
            "there is no endpoint"
        );
    }

    #[test]
    fn quic_endpoint_needs_a_secret_or_a_certificate() {
        assert!(at("quic/10.0.0.1:7447", false, secret_flag(SECRET)).is_ok());
        let error = at("quic/10.0.0.1:7447", false, MeshSecretArgs::default()).unwrap_err();
        assert!(
            error.contains("quic/10.0.0.1:7447") && error.contains("--zenoh-config"),
            "{error}"
        );
        assert!(
            at(
                "quic/127.0.0.1:7447#listen_certificate_file=c.pem",
                false,
                MeshSecretArgs::default()
            )
            .is_ok()
        );
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("zenoh.json5");
        fs::write(&file, "{}").unwrap();
        let links = LinkArgs {
            zenoh_config: Some(file),
            ..links(MeshSecretArgs::default())
        };
        assert!(of_links(links, vec!["quic/127.0.0.1:7447".into()], false).is_ok());
    }

    #[test]
    fn process_does_not_join_itself() {
        let join = vec!["tcp/a:7447".to_owned(), "tcp/b:7447".to_owned()];
        let secret = secret_flag(SECRET);
        let links = LinkArgs {
            join,
            mesh_name: Vec::new(),
            zenoh_config: None,
            secret,
        };
        assert_eq!(
            of_links(links, vec!["tcp/a:7447".into()], false)
                .unwrap()
                .connect,
            ["tcp/b:7447"]
        );
    }

    #[test]
    fn secret_is_long_and_readable_by_its_owner_only() {
        let error = at("tcp/127.0.0.1:1", false, secret_flag("short")).unwrap_err();
        assert!(error.contains("32") && !error.contains("short:"), "{error}");
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("secret");
        let with = |mode: u32, text: &str| {
            fs::write(&file, text).unwrap();
            fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
            let args = MeshSecretArgs {
                mesh_secret_file: Some(file.clone()),
                ..MeshSecretArgs::default()
            };
            at("tcp/127.0.0.1:1", false, args)
        };
        let read = with(0o600, &format!("{SECRET}\n")).unwrap();
        assert_eq!(read.secret, MeshSecret::parse(SECRET).ok());
        assert!(with(0o640, SECRET).unwrap_err().contains("chmod 600"));
        assert!(with(0o600, "short").unwrap_err().contains("32"));
        fs::remove_file(&file).unwrap();
        let args = MeshSecretArgs {
            mesh_secret_file: Some(file.clone()),
            ..MeshSecretArgs::default()
        };
        assert!(
            at("tcp/127.0.0.1:1", false, args)
                .unwrap_err()
                .contains("secret")
        );
    }

    #[test]
    fn default_endpoint_applies_without_flag_and_file() {
        let links = |zenoh_config| LinkArgs {
            zenoh_config,
            ..links(MeshSecretArgs::default())
        };
        assert_eq!(
            listen_endpoints(Vec::new(), &links(None)),
            [DEFAULT_ENDPOINT]
        );
        assert!(listen_endpoints(Vec::new(), &links(Some("x".into()))).is_empty());
        assert_eq!(
            listen_endpoints(vec!["tcp/a:1".into()], &links(None)),
            ["tcp/a:1"]
        );
    }
}
