//! Finishes durable turns whose run was lost: after a crash, a timeout, a lost client or a change
//! of the leader.
//!
//! ```text
//! reported -> Waiting ---> Running ---> unlocked: the turn has committed, or was given up
//!              ^  ^         |   |
//!              |  +---------+   | stuck, and the class has `on_stuck = "hold"`
//!              |    backoff     v
//!              +------------- Paused
//!           an operator retries
//! ```
//!
//! A turn is reported by the run that lost it, by turns that wait for its object, and by the
//! leader's search. It is replayed in its object's mailbox, with the inputs that its lock has
//! stored.
//!
//! # Turns that kill their host
//! A dead host cannot count an attempt. So a process that has inherited a lock raises
//! [`LockRecord::lost_replays`] in the log before each replay, and resets it if the replay ends in
//! any way. At [`LOST_REPLAYS_MAX`] the turn is stuck. The [`crash_backoff`] keeps crashes with
//! other causes from adding up to that.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use oprc_odgm::{LockChange, ObjectLock, Odgm, Partition, Rejection, ReplaceTurn};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, MethodName, ObjectId};
use prost::Message as _;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::atomic::recovery::finish_transaction;
use crate::commit::proposal::{CommitResult, Participants, commit_together};
use crate::commit::write_set::{WriteSet, WriteSetBuilder};
use crate::components::class_registry::LoadedClass;
use crate::durable::lock_record::{LockRecord, TransactionRecord};
use crate::durable::recovery_queue::QueueEntry;
use crate::durable::registry::{LockKey, RecoveryState, ReplayCause, Replays, UnfinishedTurn};
use crate::durable::state_machine::{DurableTurn, LazyTurn, TurnState};
use crate::executor::TurnExecutor;
use crate::executor::run_outcome::RunOutcome;
use crate::guest::external_access::RunMode;
use crate::mailbox::{MailboxTicket, QueuedCall};
use crate::problems::given_up;
use crate::turn::request::TurnRequest;
use crate::turn::retry_policy::{
    LOST_REPLAYS_MAX, RetryPolicy, backoff, crash_backoff, is_past_deadline, replay_backoff,
};
use crate::turn::snapshot::TurnSnapshot;

/// No caller waits for the run, so that its only limit is the class's `wall_ms`.
const CALLER_WAITS: Duration = Duration::from_mins(1);
/// The outcome under a gateway's key is stored for as long as the call could have run.
const CALL_TIME_MAX: Duration = Duration::from_mins(2);
/// Interval at which a leader searches its partitions for durable turns.
const SEARCH_INTERVAL: Duration = Duration::from_secs(5);
/// Locked objects that one search step lists.
const SEARCH_ITEMS: usize = 256;

/// Finishes durable turns until `stop` is cancelled.
pub(crate) async fn run(odgm: Arc<Odgm>, turns: Arc<TurnExecutor>, stop: CancellationToken) {
    let Some(mut queue) = turns.durable.unfinished.take_queue() else {
        return;
    };
    let tasks = TaskTracker::new();
    let search = odgm.while_leading(
        |partition, _| search(turns.clone(), partition),
        stop.clone(),
    );
    let finish_all = async {
        while let Some(unfinished) = queue.recv().await {
            let turns = turns.clone();
            tasks.spawn(stop.clone().run_until_cancelled_owned(async move {
                finish(&turns, &unfinished).await;
                turns.durable.unfinished.end(&unfinished);
            }));
        }
    };

    tokio::join!(search, stop.run_until_cancelled(finish_all));
    tasks.close();
    tasks.wait().await;
}

/// Finds the durable turns of a partition that this host leads.
async fn search(turns: Arc<TurnExecutor>, partition: Arc<Partition>) {
    let mut after = None;
    loop {
        let mut page = partition.locked_ids(after.as_ref(), SEARCH_ITEMS);
        for (class, object) in &page {
            if let Err(problem) = report(&turns, &partition, *class, object).await {
                tracing::error!(partition = partition.id().0, %problem, "a durable turn cannot be read");
            }
        }
        after = page.pop();
        if after.is_some() {
            tokio::task::yield_now().await;
        } else {
            tokio::time::sleep(SEARCH_INTERVAL).await;
        }
    }
}

