//! Commits the transactions of atomic methods that run on this host.

use std::sync::{Arc, OnceLock};

use futures::future::try_join_all;
use oprc_odgm::{BeginLock, Commit, LockChange, Partition};
use oprc_telemetry::failpoint::failpoint;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{ClassId, ClassName, NodeId, ObjectId};
use oprc_types::wire::{Branch, Invoke, PrepareBranch, Transaction, TurnAge, UniqueChange};
use prost::Message as _;
use tokio::time::Instant;
use uuid::Uuid;

use super::branch::{EntryBudget, LockedObject, check_timers, unique_id};
use super::transaction_scope::{
    AtomicMethod, RunningTransaction, TransactionScope, Transactions, step_op,
};
use super::validation::{Committer, PreparedBranches, check_not_reserved};
use crate::commit::proposal::{
    CommitResult, ParticipantTurn, Participants, commit_together, empty_commit,
};
use crate::commit::write_set::WriteSet;
use crate::durable::lock_record::{CommittedTransaction, LockRecord, TransactionRecord};
use crate::durable::registry::{DurableTurns, LockKey, new_lock_id};
use crate::mailbox::MailboxTicket;
use crate::turn::request::TurnRequest;
use crate::turn::snapshot::TurnSnapshot;

/// A commit of an atomic method until it is decided. Then the branches follow, also if the method's
/// client is gone.
struct UndecidedCommit {
    _running: Option<Arc<RunningTransaction>>,
    /// The record of the decision. `None` if no branch waits for it.
    record: Option<LockKey>,
    durable: Arc<DurableTurns>,
}

impl Drop for UndecidedCommit {
    fn drop(&mut self) {
        failpoint("after-decision");
        if let Some(record) = self.record.take() {
            self.durable.unfinished.finish(record); // it finds nothing to do if the commit had no effect
        }
    }
}

/// The objects that commit with the method's own entry, and the branches that need other entries.
type LocalAndOthers = (Vec<LockedObject>, Vec<Branch>);

/// The class number of records that belong to a partition, and to no class.
pub(super) const NO_CLASS: ClassId = ClassId::NONE;

impl Transactions {
    /// The transaction of a run of an atomic method. It costs nothing until the method calls
    /// others.
    pub(crate) fn begin(
        self: &Arc<Self>,
        snapshot: &TurnSnapshot,
        age: TurnAge,
    ) -> Arc<TransactionScope> {
        let transaction = Transaction {
            id: Uuid::from_u128(unique_id()).simple().to_string(),
            coordinator: snapshot.location.partition.id(),
            node: self.node.0,
            age,
            left_ms: snapshot.location.limits.wall_ms,
            reserve_ms: snapshot.reserve_ms,
        };
        let method = AtomicMethod {
            class: snapshot.location.class,
            object: snapshot.object.clone(),
            registration: OnceLock::new(),
        };
        self.scope(transaction, Some(method))
    }
}

