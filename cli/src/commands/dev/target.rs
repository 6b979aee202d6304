//! Decides whether `oprc dev` may deploy to a server, and what a deployment may destroy there.

use oprc_types::loopback::is_loopback;

use crate::client::Client;
use crate::commands::deploy::Purpose;
use crate::failure::{Failure, Result};

/// The server of a session.
#[derive(Clone, Copy)]
pub(super) enum Target {
    /// The server runs in this process.
    Own { port: u16 },
    /// Another process, which must be a development server.
    Development,
    /// Another process of any kind, because of `--any-server`.
    Any,
}

impl Target {
    pub(super) fn own_port(self) -> Option<u16> {
        match self {
            Self::Own { port } => Some(port),
            Self::Development | Self::Any => None,
        }
    }

    /// Whether the server is the developer's own, and so may get the values of `.env`.
    ///
    /// # Errors
    /// The server is not ready.
    pub(super) async fn is_private(self, client: &Client) -> Result<bool> {
        let is_local = client.server().host_str().is_some_and(is_loopback);
        if !is_local || client.has_several_servers() {
            return Ok(false);
        }
        Ok(matches!(self, Self::Own { .. }) || client.is_development_server().await?)
    }

    /// Returns how the next deployment treats the server. Call this before each deployment, because
    /// another server can take over the address during a session.
    ///
    /// # Errors
    /// The server is not ready, or must not be changed.
    pub(super) async fn check(self, client: &Client) -> Result<Purpose> {
        if matches!(self, Self::Own { .. }) || client.is_development_server().await? {
            return Ok(Purpose::Development);
        }
        if matches!(self, Self::Any) {
            return Ok(Purpose::SharedDevelopment);
        }
        Err(Failure::Unsuccessful(
            format!(
                "{} is not a development server, and `oprc dev` would replace its classes after each edit",
                client.server().as_str().trim_end_matches('/')
            ),
            "unset OPRC_SERVER, or name a free port as in `--server http://127.0.0.1:8081`, and \
             `oprc dev` starts its own server; --any-server deploys to this one nevertheless",
        ))
    }
}
