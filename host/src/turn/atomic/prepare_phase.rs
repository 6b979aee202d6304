//! The first phase of a transaction in a partition that does not coordinate it: its changes are stored, and their objects
//! are held until the decision.

use std::collections::BTreeSet;
use std::sync::Arc;

use oprc_odgm::{BeginHold, Commit, CommitReply, HoldChange, MessageEffects, Partition, Rejection};
use oprc_types::error::Problem;
use oprc_types::wire::{BranchPrepared, Consistency, Invoke, PrepareBranch, Transaction};
use prost::Message as _;

use super::branches::PreparedObject;
use super::end_holds::submit;
use super::locked_object::{EntryBudget, LockedObject, check_timers};
use super::problems::lost_branch;
use crate::turn::TurnExecutor;
use crate::turn::commit::{ParticipantTurn, commit_of};
use crate::turn::durable::lock_record::{LockRecord, PreparedChange, TransactionRecord};
use crate::turn::durable::registry::{LockKey, new_lock_id, too_many_locks};
use crate::turn::output_gate::is_current;
use crate::turn::write_set::WriteSet;

/// Makes sure that a branch can commit whatever happens. If the whole transaction `reads_only`, the branch ends, and the
/// result says that what its calls have read is current.
///
/// # Errors
/// `unavailable` if the branch is lost, or an object has changed; `write-limit`; `overloaded`; what a commit fails with.
pub(crate) async fn prepare(
    turns: &TurnExecutor,
    transaction: Transaction,
    request: PrepareBranch,
) -> Result<BranchPrepared, Problem> {
    let PrepareBranch { branch, reads_only } = request;
    let local = turns
        .transactions
        .branches
        .remove(&transaction.id, branch.group);
    let local = local
        .filter(|local| local.id() == branch.id)
        .ok_or_else(lost_branch)?;
    let locked = local.take_objects()?;
    prepare_objects(turns, transaction, branch.group, locked, reads_only).await
}

/// Prepares the `locked` objects of the partition `group`.
async fn prepare_objects(
    turns: &TurnExecutor,
    transaction: Transaction,
    group: u64,
    locked: Vec<LockedObject>,
    reads_only: bool,
) -> Result<BranchPrepared, Problem> {
    let mut objects = Vec::new();
    let mut budget = EntryBudget::default();
    for object in locked {
        let called = CalledObject::new(object, group, reads_only, &mut budget);
        objects.push(called?);
    }
    if reads_only {
        for CalledObject {
            turn:
                ParticipantTurn {
                    mut ticket,
                    snapshot,
                    ..
                },
            ..
        } in objects
        {
            if !is_current(&snapshot, &mut ticket, Consistency::Lease).await? {
                return Err(lost_branch());
            }
        }
        return Ok(BranchPrepared {
            awaits_decision: false,
        });
    }
    check_timers(objects.iter().map(|object| &object.turn.snapshot))?;
    let Some(partition) = objects
        .first()
        .map(|object| object.turn.snapshot.location.partition.clone())
    else {
        return Err(lost_branch());
    };
    let prepared = store(turns, &partition, &transaction, objects).await?;
    turns
        .transactions
        .branches
        .add_prepared(transaction, group, prepared);
    Ok(BranchPrepared {
        awaits_decision: true,
    })
}

/// An object of the branch, with what an operator sees of it while it is held.
struct CalledObject {
    turn: ParticipantTurn,
    key: LockKey,
    call: Invoke,
}

impl CalledObject {
    fn new(
        object: LockedObject,
        group: u64,
        reads_only: bool,
        budget: &mut EntryBudget,
    ) -> Result<Self, Problem> {
        let key = LockKey {
            group,
            class: object.snapshot.location.class,
            name: object.class.name.clone(),
            object: object.snapshot.object.clone(),
        };
        let call = object.call.clone();
        Ok(Self {
            turn: object.into_turn(reads_only, budget)?,
            key,
            call,
        })
    }
}

/// Stores the changes of all objects with one log entry. Objects that the transaction only read are held too, because they
/// must not change before it commits.
async fn store(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    transaction: &Transaction,
    objects: Vec<CalledObject>,
) -> Result<Vec<PreparedObject>, Problem> {
    let mut commits = Vec::with_capacity(objects.len());
    let mut prepared = Vec::with_capacity(objects.len());
    for CalledObject {
        turn:
            ParticipantTurn {
                ticket,
                snapshot,
                write_set,
            },
        key,
        call,
    } in objects
    {
        if snapshot.is_aborted() {
            return Err(lost_branch());
        }
        let change = commit_of(&snapshot, write_set, &transaction.id);
        let hold = new_lock_id();
        let record = PreparedChange {
            transaction: transaction.clone(),
            commit: change.clone().into_bytes(),
        };
        let record = TransactionRecord::Prepared(record);
        let turn = LockRecord::of_transaction(&key.name, call, record)
            .encode_to_vec()
            .into();
        let begin = BeginHold {
            id: hold,
            message: None,
            turn,
            inputs: bytes::Bytes::new(),
            outcome: None,
        };
        // The timers must exist now, because the change can no longer be rejected later.
        let messages = MessageEffects {
            cancels: change.messages.cancels.clone(),
            ..MessageEffects::default()
        };
        let unchanged = commit_of(&snapshot, WriteSet::unchanged(), &transaction.id);
        commits.push(Commit {
            hold: Some(HoldChange::Begin(begin)),
            messages,
            ..unchanged
        });
        prepared.push(PreparedObject {
            ticket,
            key,
            hold,
            change,
        });
    }
    let tickets = prepared.iter().map(|object| &object.ticket).collect();
    match submit(&turns.durable.tasks, partition, tickets, commits).await? {
        CommitReply::Committed(_) => Ok(prepared),
        CommitReply::Rejected(Rejection::TooManyHolds) => {
            let classes: BTreeSet<_> = prepared
                .iter()
                .map(|object| object.key.name.as_str())
                .collect();
            Err(too_many_locks(&Vec::from_iter(classes).join(" or ")))
        }
        CommitReply::Rejected(_) | CommitReply::Duplicate(_) => Err(lost_branch()),
    }
}
