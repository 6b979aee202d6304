//! The two phases of a branch that does not share the coordinator's group: [`prepare`] stores its
//! changes in object locks, and [`finish_branch`] applies or drops them.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{
    Change, Commit, CommitCheck, CommitReply, LockChange, MessageEffects, OtherCommit, Partition,
    Rejection,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, ObjectId, PartitionId};
use oprc_types::wire::{
    BranchPrepared, Consistency, FinishBranch, Invoke, PrepareBranch, Transaction,
};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::TaskTracker;

use super::branch::{EntryBudget, PreparedObject, check_timers, lost_branch};
use super::coordinator::begin_lock;
use super::transaction_scope::Transactions;
use super::unique_keys::UniqueChanges;
use super::validation::check_not_reserved;
use crate::commit::proposal::{ParticipantTurn, Proposal, commit_of};
use crate::commit::write_set::WriteSet;
use crate::durable::lock_record::{LockRecord, PreparedChange, TransactionRecord};
use crate::durable::registry::{LockKey, new_lock_id, too_many_locks};
use crate::mailbox::MailboxTicket;
use crate::turn::output_gate::is_current;

/// Pause before the locked objects are read again.
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Makes sure that a branch can commit whatever happens. If the whole transaction `reads_only`, the
/// branch ends, and the result says that what its calls have read is current.
///
/// # Errors
/// `unavailable` if the branch is lost, or an object has changed; `write-limit`; `overloaded`; what
/// a commit fails with.
pub(crate) async fn prepare(
    host: &Transactions,
    transaction: Transaction,
    request: PrepareBranch,
) -> Result<BranchPrepared, Problem> {
    let PrepareBranch { branch, reads_only } = request;
    let local = host.branches.remove(&transaction.id, branch.partition);
    let local = local.filter(|local| local.id == branch.id);
    let mut locked = Vec::new();
    local.ok_or_else(lost_branch)?.take_objects(&mut locked)?;

    let mut objects = Vec::new();
    let mut budget = EntryBudget::default();
    for object in locked {
        let call = Invoke::clone(&object.call);
        objects.push((object.into_turn(reads_only, &mut budget)?, call));
    }

    let mut unique = Vec::new();
    if reads_only {
        for (mut turn, _) in objects {
            if !is_current(&turn.snapshot, &mut turn.ticket, Consistency::Linearizable).await? {
                return Err(lost_branch());
            }
        }
    } else {
        check_timers(objects.iter().map(|(turn, _)| &*turn.snapshot))?;
        let turns = objects.iter().map(|(it, _)| (&*it.snapshot, &it.write_set));
        let turns: Vec<_> = turns.collect();
        check_not_reserved(&turns, transaction.age)?;
        let keys = UniqueChanges::of(&turns)?;
        let prepared = store(host, &transaction, objects, keys.commit_check()).await?;
        unique = keys.changes;
        host.branches
            .add_prepared(transaction, branch.partition, prepared);
    }
    Ok(BranchPrepared {
        awaits_decision: !reads_only,
        unique,
    })
}

/// Stores the changes of all objects with one log entry. Objects that the transaction only read are
/// locked too, because they must not change before it commits.
async fn store(
    host: &Transactions,
    transaction: &Transaction,
    objects: Vec<(ParticipantTurn, Invoke)>,
    check: CommitCheck,
) -> Result<Vec<PreparedObject>, Problem> {
    let (first, _) = objects.first().ok_or_else(lost_branch)?;
    let partition = &first.snapshot.location.partition.clone();

    let mut commits = Vec::with_capacity(objects.len());
    let mut prepared = Vec::with_capacity(objects.len());
    for (turn, call) in objects {
        let snapshot = turn.snapshot;
        if snapshot.is_aborted() {
            return Err(lost_branch());
        }

        let change = commit_of(&snapshot, turn.write_set, &transaction.id);
        let lock = new_lock_id();
        let record = PreparedChange {
            transaction: transaction.clone(),
            commit: change.to_bytes(),
        };
        let record = TransactionRecord::Prepared(record);

        let unchanged = commit_of(&snapshot, WriteSet::unchanged(), &transaction.id);
        commits.push(Commit {
            lock_change: Some(begin_lock(lock, &snapshot.class, call, record)),
            // The timers must exist now, because the change can no longer be rejected later.
            cancels: change.cancels.clone(),
            ..unchanged.with_messages(MessageEffects::default())
        });
        prepared.push(PreparedObject {
            ticket: turn.ticket,
            key: LockKey::at(&snapshot.location, &snapshot.class, &snapshot.object),
            lock,
            change,
        });
    }

    let tickets = prepared.iter().map(|object| &object.ticket).collect();
    match submit(
        &host.durable.tasks,
        partition,
        tickets,
        commits,
        Some(check),
    )
    .await?
    {
        CommitReply::Committed(_) => Ok(prepared),
        CommitReply::Rejected(Rejection::TooManyLocks) => {
            let classes: BTreeSet<_> = prepared
                .iter()
                .map(|object| object.key.name.as_str())
                .collect();
            Err(too_many_locks(&Vec::from_iter(classes).join(" or ")))
        }
        CommitReply::Rejected(_) | CommitReply::Duplicate(_) => Err(lost_branch()),
    }
}

