//! A process that only forwards messages between other processes.

use zenoh::Session;

use crate::config::MeshConfig;
use crate::error::MeshError;
use crate::routing::relay::Relay;
use crate::transport::zenoh_config;

/// A router. Processes that are connected to it can reach each other. It serves all clusters, but
/// does not connect them with each other.
pub struct Router {
    session: Session,
    relay: Relay,
}

impl Router {
    /// Opens the endpoints in `config`, and ignores its `node` and `cluster`.
    ///
    /// # Errors
    /// [`MeshError::Setting`], [`MeshError::Endpoint`] or [`MeshError::Open`].
    pub async fn open(config: &MeshConfig) -> Result<Self, MeshError> {
        let session = zenoh_config::open(config, true).await?;
        let relay = Relay::start(&session).await?;
        Ok(Self { session, relay })
    }

    /// Closes all connections.
    pub async fn close(self) {
        self.relay.close().await;
        if let Err(error) = self.session.close().await {
            tracing::warn!(%error, "closing the router's session failed");
        }
    }
}
