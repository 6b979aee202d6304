//! Waits for a server that was started just before the command, as in `oprc up & oprc class ls`.

use std::io;
use std::time::{Duration, Instant};

use oprc_types::loopback::is_loopback;
use reqwest::Url;

use crate::failure::innermost;

/// `oprc up` accepts connections within this time.
const STARTUP_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(50);

/// Decides whether a connection attempt is repeated. Only refused connections to this machine are:
/// a remote server is not expected to start at this moment.
pub(super) struct Retry {
    /// `None` for a remote server.
    deadline: Option<Instant>,
}

impl Retry {
    pub(super) fn new(server: &Url) -> Self {
        let is_local = server.host_str().is_some_and(is_loopback);
        Self {
            deadline: is_local.then(|| Instant::now() + STARTUP_TIMEOUT),
        }
    }

    pub(super) fn applies_to(&self, error: &reqwest::Error) -> bool {
        let is_in_time = self
            .deadline
            .is_some_and(|deadline| Instant::now() < deadline);
        let is_refused = || {
            let source = innermost(error).downcast_ref::<io::Error>();
            source.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
        };
        is_in_time && error.is_connect() && is_refused()
    }

    pub(super) async fn pause(&self) {
        tokio::time::sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    /// The listener appears only after the first attempt was refused.
    #[tokio::test]
    async fn refused_connection_is_repeated_until_the_server_listens() {
        let port = std::net::TcpListener::bind("127.0.0.1:0")
            .unwrap()
            .local_addr()
            .unwrap()
            .port();
        let server: Url = format!("http://127.0.0.1:{port}").parse().unwrap();
        crate::client::crypto_provider::install();
        let client = reqwest::Client::builder().no_proxy().build().unwrap();
        let error = client.get(server.clone()).send().await.unwrap_err();
        assert!(Retry::new(&server).applies_to(&error));
        assert!(!Retry { deadline: None }.applies_to(&error));
        assert!(
            !Retry {
                deadline: Some(Instant::now())
            }
            .applies_to(&error)
        );
    }
}