/// Reports the turn that has locked an object. Reads its record only if it is new: that can have
/// 16 MiB, and be stuck forever.
async fn report(
    turns: &TurnExecutor,
    partition: &Partition,
    class: ClassId,
    object: &str,
) -> Result<(), Problem> {
    let unfinished = &turns.durable.unfinished;
    let partition_id = partition.id();
    let object = ObjectId::parse(object)?;
    if unfinished.finish_known(&(partition_id, class, object.clone())) {
        return Ok(());
    }
    tokio::task::yield_now().await;
    if let Some(lock) = partition.object_lock(class, &object)? {
        unfinished.finish(LockKey {
            partition: partition_id,
            class,
            name: ClassName::parse(&LockRecord::read(&lock.turn)?.class.name)?,
            object,
        });
    }
    Ok(())
}

/// How an attempt to replay a turn has ended.
enum ReplayEnd {
    Unlocked,
    Failed(Problem, ReplayCause),
    /// The turn has not run, and must not before this time.
    NotBefore(Instant),
}

/// Replays a turn until it is finished, or this host no longer leads its partition.
async fn finish(turns: &TurnExecutor, unfinished: &UnfinishedTurn) {
    let UnfinishedTurn { key, wanted, .. } = unfinished;
    let partition_id = key.partition;
    let class = &key.name;
    let object = &key.object;
    let mut failures = 0;
    let mut entry = None;
    while let Ok(partition) = turns.locator.partition(partition_id)
        && partition.leader_term().is_ok()
    {
        if unfinished.runs().state == RecoveryState::Paused {
            if !partition.has_lock_on(key.class, object) {
                return;
            }
            failures = 0;
            let _ = timeout(SEARCH_INTERVAL, wanted.notified()).await; // either way it looks again
            continue;
        }

        let (problem, cause) = match queue_replay(turns, &partition, unfinished, &mut entry).await {
            Ok(ReplayEnd::Unlocked) => return,
            Ok(ReplayEnd::NotBefore(time)) => {
                let _ = timeout_at(time, wanted.notified()).await; // an operator may have decided meanwhile
                continue;
            }
            Ok(ReplayEnd::Failed(problem, cause)) => (problem, cause),
            Err(problem) => (problem, ReplayCause::Interrupted),
        };

        let is_stuck = cause == ReplayCause::Stuck;
        if may_log(turns, key, &problem) {
            if is_stuck {
                tracing::warn!(partition = partition_id.0, %class, %object, %problem, "a durable turn waits for an operator");
            } else {
                tracing::info!(partition = partition_id.0, %class, %object, %problem, "a durable turn is not finished yet");
            }
        }
        unfinished.end_run(problem, cause);

        if !is_stuck {
            // A call that waits for the object shortens the pause, down to the first one.
            tokio::time::sleep(backoff(0)).await;
            let rest = replay_backoff(failures).saturating_sub(backoff(0));
            let _ = timeout(rest, wanted.notified()).await; // either way it runs again
            failures += 1;
        }
    }
}

/// Waits for the object's mailbox and for slots of the recovery queue, and replays the turn once.
async fn queue_replay(
    turns: &TurnExecutor,
    partition: &Arc<Partition>,
    unfinished: &UnfinishedTurn,
    entry: &mut Option<QueueEntry>,
) -> Result<ReplayEnd, Problem> {
    let key = &unfinished.key;
    let call = QueuedCall::of_replay();
    let mut ticket = turns.mailboxes.enter(key.class, &key.object, call).await?;
    // The turn's own last commit may be in flight. If it succeeds, the object is free.
    while let Some(in_flight) = ticket.pipeline().ready().await {
        if in_flight.last.succeeded().await {
            return Ok(ReplayEnd::Unlocked);
        }
    }

    // The record is read again later, so that a turn does not keep it in memory while it waits for
    // its slots.
    let (depth, bytes) = match StoredTurn::read(turns, partition, key)? {
        Some(turn) => (depth_of(&turn.record), turn.lock.bytes as usize),
        None => return Ok(ReplayEnd::Unlocked),
    };

    // Only now is it certain that the first run is lost: the search also reports turns that still
    // run.
    let entry = entry.get_or_insert_with(|| turns.durable.queue.enter(key.class));
    // An operator's release needs the ticket, and interrupts this wait.
    let calling_turn = &ticket.pipeline().calling_turn;
    let slots = calling_turn.run(pin!(entry.acquire(depth, bytes))).await;
    let _slots = slots.ok_or_else(interrupted)?;

    let Some(turn) = StoredTurn::read(turns, partition, key)? else {
        return Ok(ReplayEnd::Unlocked);
    };
    // boxed, because it has tens of KiB, and thousands of turns can wait
    Box::pin(turn.recover(&mut ticket, unfinished)).await
}

