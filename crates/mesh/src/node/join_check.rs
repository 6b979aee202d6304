//! Checks that this process could still join the mesh by each of its configured endpoints.
//!
//! Zenoh retries these endpoints without reporting why an attempt has failed. And a running process
//! finds hosts by gossip, so obsolete endpoints would show only at its next start. Each endpoint
//! without a link therefore gets a probe and, if something listens, the handshake of a temporary
//! session.
//!
//! The process logs each new fault, and declares a liveliness token for it. Hosts report the tokens
//! that they see in their status, because gateways have no links to each other.

use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use oprc_types::id::NodeId;
use oprc_types::wire::JoinFault;
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use tokio::time::sleep;
use zenoh::liveliness::LivelinessToken;

use super::mesh_node::MeshNode;
use crate::config::MeshConfig;
use crate::error::MeshError;
use crate::transport::endpoint::without_settings;
use crate::transport::endpoint_probe::probe;
use crate::transport::session::MeshSession;
use crate::transport::zenoh_config;

/// The pause before each round of checks.
const INTERVAL: Duration = Duration::from_secs(5);
/// The tokens of all faults.
const FAULT_TOKENS: &str = "oprc/j/*/*/*";

/// Why a process cannot connect to an endpoint.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Cause {
    UnknownName,
    NothingListens,
    NoAnswer,
    HandshakeTimeout,
    NameRefused,
    CertificateRefused,
    LinksExhausted,
    SecretRefused,
    HandshakeBroken,
}

impl Cause {
    fn of_probe(error: &io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::NotFound => Self::UnknownName,
            io::ErrorKind::ConnectionRefused => Self::NothingListens,
            _ => Self::NoAnswer,
        }
    }

    /// Zenoh's errors have only a text.
    fn of_handshake(error: &str) -> Self {
        let known = [
            ("deadline has elapsed", Self::HandshakeTimeout),
            ("not valid for name", Self::NameRefused),
            ("invalid peer certificate", Self::CertificateRefused),
            // Zenoh gives the reason GENERIC for wrong credentials
            (
                "(reason INVALID) in response to an OpenSyn",
                Self::LinksExhausted,
            ),
            ("Received a close message", Self::SecretRefused),
        ];
        let found = known.into_iter().find(|(text, _)| error.contains(text));
        found.map_or(Self::HandshakeBroken, |(_, cause)| cause)
    }

    fn text(self) -> &'static str {
        match self {
            Self::UnknownName => "its name does not resolve",
            Self::NothingListens => "nothing listens there",
            Self::NoAnswer => {
                "it does not answer; its machine or process is down, or a firewall drops the packets"
            }
            Self::HandshakeTimeout => {
                "it listens, but completes no handshake now; it is overloaded, or still waits for a \
                 process that has crashed while connecting"
            }
            Self::NameRefused => {
                "its certificate lacks this name or address; add that to its --mesh-name, or to its \
                 certificate in --zenoh-config"
            }
            Self::CertificateRefused => {
                "a certificate is refused; both sides need the same mesh secret, or valid \
                 certificates of the authority in --zenoh-config"
            }
            Self::LinksExhausted => {
                "it has its maximum of mesh links; disconnect Zenoh clients from it, or raise its \
                 limit on open files"
            }
            Self::SecretRefused => "it refuses this process; both sides need the same mesh secret",
            Self::HandshakeBroken => {
                "the handshake breaks off; it is no process of oprc, or does not accept the \
                 certificate of this one"
            }
        }
    }
}

/// What the last check of an endpoint has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum State {
    Unchecked,
    /// A handshake has succeeded. Probes are enough while the endpoint answers them.
    Usable,
    Faulty(Cause),
}

/// The checks of one configured endpoint.
struct EndpointCheck {
    endpoint: String,
    state: State,
    /// The token of its fault, and the generation of the session that has declared it.
    token: Option<(LivelinessToken, u64)>,
}

