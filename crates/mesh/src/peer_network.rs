//! The network between hosts, as `odgm` needs it: datagrams and calls.
//!
//! [`crate::Mesh`] implements it over Zenoh, the module `testing` within one process.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::error::MeshError;
use oprc_types::error::Problem;
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op, Operation};

/// The priority of a datagram. Datagrams of the same priority keep their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Priority {
    /// Votes and heartbeats. They are sent first, and dropped instead of delayed.
    Urgent,
    /// Log entries and their acknowledgements.
    Data,
    /// Snapshots. They are sent after log entries, and share the rest of a link with calls.
    Bulk,
}

impl Priority {
    /// All priorities, the highest first.
    pub const ALL: [Self; 3] = [Self::Urgent, Self::Data, Self::Bulk];
}

/// Receives datagrams of other hosts.
pub trait DatagramReceiver: Send + Sync + 'static {
    /// Receives one datagram of `from`. Datagrams of one host and priority arrive in order. They
    /// may be lost, or late after a reconnection. The thread that reads from the network calls
    /// this, so it must not block.
    fn receive(&self, from: NodeId, lane: Priority, message: Bytes);
}

/// Communication between hosts.
pub trait PeerNetwork: Send + Sync + 'static {
    /// Queues a datagram for `to`, and never blocks. There is no acknowledgement, and no error if
    /// the node does not exist. A datagram to this host has been received when this returns.
    ///
    /// # Errors
    /// [`MeshError::Congested`] if the queue is full, [`MeshError::Closed`] or
    /// [`MeshError::NoNode`]. The datagram was not sent.
    fn send_datagram(&self, to: NodeId, lane: Priority, message: Bytes) -> Result<(), MeshError>;

    /// Sends `op` to a host; see [`crate::Mesh::call`].
    fn call(&self, to: NodeId, op: Op, deadline: Instant)
    -> BoxFuture<'_, Result<Answer, Problem>>;

    /// Reports the hosts that seem to be alive, including this one. It may be wrong at any time.
    fn watch_live_nodes(&self) -> watch::Receiver<BTreeSet<NodeId>>;

    /// Whether `host` is reachable, and not known to be sick: to commit nothing, or to be late with
    /// its answer to a ping. It may be wrong at any time.
    fn is_healthy(&self, host: NodeId) -> bool {
        self.watch_live_nodes().borrow().contains(&host)
    }
}

impl dyn PeerNetwork {
    /// Sends an operation to a host; see [`crate::Mesh::request`].
    pub async fn request<O: Operation>(
        &self,
        to: NodeId,
        op: O,
        deadline: Instant,
    ) -> Result<O::Answer, Problem> {
        O::parse_answer(self.call(to, op.into_op(), deadline).await?)
    }
}