impl TransactionScope {
    /// Commits what an atomic method and everything that it called have changed. If the method
    /// `has_failed`, nothing that it called is changed, but what it read must be current.
    ///
    /// # Errors
    /// Those of [`crate::commit::proposal::commit_together`]; `write-limit`; `overloaded`; those of
    /// [`Committer::clear`].
    pub(crate) async fn commit(
        &self,
        request: &TurnRequest<'_>,
        ticket: &mut MailboxTicket,
        snapshot: &TurnSnapshot,
        write_set: WriteSet,
        has_failed: bool,
    ) -> Result<CommitResult, Problem> {
        debug_assert!(
            has_failed || !self.must_roll_back(),
            "a transaction commits only a part of what it called"
        );

        let host = &self.host;
        let key = request.key.as_ref();
        let transaction = &self.transaction;
        // From here on nothing waits for a locked object.
        ticket.pipeline().calling_turn.clear();
        let reads_only = has_failed || (write_set.is_empty() && !self.has_written());

        let mut participants = Participants::default();
        let own = &snapshot.location.partition;
        let Some((objects, mut awaiting)) = self.take_local(own, ticket.needs_two_phases)? else {
            return Ok(run_again(snapshot));
        };
        let mut partitions = objects.iter().map(|it| it.snapshot.location.partition.id());
        let is_cross_partition = partitions.any(|id| id != transaction.coordinator);

        // A split can have moved the method's own partition to another group before one of its
        // calls.
        let mut snapshots = objects.iter().map(|locked| &locked.snapshot);
        if !snapshots.all(|other| own.can_commit_with(&other.location.partition)) {
            return Ok(run_again(snapshot));
        }

        match participant_turns(snapshot, &write_set, objects, has_failed) {
            // Each partition may still be within the limits. They must not depend on which
            // partitions share a group.
            Err(problem) if is_cross_partition && problem.kind() == Code::WriteLimit => {
                ticket.needs_two_phases = true;
                return Ok(run_again(snapshot));
            }
            turns => participants.turns = turns?,
        }

        let others = participants.turns.iter();
        let others = others.map(|turn| (&*turn.snapshot, &turn.write_set));
        let turns: Vec<_> = [(snapshot, &write_set)].into_iter().chain(others).collect();
        check_not_reserved(&turns, request.age)?;

        let mut unique = Vec::new();
        if !awaiting.is_empty() {
            let prepared = Box::pin(self.prepare_all(awaiting, reads_only, request.deadline));
            (awaiting, unique) = match prepared.await {
                Ok(prepared) => prepared,
                Err(problem) if may_run_again(&problem) => return Ok(run_again(snapshot)),
                Err(problem) => return Err(problem),
            };
        }
        failpoint("after-prepare");

        let committer = Committer {
            client: &host.objects,
            age: request.age,
            deadline: request.deadline,
            session: self.session().map(Arc::as_ref),
            prepared: (!awaiting.is_empty()).then(|| PreparedBranches {
                transaction: &transaction.id,
                unique,
            }),
        };
        participants.clearance = committer.clear(&turns).await?;

        let mut record = None;
        if !awaiting.is_empty() {
            if host.locator.is_purged(snapshot.location.class) {
                // Its grid may be drained already, and would be deleted with the decision.
                let detail = format!("class {} was purged", snapshot.class);
                return Err(Problem::not_run(Code::NotFound, detail));
            }
            participants.record = Some(decision(transaction, snapshot, &awaiting)?);
            record = Some(LockKey {
                partition: transaction.coordinator,
                class: NO_CLASS,
                name: snapshot.class.clone(),
                object: ObjectId::parse(&transaction.id)?,
            });
        }
        participants.until_decided = Some(Box::new(UndecidedCommit {
            _running: self.registration(),
            record,
            durable: host.durable.clone(),
        }));

        // If this future is dropped after the commit was proposed, the branches must not be rolled
        // back.
        self.take_branches();
        let tasks = &host.durable.tasks;
        let result = commit_together(tasks, ticket, snapshot, write_set, key, participants).await;

        match &result {
            Ok(CommitResult::Committed(_)) => {}
            Err(problem) if problem.execution() == Execution::Unknown => {} // the branches will ask
            Ok(CommitResult::Duplicate(_) | CommitResult::Rejected(_)) | Err(_) => {
                host.roll_back(transaction, awaiting);
            }
        }
        result
    }

    /// Takes the objects that can commit in one entry with the method's `own` partition. Also
    /// returns the other branches. `None` if a branch is lost.
    fn take_local(
        &self,
        own: &Partition,
        needs_two_phases: bool,
    ) -> Result<Option<LocalAndOthers>, Problem> {
        let (branches, transaction) = (&self.host.branches, &self.transaction);
        let mut objects = Vec::with_capacity(1);
        let mut others = Vec::new();
        for branch in self.branches() {
            let local = if branch.partition == transaction.coordinator {
                branches.remove(&transaction.id, branch.partition)
            } else if !needs_two_phases
                && let Some(local) =
                    branches.remove_if_in_group(&transaction.id, branch.partition, own)
            {
                Some(local)
            } else {
                others.push(branch);
                continue;
            };

            let Some(local) = local.filter(|local| local.id == branch.id) else {
                return Ok(None);
            };
            local.take_objects(&mut objects)?;
        }
        Ok(Some((objects, others)))
    }

