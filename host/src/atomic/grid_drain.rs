//! Drains a grid before it is deleted: the own grid of a removed class, or a grid without classes.
//!
//! Branches take a deleted coordinator for "rolled back". So each partition must first reject new
//! decisions, and finish the stored ones. It also delivers its messages to other classes.

use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use oprc_odgm::{Commit, CommitReply, Partition, Rejection};
use oprc_types::catalog::Grid;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId};
use oprc_types::wire::{Consistency, DrainPartition, Transaction};
use tokio::time::Instant;
use uuid::Uuid;

use super::coordinator::NO_CLASS;
use super::transaction_scope::{Transactions, step_op};
use crate::commit::proposal::empty_commit;

/// Partitions that are drained at the same time.
const CONCURRENT_MAX: usize = 16;
/// Pause before a partition is checked again.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// The requests that drain a grid. See [`DrainPartition`] for `class` and `revision`.
pub(crate) fn drain_requests(grid: &Grid, class: ClassId, revision: u64) -> Vec<DrainPartition> {
    let ids = grid.partitions.iter().map(|info| info.id);
    ids.map(|partition| DrainPartition {
        partition,
        class,
        revision,
    })
    .collect()
}

/// Has the leaders of these partitions drain them.
///
/// # Errors
/// Why one of them is not drained at `until`.
pub(crate) async fn drain_grid(
    host: &Transactions,
    partitions: Vec<DrainPartition>,
    until: Instant,
) -> Result<(), Problem> {
    let drain = |request: DrainPartition| async move {
        let op = step_op(&Transaction::default(), request);
        let drained = host
            .objects
            .send_to_partition(request.partition, op, until)
            .await;
        drained.map(drop)
    };
    stream::iter(partitions)
        .map(Ok)
        .try_for_each_concurrent(CONCURRENT_MAX, drain)
        .await
}

/// Returns when a partition stores no decision, and can get none until a class is deployed again.
///
/// # Errors
/// `deadline` if a decision or a message is left; those of [`Partition::commit`].
pub(crate) async fn drain_partition(
    host: &Transactions,
    request: DrainPartition,
    deadline: Instant,
) -> Result<(), Problem> {
    let partition = host.locator.partition(request.partition)?;
    if request.class == NO_CLASS {
        // A host that knows of a purge proposes no further decision for the class. Transactions
        // that have passed this check are listed as running.
        let may_decide = || {
            Ok(host.locator.catalog().revision < request.revision
                || host.running.has_coordinator(request.partition))
        };
        wait_while(&partition, deadline, may_decide).await?;
        partition
            .confirm_leadership(Consistency::Linearizable)
            .await?;
    } else {
        fence(&partition, request).await?;
    }

    // This replica has applied all decisions, so the result holds even if it no longer leads.
    let has_work = || Ok(has_decision(&partition) || partition.has_messages_for_other_grids()?);
    wait_while(&partition, deadline, has_work).await
}

async fn wait_while(
    partition: &Partition,
    deadline: Instant,
    is_busy: impl Fn() -> Result<bool, Problem>,
) -> Result<(), Problem> {
    while is_busy()? {
        if Instant::now() >= deadline {
            let detail = "a transaction or a message waits for another partition";
            return Err(Problem::new(Code::Deadline, detail));
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
        partition.leader_term()?; // the next leader continues
    }
    Ok(())
}

/// Commits nothing with the revision of the removal. The revision fence then rejects the methods
/// that still run, also on later leaders whose catalog lags.
async fn fence(partition: &Partition, request: DrainPartition) -> Result<(), Problem> {
    // No turn has locked an object with a random id.
    let object = ObjectId::parse(&Uuid::new_v4().simple().to_string())?;
    let commit = Commit {
        term: partition.leader_term()?,
        revision: request.revision,
        ..empty_commit(request.class, &object, String::new())
    };

    // Not `submit`: a purge is the remedy for a full disk.
    let pending = partition.submit_prepared(commit, Vec::new()).await?;
    match pending.reply().await? {
        CommitReply::Committed(_) | CommitReply::Rejected(Rejection::Revision { .. }) => Ok(()),
        CommitReply::Rejected(_) | CommitReply::Duplicate(_) => {
            let detail = "the leader of the partition has changed";
            Err(Problem::not_run(Code::Unavailable, detail))
        }
    }
}

fn has_decision(partition: &Partition) -> bool {
    // Object locks are ordered by class, so decisions come first.
    let first = partition.locked_ids(None, 1);
    first.iter().any(|(class, _)| *class == NO_CLASS)
}