/// Begins to check the endpoints of this process, and to collect the faults of all linked ones.
pub(crate) async fn start(own: &Arc<MeshNode>, config: &MeshConfig) -> Result<(), MeshError> {
    let Some(session) = own.zenoh() else {
        return Ok(());
    };
    let faults = own.join_faults.clone();
    let changed = move |key: &str, is_present: bool| {
        let Some(fault) = from_key(key) else { return };
        if is_present {
            faults.lock().insert(fault);
        } else {
            faults.lock().remove(&fault);
        }
    };
    session
        .watch_tokens(FAULT_TOKENS, Arc::new(changed))
        .await?;

    let checks = run(Arc::downgrade(own), config.clone());
    own.tasks
        .spawn(own.shutdown.clone().run_until_cancelled_owned(checks));
    Ok(())
}

async fn run(own: Weak<MeshNode>, config: MeshConfig) {
    let process = process_name(config.node).await;
    let mut checks: Vec<_> = config
        .connect
        .iter()
        .filter(|endpoint| !config.listen.contains(endpoint))
        .map(|endpoint| EndpointCheck {
            endpoint: endpoint.clone(),
            state: State::Unchecked,
            token: None,
        })
        .collect();
    loop {
        sleep(INTERVAL).await;
        let Some(own) = own.upgrade() else { return };
        let Some(session) = own.zenoh() else { return };
        // One after another, for the reason that `zenoh_config::open_with_first_link` gives.
        for check in &mut checks {
            let result = check.try_endpoint(&own, &config).await;
            check.record(result);
            check.announce(session, &process).await;
        }
    }
}

impl EndpointCheck {
    /// # Errors
    /// The cause of the fault, and the text of the underlying error.
    async fn try_endpoint(
        &self,
        own: &MeshNode,
        config: &MeshConfig,
    ) -> Result<(), (Cause, String)> {
        let endpoint = without_settings(&self.endpoint);
        if own.addresses.lock().is_linked(endpoint) {
            return Ok(());
        }
        probe(endpoint)
            .await
            .map_err(|error| (Cause::of_probe(&error), error.to_string()))?;

        // If all links are gone, the others may have restarted with other credentials.
        let hosts = own.directory.live_nodes();
        if self.state == State::Usable && hosts.iter().any(|host| Some(*host) != own.id) {
            return Ok(());
        }
        zenoh_config::try_handshake(config, &self.endpoint)
            .await
            .map_err(|error| error.to_string())
            .map_err(|error| (Cause::of_handshake(&error), error))
    }

    /// Stores the result of a check, and logs it if it is new.
    fn record(&mut self, result: Result<(), (Cause, String)>) {
        let endpoint = without_settings(&self.endpoint);
        self.state = match result {
            Err((cause, _)) if self.state == State::Faulty(cause) => return,
            Err((cause, error)) => {
                let text = cause.text();
                tracing::warn!(endpoint, error, "an endpoint of --join fails: {text}");
                State::Faulty(cause)
            }
            Ok(()) => {
                if matches!(self.state, State::Faulty(_)) {
                    tracing::info!(endpoint, "an endpoint of --join works again");
                }
                State::Usable
            }
        };
        self.token = None;
    }

    /// Declares the token of the fault, unless the current session has it.
    async fn announce(&mut self, session: &MeshSession, process: &str) {
        let State::Faulty(cause) = self.state else {
            return;
        };
        let generation = session.generation();
        if matches!(self.token, Some((_, declared)) if declared == generation) {
            return;
        }
        let key = to_key(process, without_settings(&self.endpoint), cause);
        // This fails while the session is renewed. The next round tries again.
        let token = session.session().liveliness().declare_token(key).await;
        self.token = token.ok().map(|token| (token, generation));
    }
}

