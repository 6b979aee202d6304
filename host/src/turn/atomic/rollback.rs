//! Ends the branches of a transaction that does not commit, so that their objects are free at once.

use std::sync::Arc;
use std::time::Duration;

use oprc_types::id::NodeId;
use oprc_types::wire::{
    Branch, FinishBranch, Op, Transaction, TransactionRequest, TransactionStep,
};
use tokio::time::Instant;
use tokio_util::task::TaskTracker;

use super::branches::LocalBranches;
use crate::turn::transaction::object_client::ObjectClient;

/// After this time a branch finds out by itself.
const REQUEST_MAX: Duration = Duration::from_secs(2);

/// Ends branches on this host and others.
pub(crate) struct BranchRollback {
    /// This host.
    pub(super) node: NodeId,
    pub(super) branches: Arc<LocalBranches>,
    pub(super) objects: Arc<ObjectClient>,
    pub(super) tasks: TaskTracker,
}

impl BranchRollback {
    /// Rolls back the branches of a transaction. Returns before other hosts have done so.
    pub(super) fn roll_back(&self, transaction: &Transaction, branches: Vec<Branch>) {
        for Branch { group, node, .. } in branches {
            if node == self.node.0 && self.branches.roll_back_open(&transaction.id, group) {
                continue;
            }
            let finish = FinishBranch {
                group,
                is_committed: false,
            };
            let step = Some(TransactionStep::Finish(finish));
            let op = Op::Transaction(TransactionRequest {
                transaction: transaction.clone(),
                step,
            });
            let objects = self.objects.clone();
            self.tasks.spawn(async move {
                let until = Instant::now() + REQUEST_MAX;
                let _ = objects.send_to_host(NodeId(node), op, until).await; // see `REQUEST_MAX`
            });
        }
    }
}