/// The call depth of a lock in the recovery queue. Any other lock may wait for a prepared change,
/// so that is the deepest.
fn depth_of(call: &LockRecord) -> usize {
    match call.transaction {
        Some(TransactionRecord::Prepared(_)) => usize::MAX,
        _ => call.invoke.chain.len(),
    }
}

/// A durable turn as its partition stores it. To change it, a caller needs the turn of the object's
/// mailbox.
pub(crate) struct StoredTurn<'a> {
    pub(super) turns: &'a TurnExecutor,
    pub(super) partition: &'a Arc<Partition>,
    pub(super) key: &'a LockKey,
    pub(super) lock: ObjectLock,
    pub(super) record: LockRecord,
}

impl<'a> StoredTurn<'a> {
    /// Reads the turn that has locked an object, if there is one.
    ///
    /// # Errors
    /// The database or the record cannot be read.
    pub(crate) fn read(
        turns: &'a TurnExecutor,
        partition: &'a Arc<Partition>,
        key: &'a LockKey,
    ) -> Result<Option<Self>, Problem> {
        let Some(lock) = partition.object_lock(key.class, &key.object)? else {
            return Ok(None);
        };
        Ok(Some(Self {
            turns,
            partition,
            key,
            record: LockRecord::read(&lock.turn)?,
            lock,
        }))
    }

    /// Applies the retry policy: replays the turn, pauses it, or gives it up.
    async fn recover(
        mut self,
        ticket: &mut MailboxTicket,
        unfinished: &UnfinishedTurn,
    ) -> Result<ReplayEnd, Problem> {
        let turns = self.turns;
        let partition = self.partition;
        let key = self.key;
        if let Some(record) = &self.record.transaction {
            unfinished.begin_run();
            let host = &turns.transactions;
            finish_transaction(host, partition, key, ticket, &self.lock, record).await?;
            return Ok(ReplayEnd::Unlocked);
        }

        let runs = unfinished.runs_of(self.lock.id);
        if runs.is_retried {
            self.record.lost_replays = 0;
        }
        if let Some(reason) = self.why_stuck(&runs) {
            if RetryPolicy::of_replays(&self.record.class.settings).pauses {
                let problem = Problem::new(Code::Conflict, reason);
                return Ok(ReplayEnd::Failed(problem, ReplayCause::Stuck));
            }
            self.give_up(ticket, &given_up(&reason)).await?;
            return Ok(ReplayEnd::Unlocked);
        }
        let earliest = unfinished.reported + crash_backoff(self.record.lost_replays, self.lock.id);
        if Instant::now() < earliest {
            return Ok(ReplayEnd::NotBefore(earliest));
        }

        unfinished.begin_run();
        // The code is loaded first, so that a crash during a long compilation does not count for
        // the turn.
        let class = &self.record.class;
        let secrets = &self.record.secret_ids;
        let class = turns
            .classes
            .load_revision(&key.name, class, secrets)
            .await?;

        if self.record.process != turns.durable.process {
            self.set_lost_replays(ticket, self.record.lost_replays + 1)
                .await?;
        }

        let ended = self.replay(ticket, &class, unfinished, &runs).await;
        // The failure of the method is an outcome too.
        if matches!(ended, Ok(ReplayEnd::Unlocked))
            || !partition.has_lock_on(key.class, &key.object)
        {
            return Ok(ReplayEnd::Unlocked);
        }

        if self.record.lost_replays > 0 {
            // A commit of the replay may have passed the mailbox on, and an operator may have
            // changed the record since.
            ticket.take_turn().await?;
            if let Some(mut turn) = Self::read(turns, partition, key)?
                && turn.lock.id == self.lock.id
            {
                turn.set_lost_replays(ticket, 0).await?;
            }
        }
        ended
    }