/// A name by which an operator finds this process. Gateways have no id.
async fn process_name(node: Option<NodeId>) -> String {
    if let Some(node) = node {
        return format!("host {node}");
    }
    let machine = tokio::fs::read_to_string("/proc/sys/kernel/hostname").await;
    let machine = machine.as_deref().map_or("an unknown machine", str::trim);
    format!("the gateway on {machine} (pid {})", std::process::id())
}

fn to_key(process: &str, endpoint: &str, cause: Cause) -> String {
    let [process, endpoint, cause] =
        [process, endpoint, cause.text()].map(|part| utf8_percent_encode(part, NON_ALPHANUMERIC));
    format!("oprc/j/{process}/{endpoint}/{cause}")
}

fn from_key(key: &str) -> Option<JoinFault> {
    let parts = key.strip_prefix("oprc/j/")?.split('/');
    let mut parts = parts.map(|part| percent_decode_str(part).decode_utf8_lossy().into_owned());
    Some(JoinFault {
        process: parts.next()?,
        endpoint: parts.next()?,
        cause: parts.next()?,
    })
}

#[cfg(test)]
mod tests {
    use std::net::{TcpListener, UdpSocket};

    use tokio::time::Instant;

    use super::*;
    use crate::mesh_secret::MeshSecret;
    use crate::routing::router::Router;

    /// Repeats the check until it has this result: on a busy machine, any attempt can time out.
    async fn assert_cause(config: &MeshConfig, endpoint: &str, expected: Option<Cause>) {
        let own = MeshNode::new(None, None);
        let check = EndpointCheck {
            endpoint: endpoint.to_owned(),
            state: State::Unchecked,
            token: None,
        };
        let deadline = Instant::now() + Duration::from_mins(1);
        loop {
            let fault = check.try_endpoint(&own, config).await.err();
            if fault.as_ref().map(|(cause, _)| *cause) == expected {
                return;
            }
            assert!(Instant::now() < deadline, "{endpoint}: {fault:?}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn closed_port_other_name_and_other_secret_are_told_apart() {
        let mut config = MeshConfig::on_free_quic_port();
        let endpoint = config.listen[0].clone();
        assert_cause(&config, &endpoint, Some(Cause::NothingListens)).await;

        config.listen = vec![endpoint.replace("127.0.0.1", "0.0.0.0")];
        let router = Router::open(&config).await.unwrap();
        assert_cause(&config, &endpoint, None).await;
        let alias = endpoint.replace("127.0.0.1", "127.0.0.3");
        assert_cause(&config, &alias, Some(Cause::NameRefused)).await;
        config.secret = Some(MeshSecret::parse(&"t".repeat(32)).unwrap());
        assert_cause(&config, &endpoint, Some(Cause::CertificateRefused)).await;
        router.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn exhausted_links_and_other_secret_are_told_apart() {
        let port = TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap();
        let endpoint = format!("tcp/{port}");
        let with_secret = |letter: &str| MeshConfig {
            secret: Some(MeshSecret::parse(&letter.repeat(32)).unwrap()),
            ..MeshConfig::default()
        };
        let full = MeshConfig {
            listen: vec![endpoint.clone()],
            links_max: Some(0),
            ..with_secret("s")
        };
        let router = Router::open(&full).await.unwrap();
        assert_cause(&with_secret("s"), &endpoint, Some(Cause::LinksExhausted)).await;
        assert_cause(&with_secret("t"), &endpoint, Some(Cause::SecretRefused)).await;
        router.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn silent_port_is_no_closed_port() {
        let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("quic/{}", silent.local_addr().unwrap());
        assert_cause(&MeshConfig::default(), &endpoint, Some(Cause::NoAnswer)).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn stalled_handshake_is_no_refusal() {
        let stalled = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("tcp/{}", stalled.local_addr().unwrap());
        let expected = Some(Cause::HandshakeTimeout);
        assert_cause(&MeshConfig::default(), &endpoint, expected).await;
    }
}
