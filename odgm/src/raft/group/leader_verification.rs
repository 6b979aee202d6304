//! The verification of a group's replicas, as its leader runs it, and the repair of a quarantined
//! one.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver as _;
use oprc_mesh::Priority;
use oprc_types::id::NodeId;
use oprc_types::wire::ChecksumRead;

use super::handle::Group;
use crate::error::OdgmError;
use crate::raft::apply::{Snapshot, SnapshotData};
use crate::raft::rpc::Destination;
use crate::raft::snapshots::{SnapshotReceiverGuard, snapshot_sender};

impl Group {
    /// Fails if this replica is quarantined, because its state differed from that of most others.
    pub(crate) fn check_quarantine(&self) -> Result<(), OdgmError> {
        match self.state().quarantined_at() {
            Some(index) => Err(OdgmError::Quarantined {
                group: self.id(),
                index,
            }),
            None => Ok(()),
        }
    }

    /// The checksum of this replica's state after the entry `index`.
    pub(crate) fn checksum_after(&self, index: u64) -> ChecksumRead {
        let applied = self.status().applied_index;
        let mut read = self.verifier().checksum_after(index, applied);
        // A halted replica applies no further entry.
        read.is_pending &= !self.poison().is_halted();
        read
    }

    /// Whether the state is being sent to `to`.
    pub(crate) fn is_sending_state(&self, to: NodeId) -> bool {
        self.rpc().snapshot_senders().is_sending(self.id(), to.0)
    }

    /// Starts to send the state of this leader to `to`, whose replica replaces its own with it.
    /// Does nothing if it is being sent already, by openraft or because of an earlier request.
    pub(crate) fn start_sending_state(self: &Arc<Self>, to: NodeId) {
        let Some(receiver) = self.rpc().snapshot_senders().begin(self.id(), to.0) else {
            return;
        };
        let group = self.clone();
        self.verifier().spawn(async move {
            if let Err(reason) = group.send_state(to, receiver).await {
                tracing::warn!(group = group.id().0, %to, %reason, "cannot send the state to a quarantined replica");
            }
        });
    }

    async fn send_state(&self, to: NodeId, receiver: SnapshotReceiverGuard) -> Result<(), String> {
        let view = self.state().view();
        let snapshot = Snapshot {
            meta: view.meta()?,
            snapshot: SnapshotData::Local(view),
        };
        let vote = self.raft().server_metrics().borrow_watched().vote;
        let destination = Destination {
            node: to.0,
            group: self.id(),
            priority: Priority::Bulk,
        };
        let senders = self.rpc().snapshot_senders();
        let client = self.rpc().client();
        snapshot_sender::send(client, senders, destination, vote, snapshot, receiver).await?;
        // Its next reply would say so too, but an idle group may hibernate before.
        self.peers().end_quarantine(to.0);
        Ok(())
    }
}
