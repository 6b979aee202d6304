//! The second phase of a transaction in a partition that does not coordinate it: the stored changes take effect, or are
//! dropped.

use std::time::Duration;

use oprc_types::error::Problem;
use oprc_types::wire::{Consistency, FinishBranch, Transaction};
use tokio::time::{Instant, timeout_at};

use super::branches::PreparedObject;
use super::end_holds::{EndingHold, end_holds};
use super::recovery::{held_objects, unanswered};
use crate::turn::TurnExecutor;

/// Pause before the held objects are read again.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Commits or rolls back a branch. Returns when no object of the partition is held for the transaction: then the
/// coordinator forgets its decision.
///
/// # Errors
/// Why an object may still be held. It is finished later.
pub(crate) async fn finish(
    turns: &TurnExecutor,
    transaction: &Transaction,
    request: FinishBranch,
    deadline: Instant,
) -> Result<(), Problem> {
    let FinishBranch {
        group,
        is_committed,
    } = request;
    let local = turns.transactions.branches.remove(&transaction.id, group);
    let prepared = local
        .map(|branch| branch.take_prepared())
        .unwrap_or_default();
    if !prepared.is_empty() {
        let partition = turns.locator.partition(group)?;
        let holds = prepared.iter().map(EndingHold::of).collect();
        if end_holds(&turns.durable.tasks, &partition, holds, is_committed)
            .await
            .is_ok()
        {
            return Ok(());
        }
        for PreparedObject { key, ticket, .. } in prepared {
            drop(ticket);
            turns.durable.unfinished.finish(key);
        }
    }
    timeout_at(deadline, wait_until_free(turns, transaction, group))
        .await
        .map_err(|_| unanswered())?
}

/// Waits until the recovery has finished what another leader has prepared. Only a host that certainly leads knows it.
async fn wait_until_free(
    turns: &TurnExecutor,
    transaction: &Transaction,
    group: u64,
) -> Result<(), Problem> {
    let partition = turns.locator.partition(group)?;
    loop {
        partition
            .confirm_leadership(Consistency::Linearizable)
            .await?;
        let held = held_objects(&partition, &transaction.id).await?;
        if held.is_empty() {
            return Ok(());
        }
        for key in held {
            turns.durable.unfinished.finish(key).done().await?;
        }
        tokio::time::sleep(CHECK_INTERVAL).await; // `done` also returns if this host can no longer finish them
    }
}
