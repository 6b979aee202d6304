//! Ends transactions whose coordinator or branch was lost between the two phases. [`crate::turn::durable::recovery`] finds
//! what they have left.

use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{Commit, HeldTurn, Partition};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::wire::{
    Answer, Consistency, FinishBranch, Op, Transaction, TransactionDecision, TransactionRequest,
    TransactionResult, TransactionStep, TransactionStepResult,
};
use tokio::time::Instant;

use super::coordinator::NO_CLASS;
use super::end_holds::{EndingHold, end_holds};
use crate::turn::TurnExecutor;
use crate::turn::commit::empty_commit;
use crate::turn::durable::lock_record::{
    CommittedTransaction, LockRecord, PreparedChange, TransactionRecord,
};
use crate::turn::durable::registry::LockKey;
use crate::turn::mailbox::MailboxTicket;

/// How long another partition may take to answer.
const REQUEST_MAX: Duration = Duration::from_secs(10);

/// Finishes what a transaction has left at an object: its stored change, or its record of the decision.
///
/// # Errors
/// Another partition gives no answer, or the transaction is not decided yet.
pub(in crate::turn) async fn finish(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &LockKey,
    ticket: &MailboxTicket,
    held: &HeldTurn,
    record: &TransactionRecord,
) -> Result<(), Problem> {
    let (change, is_committed) = match record {
        TransactionRecord::Prepared(PreparedChange {
            transaction,
            commit,
        }) => {
            // First, so that a change is not decoded again and again while its transaction is undecided.
            let is_committed = ask_for_decision(turns, transaction).await?;
            (Commit::from_bytes(commit)?, is_committed)
        }
        TransactionRecord::Committed(CommittedTransaction { groups }) => {
            let transaction = Transaction {
                id: key.object.as_str().to_owned(),
                ..Transaction::default()
            };
            let mut finished = Ok(());
            for group in groups {
                // One partition that gives no answer must not keep the others waiting.
                finished = finished.and(commit_branch(turns, &transaction, *group).await);
            }
            finished?;
            // The term is set when it is proposed.
            (
                empty_commit(key.class, key.object.clone(), held.invocation.clone()),
                false,
            )
        }
    };
    end_holds(
        &turns.durable.tasks,
        partition,
        vec![EndingHold {
            ticket,
            hold: held.id,
            change,
        }],
        is_committed,
    )
    .await
}

/// Drops a stored change without a decision. The rest of its transaction may have committed.
///
/// # Errors
/// Why the object may still be held.
pub(in crate::turn) async fn drop_change(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    key: &LockKey,
    ticket: &MailboxTicket,
    held: &HeldTurn,
    change: &PreparedChange,
) -> Result<(), Problem> {
    let LockKey {
        group,
        name,
        object,
        ..
    } = key;
    let transaction = &change.transaction.id;
    tracing::warn!(group, class = %name, %object, transaction, "dropped a change of an undecided transaction");
    let ending = EndingHold {
        ticket,
        hold: held.id,
        change: Commit::from_bytes(&change.commit)?,
    };
    end_holds(&turns.durable.tasks, partition, vec![ending], false).await
}

/// Whether a transaction commits, for the partition that coordinates it. No record of an earlier leader can be missing: this
/// host has applied an entry of its own term. And a method that still runs here is listed until its commit is certain.
///
/// # Errors
/// `not-leader`, `no-quorum`, `unavailable`.
pub(crate) async fn read_decision(
    turns: &TurnExecutor,
    transaction: &Transaction,
) -> Result<TransactionDecision, Problem> {
    let partition = turns.locator.partition(transaction.coordinator)?;
    partition.leader_term()?;
    if turns.transactions.running.contains(&transaction.id) {
        return Ok(TransactionDecision::Open);
    }
    partition
        .confirm_leadership(Consistency::Linearizable)
        .await?;
    let record = partition.held_turn(NO_CLASS, &ObjectId::parse(&transaction.id)?)?;
    Ok(if record.is_some() {
        TransactionDecision::Committed
    } else {
        TransactionDecision::RolledBack
    })
}

/// The objects of a partition that are held for a transaction.
///
/// # Errors
/// The database cannot be read.
pub(crate) async fn held_objects(
    partition: &Partition,
    transaction: &str,
) -> Result<Vec<LockKey>, Problem> {
    let mut found = Vec::new();
    for (class, object) in partition.held_ids_of(transaction) {
        // Each record can have 16 MiB.
        tokio::task::yield_now().await;
        let object = ObjectId::parse(&object)?;
        let Some(held) = partition.held_turn(class, &object)? else {
            continue;
        };
        let call = LockRecord::read(&held.turn)?;
        // The decision has this id too, and a client can choose it for a call.
        if let Some(TransactionRecord::Prepared(change)) = &call.transaction
            && change.transaction.id == transaction
        {
            found.push(LockKey {
                group: partition.group(),
                class,
                name: ClassName::parse(&call.class.name)?,
                object,
            });
        }
    }
    Ok(found)
}

/// Whether a transaction commits.
///
/// # Errors
/// It is not decided yet, or the coordinating partition gives no answer.
pub(super) async fn ask_for_decision(
    turns: &TurnExecutor,
    transaction: &Transaction,
) -> Result<bool, Problem> {
    if turns.locator.is_group_deleted(transaction.coordinator) {
        return Ok(false); // it stored no decision when it was deleted: see `grid_drain`
    }
    let step = TransactionStep::ReadDecision(oprc_types::wire::Empty {});
    match request(turns, transaction, transaction.coordinator, step).await? {
        TransactionStepResult::Decision(decision) => {
            match TransactionDecision::try_from(decision) {
                Ok(TransactionDecision::Committed) => Ok(true),
                Ok(TransactionDecision::RolledBack) => Ok(false),
                Ok(TransactionDecision::Open) | Err(_) => Err(undecided()),
            }
        }
        _ => Err(unanswered()),
    }
}

async fn commit_branch(
    turns: &TurnExecutor,
    transaction: &Transaction,
    group: u64,
) -> Result<(), Problem> {
    if turns.locator.is_group_deleted(group) {
        return Ok(());
    }
    let step = TransactionStep::Finish(FinishBranch {
        group,
        is_committed: true,
    });
    request(turns, transaction, group, step).await.map(drop)
}

/// Sends a step to the leader of a partition.
async fn request(
    turns: &TurnExecutor,
    transaction: &Transaction,
    group: u64,
    step: TransactionStep,
) -> Result<TransactionStepResult, Problem> {
    let op = Op::Transaction(TransactionRequest {
        transaction: transaction.clone(),
        step: Some(step),
    });
    match turns
        .guests
        .objects
        .send_to_group(group, op, Instant::now() + REQUEST_MAX)
        .await?
    {
        Answer::Transaction(TransactionResult {
            result: Some(result),
        }) => Ok(result),
        _ => Err(unanswered()),
    }
}

/// The error if another partition does not say what has become of a transaction.
pub(super) fn unanswered() -> Problem {
    let detail = "another partition of the transaction gave no answer";
    Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun)
}

fn undecided() -> Problem {
    Problem::new(Code::Unavailable, "the transaction is not decided yet")
        .with_execution(Execution::NotRun)
}
