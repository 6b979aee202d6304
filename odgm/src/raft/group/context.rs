//! The storage and the network that all Raft groups of a host share.

use std::sync::Arc;

use oprc_types::id::NodeId;
use tokio::sync::Notify;

use crate::raft::network::RaftRpc;
use crate::storage::Store;
use crate::storage::failure_latch::Poison;
use crate::storage::log_writer::LogWriter;

/// What all groups of a host share.
#[derive(Clone)]
pub(crate) struct GroupContext {
    pub(crate) node: NodeId,
    pub(crate) store: Arc<Store>,
    pub(crate) writer: LogWriter,
    pub(crate) poison: Poison,
    pub(crate) rpc: Arc<RaftRpc>,
    /// Notified when there is garbage to collect.
    pub(crate) garbage: Arc<Notify>,
}