    /// Prepares the branches that need entries of their own. Returns those that wait for the
    /// decision, and what they change in unique indexes.
    async fn prepare_all(
        &self,
        branches: Vec<Branch>,
        reads_only: bool,
        until: Instant,
    ) -> Result<(Vec<Branch>, Vec<UniqueChange>), Problem> {
        let prepare = |branch: Branch| async move {
            let step = PrepareBranch { branch, reads_only };
            let node = NodeId(branch.node);
            let op = step_op(&self.transaction, step);
            let prepared = self.host.objects.mesh.request(node, op, until).await;
            // Whatever has become of it, nothing has taken effect.
            let prepared = prepared.map_err(|problem| problem.with_execution(Execution::NotRun))?;
            Ok::<_, Problem>((prepared.awaits_decision.then_some(branch), prepared.unique))
        };
        let prepared = try_join_all(branches.into_iter().map(prepare)).await?;
        let (awaiting, unique): (Vec<_>, Vec<_>) = prepared.into_iter().unzip();
        Ok((awaiting.into_iter().flatten().collect(), unique.concat()))
    }
}

/// The turns of the `objects` that commit with the method's own log entry.
///
/// # Errors
/// `write-limit`; `overloaded`.
fn participant_turns(
    snapshot: &TurnSnapshot,
    write_set: &WriteSet,
    objects: Vec<LockedObject>,
    has_failed: bool,
) -> Result<Vec<ParticipantTurn>, Problem> {
    let mut budget = EntryBudget::default();
    budget.take(snapshot, write_set)?;

    let mut turns = Vec::with_capacity(objects.len());
    for object in objects {
        turns.push(object.into_turn(has_failed, &mut budget)?);
    }

    let participants = turns.iter().map(|turn| (&*turn.snapshot, &turn.write_set));
    let all = participants.chain([(snapshot, write_set)]);
    // Counting reads the database. These objects have no stored lock, so the entry sends none of
    // their other timers.
    let with_timers = all.filter(|(_, write_set)| write_set.changes_timers());
    check_timers(with_timers.map(|(snapshot, _)| snapshot))?;
    Ok(turns)
}

fn run_again(snapshot: &TurnSnapshot) -> CommitResult {
    CommitResult::Rejected(snapshot.outdated())
}

/// Whether another run of the method may succeed where a branch could not be prepared.
fn may_run_again(problem: &Problem) -> bool {
    matches!(
        problem.kind(),
        Code::Unavailable | Code::NotLeader | Code::NoQuorum | Code::StaleClass
    )
}

/// The commit of the record that says that the transaction has committed, until all branches have
/// followed.
fn decision(
    transaction: &Transaction,
    snapshot: &TurnSnapshot,
    awaiting: &[Branch],
) -> Result<Commit, Problem> {
    let partitions = awaiting.iter().map(|branch| branch.partition).collect();
    let record = TransactionRecord::Committed(CommittedTransaction { partitions });
    let invoke = Invoke {
        class: snapshot.class.shared(),
        object: Some(snapshot.object.shared()),
        ..Invoke::default()
    };
    let object = ObjectId::parse(&transaction.id)?;
    Ok(Commit {
        term: snapshot.term,
        lock_change: Some(begin_lock(new_lock_id(), &snapshot.class, invoke, record)),
        ..empty_commit(NO_CLASS, &object, transaction.id.clone())
    })
}

/// Stores the record of a transaction as an object lock with this `id`. Operators see `call` as its
/// cause.
pub(super) fn begin_lock(
    id: u64,
    class: &ClassName,
    call: Invoke,
    record: TransactionRecord,
) -> LockChange {
    let record = LockRecord::of_transaction(class, call, record);
    LockChange::Begin(BeginLock {
        id,
        turn: record.encode_to_vec().into(),
        ..BeginLock::default()
    })
}
