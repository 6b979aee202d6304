//! Controls a network within one process: its nodes, links and faults.

use std::sync::Arc;

use super::local_peers::LocalPeers;
use super::network_state::{Faults, NetworkState, SharedNetwork};
use oprc_types::id::NodeId;

/// Nodes in one process and the links between them. Cheap to clone. Needs a tokio runtime with
/// time.
#[derive(Clone)]
pub struct LocalNetwork {
    shared: Arc<SharedNetwork>,
}

impl LocalNetwork {
    /// Creates a network without nodes and faults. The same seed loses and delays the same
    /// messages, provided that they are sent in the same order.
    pub fn new(seed: u64) -> Self {
        Self {
            shared: Arc::new(SharedNetwork::new(seed)),
        }
    }

    /// Starts a process of `node`. If there is one already, it is cut off as if killed.
    pub fn join(&self, node: NodeId) -> Arc<LocalPeers> {
        let membership = self.shared.join(node);
        Arc::new(LocalPeers::new(self.shared.clone(), node, membership))
    }

    /// Ends the process of `node` without a shutdown. Messages that it sent arrive; those to it are
    /// lost.
    pub fn leave(&self, node: NodeId) {
        self.shared.update(|state| state.remove_node(node));
    }

    /// Loses all messages from `from` to `to`, including those in transit. Neither node sees the
    /// other alive.
    pub fn cut(&self, from: NodeId, to: NodeId) {
        self.shared.update(|state| state.cut(from, to));
    }

    /// Reverts [`LocalNetwork::cut`].
    pub fn restore(&self, from: NodeId, to: NodeId) {
        self.shared.update(|state| state.restore(from, to));
    }

    /// Cuts all links of `node`, in both directions.
    pub fn isolate(&self, node: NodeId) {
        self.shared.update(|state| {
            let others: Vec<_> = state.nodes().filter(|other| *other != node).collect();
            state.separate(&[node], &others);
        });
    }

    /// Cuts the links between the nodes of `side` and all others, in both directions.
    pub fn split(&self, side: &[NodeId]) {
        self.shared.update(|state| {
            let others: Vec<_> = state.nodes().filter(|node| !side.contains(node)).collect();
            state.separate(side, &others);
        });
    }

    /// Restores all links and ends all faults.
    pub fn heal(&self) {
        self.shared.update(NetworkState::heal);
    }

    /// Sets the faults of all links.
    pub fn set_faults(&self, faults: Faults) {
        self.shared.update(|state| state.set_faults(faults));
    }
}
