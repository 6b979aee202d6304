//! Ends branches whose transaction is lost: the host of the atomic method is gone, its time is over, or it has ended without
//! knowing the branch.

use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::Odgm;
use oprc_types::id::NodeId;
use oprc_types::wire::Transaction;
use tokio_util::sync::CancellationToken;

use super::recovery::ask_for_decision;
use crate::turn::TurnExecutor;

/// Interval at which branches are checked while there are any.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Watches the branches of this host until `stop` is cancelled.
pub(crate) async fn run(odgm: Arc<Odgm>, turns: Arc<TurnExecutor>, stop: CancellationToken) {
    let watch = async {
        loop {
            turns.transactions.branches.added.notified().await;
            while !turns.transactions.branches.is_empty() {
                tokio::time::sleep(CHECK_INTERVAL).await;
                end_lost_branches(&turns, odgm.node_id());
                for (transaction, group) in turns.transactions.branches.take_unconfirmed() {
                    turns
                        .durable
                        .tasks
                        .spawn(confirm(turns.clone(), transaction, group));
                }
            }
        }
    };
    stop.run_until_cancelled(watch).await;
}

fn end_lost_branches(turns: &TurnExecutor, own: NodeId) {
    let is_alive = |node| node == own || turns.guests.objects.is_alive(node);
    for branch in turns.transactions.branches.remove_overdue(is_alive) {
        // Dropping the objects unlocks them. The recovery asks for the decision about prepared ones.
        for prepared in branch.take_prepared() {
            drop(prepared.ticket);
            turns.durable.unfinished.finish(prepared.key);
        }
    }
}

/// Ends an open branch if its transaction has ended.
async fn confirm(turns: Arc<TurnExecutor>, transaction: Transaction, group: u64) {
    if ask_for_decision(&turns, &transaction).await.is_ok() {
        turns
            .transactions
            .branches
            .roll_back_open(&transaction.id, group);
    }
}
