//! Sends requests to the object grids of other hosts.

use std::sync::Arc;

use bytes::Bytes;
use oprc_mesh::PeerNetwork;
use oprc_mesh::cluster_client::Attempts;
use oprc_types::error::Problem;
use oprc_types::id::NodeId;
use oprc_types::wire::{FetchComponent, Operation, PeerOperation, PeerRequest, ReadCatalog};
use tokio::time::Instant;

use crate::storage::cluster_identity::ClusterIdentity;

/// A client for requests to other hosts. Each request names this host and its cluster.
#[derive(Clone)]
pub(crate) struct PeerClient {
    peers: Arc<dyn PeerNetwork>,
    identity: Arc<ClusterIdentity>,
}

impl PeerClient {
    pub(crate) fn new(peers: Arc<dyn PeerNetwork>, identity: Arc<ClusterIdentity>) -> Self {
        Self { peers, identity }
    }

    /// This host.
    pub(crate) fn me(&self) -> NodeId {
        self.identity.node()
    }

    /// The other hosts that are alive, as far as this one knows.
    pub(crate) fn others(&self) -> Vec<NodeId> {
        let nodes = self.peers.watch_live_nodes();
        let nodes = nodes.borrow();
        nodes
            .iter()
            .copied()
            .filter(|node| *node != self.identity.node())
            .collect()
    }

    /// The revision of the catalog on `host`, or `known_revision` if that is higher.
    pub(crate) async fn newest_revision(
        &self,
        host: NodeId,
        known_revision: u64,
        deadline: Instant,
    ) -> Result<u64, Problem> {
        let read = ReadCatalog {
            known_revision,
            accepts_changes: true,
        };
        let answer = Box::pin(self.peers.request(host, read, deadline)).await?;
        Ok(answer.catalog.revision.max(known_revision))
    }

    /// See [`PeerNetwork::is_healthy`].
    pub(crate) fn is_healthy(&self, host: NodeId) -> bool {
        self.peers.is_healthy(host)
    }

    /// Begins a request that more than one host could serve.
    pub(crate) fn attempts(&self) -> Attempts<'_> {
        Attempts::new(&*self.peers)
    }

    /// Sends a request to a host.
    ///
    /// # Errors
    /// The host's error; `denied` if it belongs to another cluster; `unavailable` if it is not
    /// reachable.
    pub(crate) async fn request<O: Operation<PeerOperation>>(
        &self,
        to: NodeId,
        operation: O,
        deadline: Instant,
    ) -> Result<O::Answer, Problem> {
        let request = PeerRequest {
            from: self.identity.node().0,
            cluster: self.identity.cluster(),
            start: Some(self.identity.start()),
            writes_at_start: Some(self.identity.writes_at_start()),
            operation: Some(operation.into_op()),
        };
        let response = self.peers.request(to, request, deadline).await?;
        O::parse_answer(response.result)
    }

    /// Makes sure that a host has stored a component durably. If it has not, it fetches the
    /// component, from this host first.
    ///
    /// # Errors
    /// The host cannot fetch the component, or is not reachable.
    pub(crate) async fn replicate_component(
        &self,
        to: NodeId,
        digest: Bytes,
        deadline: Instant,
    ) -> Result<(), Problem> {
        let fetch = FetchComponent {
            digest,
            from: self.identity.node().0,
            compile_for: None,
        };
        self.peers.request(to, fetch, deadline).await.map(drop)
    }
}