    /// Whether the callees may have dropped the outcomes of the turn's calls.
    pub(super) fn is_too_old(&self) -> bool {
        // Not `clock_ms`: that is the time of the last entry, and stands still while the partition
        // has no other work.
        is_past_deadline(self.lock.begun_ms, self.partition.now_ms())
    }

    /// Why the turn must not run again, if so.
    fn why_stuck(&self, runs: &Replays) -> Option<String> {
        if self.record.lost_replays >= LOST_REPLAYS_MAX {
            return Some(format!(
                "the host stopped or lost its leadership during the last {LOST_REPLAYS_MAX} replays of the call"
            ));
        }
        if runs.repeats_calls || !self.is_too_old() {
            return None;
        }
        let reason = "the call was lost, and too much time has passed to repeat what it called";
        Some(match &runs.problem {
            Some(problem) => format!("{reason}; last problem: {problem}"),
            None => reason.to_owned(),
        })
    }

    async fn set_lost_replays(
        &mut self,
        ticket: &mut MailboxTicket,
        count: u32,
    ) -> Result<(), Problem> {
        self.record.lost_replays = count;
        match self.store_record(ticket).await {
            Ok(CommitResult::Committed(_)) => Ok(()),
            Ok(_) => Err(no_effect()),
            // A turn must be able to finish without space, so it then runs uncounted.
            Err(problem) if problem.kind() == Code::DiskFull => Ok(()),
            Err(problem) => Err(problem),
        }
    }

    /// Runs the turn with its stored inputs, and commits it.
    async fn replay(
        &self,
        ticket: &mut MailboxTicket,
        class: &LoadedClass,
        unfinished: &UnfinishedTurn,
        runs: &Replays,
    ) -> Result<ReplayEnd, Problem> {
        let turns = self.turns;
        let partition = self.partition;
        let key = self.key;
        let effects = turns.durable.effects.find(partition, key, &self.lock);
        unfinished.keep_effects(effects.clone());
        let inputs = partition.turn_inputs(key.class, &key.object, &self.lock)?;
        let journal = Arc::new(self.record.journal(&inputs)?.with_effects(effects));
        drop(inputs);

        // The loads can outlast the deadline. The next attempt gives the turn up, or leaves it to
        // an operator.
        if self.is_too_old() && !runs.repeats_calls {
            let detail = "the durable turn became too old while its code and inputs were loaded";
            return Err(Problem::new(Code::Unavailable, detail));
        }

        let settings = &class.class.settings;
        let method = MethodName::parse(&self.record.invoke.method)?;
        let time = Duration::from_millis(settings.limits.wall_ms) + CALLER_WAITS;
        let call = self.record.method_call(&method, Instant::now() + time);
        let request = TurnRequest::method(&key.name, &key.object, call);

        let mut snapshot = self.snapshot(&class.class)?;
        // A replay has its lock already, so nothing would stop its effects during a handover.
        let wall = Duration::from_millis(settings.limits.wall_ms);
        if let Some(handover) = snapshot.admit(Instant::now() + wall, true) {
            return Err(handover.refusal());
        }
        // A replay must see the fields that the first run saw, also if they have expired since.
        snapshot.start_ms = journal.start_ms(snapshot.start_ms);
        let state = TurnState::Replaying {
            lock: self.lock.id,
            is_last_attempt: RetryPolicy::of_replays(settings).is_last_attempt(runs.slow),
        };
        let record = self.record.clone();
        let turn = DurableTurn::new(&turns.durable, &snapshot, record, journal, state);
        let mode = RunMode::Durable(LazyTurn::new(&turns.durable, class, &request).replaying(turn));

        let run = turns.run_method(class, &request, &call, snapshot, mode);
        let outcome = ticket.pipeline().calling_turn.run(pin!(run)).await;
        match outcome.ok_or_else(interrupted)? {
            RunOutcome::Completed(run) => match turns.commit(&request, ticket, run).await? {
                Ok(_) => Ok(ReplayEnd::Unlocked),
                Err(_) => Err(no_effect()),
            },
            RunOutcome::Unfinished(problem, cause) => Ok(ReplayEnd::Failed(problem, cause)),
            RunOutcome::Retry { .. } | RunOutcome::Yield(..) => Err(no_effect()),
        }
    }

