//! Ends the transactions whose coordinator or branch was lost. [`watch_branches`] finds those in
//! memory, and [`crate::recovery`] finds their stored records.

use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{Commit, ObjectLock, Partition};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ObjectId, PartitionId};
use oprc_types::wire::{
    Consistency, FinishBranch, Operation, ReadDecision, Transaction, TransactionDecision,
    TransactionStep,
};
use tokio::time::Instant;

use super::coordinator::NO_CLASS;
use super::transaction_scope::{Transactions, step_op};
use super::two_phase::{end_locks, leave_to_recovery};
use crate::commit::proposal::empty_commit;
use crate::durable::lock_record::{CommittedTransaction, PreparedChange, TransactionRecord};
use crate::durable::registry::LockKey;
use crate::mailbox::MailboxTicket;

/// How long another partition may take to answer.
const REQUEST_MAX: Duration = Duration::from_secs(10);
/// Interval at which branches are checked while there are any.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// Finishes what a transaction has left at an object: its stored change, or its record of the
/// decision.
///
/// # Errors
/// Another partition gives no answer, or the transaction is not decided yet.
pub(crate) async fn finish_transaction(
    host: &Transactions,
    partition: &Arc<Partition>,
    key: &LockKey,
    ticket: &MailboxTicket,
    lock: &ObjectLock,
    record: &TransactionRecord,
) -> Result<(), Problem> {
    let (change, is_committed) = match record {
        TransactionRecord::Prepared(PreparedChange {
            transaction,
            commit,
        }) => {
            // First, so that a change is not decoded again and again while its transaction is
            // undecided.
            let is_committed = ask_for_decision(host, transaction).await?;
            (Commit::from_bytes(commit)?, is_committed)
        }
        TransactionRecord::Committed(CommittedTransaction { partitions }) => {
            let transaction = Transaction {
                id: key.object.as_str().to_owned(),
                ..Transaction::default()
            };
            let mut finished = Ok(());
            for partition_id in partitions {
                // One partition that gives no answer must not keep the others waiting.
                finished = finished.and(commit_branch(host, &transaction, *partition_id).await);
            }
            finished?;
            // The term is set when it is proposed.
            let end = empty_commit(key.class, &key.object, lock.invocation.clone());
            (end, false)
        }
    };

    let locks = vec![(ticket, lock.id, change)];
    end_locks(host, partition, locks, is_committed).await
}

/// Whether a transaction commits, for the partition that coordinates it. No record of an earlier
/// leader can be missing: this host has applied an entry of its own term. And a method that still
/// runs here is listed until its commit is certain.
///
/// # Errors
/// `not-leader`, `no-quorum`, `unavailable`.
pub(crate) async fn read_decision(
    host: &Transactions,
    transaction: &Transaction,
) -> Result<TransactionDecision, Problem> {
    let partition = host.locator.partition(transaction.coordinator)?;
    partition.leader_term()?;
    if host.running.contains(&transaction.id) {
        return Ok(TransactionDecision::Open);
    }

    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let record = partition.object_lock(NO_CLASS, &ObjectId::parse(&transaction.id)?)?;
    Ok(if record.is_some() {
        TransactionDecision::Committed
    } else {
        TransactionDecision::RolledBack
    })
}

/// Whether a transaction commits.
///
/// # Errors
/// It is not decided yet, or the coordinating partition gives no answer.
async fn ask_for_decision(host: &Transactions, transaction: &Transaction) -> Result<bool, Problem> {
    if host.locator.is_partition_deleted(transaction.coordinator) {
        return Ok(false); // it stored no decision when it was deleted: see `grid_drain`
    }
    let step = ReadDecision {};
    let decision = request(host, transaction, transaction.coordinator, step).await?;
    match TransactionDecision::try_from(decision) {
        Ok(TransactionDecision::Committed) => Ok(true),
        Ok(TransactionDecision::RolledBack) => Ok(false),
        Ok(TransactionDecision::Open) | Err(_) => Err(undecided()),
    }
}

async fn commit_branch(
    host: &Transactions,
    transaction: &Transaction,
    partition: PartitionId,
) -> Result<(), Problem> {
    if host.locator.is_partition_deleted(partition) {
        return Ok(());
    }
    let step = FinishBranch {
        partition,
        is_committed: true,
    };
    request(host, transaction, partition, step).await.map(drop)
}

/// Sends a step to the leader of a partition.
async fn request<S: Operation<TransactionStep>>(
    host: &Transactions,
    transaction: &Transaction,
    partition: PartitionId,
    step: S,
) -> Result<S::Answer, Problem> {
    let op = step_op(transaction, step);
    let until = Instant::now() + REQUEST_MAX;
    host.objects.send_to_partition(partition, op, until).await
}

fn undecided() -> Problem {
    Problem::not_run(Code::Unavailable, "the transaction is not decided yet")
}

/// Ends the branches whose transaction is lost: the host of the atomic method is gone, its time is
/// over, or it has ended without knowing the branch. Never returns.
pub(crate) async fn watch_branches(host: Arc<Transactions>) {
    let is_alive = |node| node == host.node || host.objects.is_alive(node);
    loop {
        if host.branches.is_empty() {
            host.branches.added.notified().await;
        }
        // Also if that branch has ended already. Otherwise each transaction would wake this task.
        tokio::time::sleep(CHECK_INTERVAL).await;

        for branch in host.branches.remove_overdue(is_alive) {
            leave_to_recovery(&host, branch.take_prepared());
        }
        for (transaction, partition) in host.branches.take_unconfirmed() {
            let confirm = confirm(host.clone(), transaction, partition);
            host.durable.tasks.spawn(confirm);
        }
    }
}

/// Ends an open branch if its transaction has ended.
async fn confirm(host: Arc<Transactions>, transaction: Transaction, partition: PartitionId) {
    if ask_for_decision(&host, &transaction).await.is_ok() {
        host.branches.roll_back_open(&transaction.id, partition);
    }
}