/// Commits or rolls back a branch. Returns when no object of the partition is locked for the
/// transaction: then the coordinator forgets its decision.
///
/// # Errors
/// Why an object may still be locked. It is finished later.
pub(crate) async fn finish_branch(
    host: &Transactions,
    transaction: &Transaction,
    request: FinishBranch,
    deadline: Instant,
) -> Result<(), Problem> {
    let partition_id = request.partition;
    let local = host.branches.remove(&transaction.id, partition_id);
    let prepared = local
        .map(|branch| branch.take_prepared())
        .unwrap_or_default();
    if !prepared.is_empty() {
        let partition = host.locator.partition(partition_id)?;
        let locks = prepared
            .iter()
            .map(|object| (&object.ticket, object.lock, object.change.clone()))
            .collect();
        match end_locks(host, &partition, locks, request.is_committed).await {
            Ok(()) => return Ok(()),
            Err(_) => leave_to_recovery(host, prepared),
        }
    }

    timeout_at(deadline, wait_until_free(host, transaction, partition_id))
        .await
        .map_err(|_| unanswered())?
}

/// Opens the mailboxes of prepared objects. They keep their stored locks until the recovery has
/// learnt the decision.
pub(super) fn leave_to_recovery(host: &Transactions, prepared: Vec<PreparedObject>) {
    for PreparedObject { key, ticket, .. } in prepared {
        drop(ticket);
        host.durable.unfinished.finish(key);
    }
}

/// Waits until the recovery has finished what another leader has prepared. Only a host that
/// certainly leads knows it.
async fn wait_until_free(
    host: &Transactions,
    transaction: &Transaction,
    partition_id: PartitionId,
) -> Result<(), Problem> {
    let partition = host.locator.partition(partition_id)?;
    loop {
        partition
            .confirm_leadership(Consistency::Linearizable)
            .await?;
        let locked = prepared_objects(&partition, &transaction.id).await?;
        if locked.is_empty() {
            return Ok(());
        }
        for key in locked {
            host.durable.unfinished.finish(key).done().await?;
        }
        tokio::time::sleep(CHECK_INTERVAL).await; // `done` also returns if this host can no longer finish them
    }
}

/// Ends object locks with one log entry, and applies or drops their changes. Each lock is given by
/// the ticket of its object's mailbox, its id, and its stored change.
///
/// # Errors
/// Why the objects may still be locked.
pub(crate) async fn end_locks(
    host: &Transactions,
    partition: &Arc<Partition>,
    locks: Vec<(&MailboxTicket, u64, Commit)>,
    is_committed: bool,
) -> Result<(), Problem> {
    let term = partition.leader_term()?;
    let is_single = locks.len() == 1;

    let mut tickets = Vec::new();
    let mut commits = Vec::new();
    for (ticket, lock, mut commit) in locks {
        commit.term = term;
        commit.lock_change = Some(LockChange::End(lock));
        if !is_committed {
            commit.set_change(Change::Keep);
            commit.writes.clear();
            commit.cleared.clear();
            commit.emitted.clear();
            commit = commit.with_messages(MessageEffects::default());
        }
        tickets.push(ticket);
        commits.push(commit);
    }

    match submit(&host.durable.tasks, partition, tickets, commits, None).await? {
        CommitReply::Committed(_) => Ok(()),
        // Another host has ended it. Among several objects, the others may still be locked.
        CommitReply::Rejected(Rejection::LockEnded) if is_single => Ok(()),
        CommitReply::Rejected(_) | CommitReply::Duplicate(_) => Err(Problem::new(
            Code::Unavailable,
            "the end of the transaction had no effect",
        )),
    }
}

/// Proposes commits to several objects as one, and follows them to their end. No turn may build on
/// them. `tickets` are those of the objects' mailboxes.
///
/// # Errors
/// Those of [`Partition::commit`].
async fn submit(
    tasks: &TaskTracker,
    partition: &Arc<Partition>,
    tickets: Vec<&MailboxTicket>,
    commits: Vec<Commit>,
    check: Option<CommitCheck>,
) -> Result<CommitReply, Problem> {
    debug_assert!(
        tickets.iter().all(|ticket| ticket.has_turn()),
        "a transaction changes an object outside its turn"
    );

    let mut commits = commits.into_iter();
    let Some(commit) = commits.next() else {
        return Ok(CommitReply::Committed(None));
    };
    let term = commit.term;
    let others = commits
        .map(|commit| OtherCommit {
            partition: partition.clone(),
            commit,
        })
        .collect();

    let pending = if matches!(commit.lock_change, Some(LockChange::End(_))) {
        partition.submit_prepared(commit, others).await?
    } else {
        partition.submit_checked(commit, others, check).await?
    };

    let mut proposal = Proposal::new(pending);
    for ticket in tickets {
        proposal.add_barrier(ticket.guard(), term);
    }
    proposal.reply(tasks).await
}

/// The objects of a partition that are locked for a transaction.
///
/// # Errors
/// The database cannot be read.
pub(crate) async fn prepared_objects(
    partition: &Partition,
    transaction: &str,
) -> Result<Vec<LockKey>, Problem> {
    let mut found = Vec::new();
    for (class, object) in partition.locked_ids_of(transaction) {
        // Each record can have 16 MiB.
        tokio::task::yield_now().await;
        let object = ObjectId::parse(&object)?;
        let Some(lock) = partition.object_lock(class, &object)? else {
            continue;
        };
        let call = LockRecord::read(&lock.turn)?;
        // The decision has this id too, and a client can choose it for a call.
        if let Some(TransactionRecord::Prepared(change)) = &call.transaction
            && change.transaction.id == transaction
        {
            found.push(LockKey {
                partition: partition.id(),
                class,
                name: ClassName::parse(&call.class.name)?,
                object,
            });
        }
    }
    Ok(found)
}

/// The error if another partition does not say what has become of a transaction.
fn unanswered() -> Problem {
    let detail = "another partition of the transaction gave no answer";
    Problem::not_run(Code::Unavailable, detail)
}