    /// Unlocks the object without running the turn. `problem` becomes the outcome of its call, and
    /// its own writes are dropped. What it called stands, and its dead letter lists that. This
    /// needs no component.
    ///
    /// # Errors
    /// Why the object may still be locked.
    pub(super) async fn give_up(
        &self,
        ticket: &mut MailboxTicket,
        problem: &Problem,
    ) -> Result<(), Problem> {
        let turns = self.turns;
        let key = self.key;
        let record = &self.record;
        let method = MethodName::parse(&record.invoke.method)?;
        let call = record.method_call(&method, Instant::now() + CALL_TIME_MAX);
        let request = TurnRequest::method(&key.name, &key.object, call);
        let snapshot = self.snapshot(&record.class)?;

        let effects = turns.durable.effects.find(self.partition, key, &self.lock);
        let builder = WriteSetBuilder::new(&record.class, &snapshot, call.source);
        let mut write_set = builder.of_failure(&call, problem);
        write_set.unlock(self.lock.id, Some(problem));
        write_set.store_outcome(&request, &snapshot, Err(problem));
        write_set.add_dead_letter(&snapshot, &call, problem, effects.read());

        let tasks = &turns.durable.tasks;
        let alone = Participants::default();
        let call_key = request.key.as_ref();
        match commit_together(tasks, ticket, &snapshot, write_set, call_key, alone).await? {
            CommitResult::Committed(_) => {
                if may_log(turns, key, problem) {
                    let partition = key.partition;
                    let invocation = &self.lock.invocation;
                    tracing::warn!(partition = partition.0, class = %key.name, object = %key.object, %method, invocation, %problem, "gave up a durable turn");
                }
                Ok(())
            }
            CommitResult::Rejected(Rejection::LockEnded) => Ok(()),
            CommitResult::Rejected(_) | CommitResult::Duplicate(_) => Err(no_effect()),
        }
    }

    /// Commits [`Self::record`] as the new record of the lock.
    ///
    /// # Errors
    /// Those of [`commit_together`].
    pub(super) async fn store_record(
        &self,
        ticket: &mut MailboxTicket,
    ) -> Result<CommitResult, Problem> {
        let snapshot = self.snapshot(&self.record.class)?;
        let mut write_set = WriteSet::unchanged();
        write_set.lock_change = Some(LockChange::Replace(ReplaceTurn {
            id: self.lock.id,
            turn: self.record.encode_to_vec().into(),
        }));
        let tasks = &self.turns.durable.tasks;
        let alone = Participants::default();
        commit_together(tasks, ticket, &snapshot, write_set, None, alone).await
    }

    /// The locked object, for a commit at the revision of `class`.
    fn snapshot(&self, class: &Class) -> Result<Box<TurnSnapshot>, Problem> {
        let locator = &self.turns.locator;
        let key = self.key;
        let partition = self.partition.clone();
        let mut location = locator.location(&locator.catalog(), class, &key.object, partition);
        location.class = key.class;
        TurnSnapshot::for_turn(&key.name, &key.object, location, None)
    }
}

/// Whether the log of the process may get a line about the problem of a durable turn. The code of a
/// class can cause many.
fn may_log(turns: &TurnExecutor, key: &LockKey, problem: &Problem) -> bool {
    let bytes = key.object.as_str().len() + problem.detail.len();
    let budget = &turns.guests.logs.process_log;
    budget.admit(key.name.as_str(), bytes)
}

fn interrupted() -> Problem {
    Problem::new(Code::Unavailable, "an operator has interrupted the run")
}

fn no_effect() -> Problem {
    let detail = "the commit of the durable turn had no effect";
    Problem::new(Code::Unavailable, detail)
}
