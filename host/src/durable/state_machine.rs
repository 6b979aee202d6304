//! The state machine of a durable turn, as one run of it sees it. [`TurnState::after`] has all
//! transitions.
//!
//! ```text
//! first run           Lock                 Finish
//! -------> Unlocked --------> Locked -----------------> Finished
//!             |     <--------   | (Effect, NoEffect)       ^
//!             |     NotLocked   | Reject                   | Finish
//!             |    Reject       v          Reject          |       later runs
//!             +------------> Rejected <--------------- Replaying <-------
//! ```
//!
//! Before the first effect leaves, one log entry locks the object, and stores the call with the
//! inputs that the guest got so far. A further effect needs an entry only if there are new inputs.
//! The turn's own commit unlocks the object.
//!
//! A run that is dropped while it has a lock hands its turn to [`crate::recovery`], which starts
//! runs in `Replaying` until one of them finishes. A new leader does the same for the locks that it
//! finds.

use std::collections::VecDeque;
use std::sync::{Arc, OnceLock};

use oprc_odgm::{BeginLock, Commit, CommitReply, Handover, LockChange, NewInputs, Rejection};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::version::Feature;
use oprc_types::wire::TurnAge;
use oprc_wasm::journal::Journal;
use oprc_wasm::{CallContext, is_slow_request};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::{Instant, sleep_until, timeout_at};
use uuid::Uuid;

use super::lock_record::LockRecord;
use super::registry::{DurableTurns, LockKey, ReplayCause, new_lock_id, too_many_locks};
use crate::commit::proposal::{Proposal, commit_of};
use crate::commit::write_set::WriteSet;
use crate::components::class_registry::LoadedClass;
use crate::mailbox::Mailbox;
use crate::mailbox::commit_pipeline::InFlightCommit;
use crate::problems::not_committed;
use crate::turn::idempotency::planned_outcome;
use crate::turn::object_location::ObjectLocation;
use crate::turn::output_gate::OutputGate;
use crate::turn::request::{TurnRequest, TurnSource};
use crate::turn::snapshot::TurnSnapshot;

/// The state of a run of a durable turn. `lock` is the id of its object lock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum TurnState {
    /// No effect has left. If the run is lost, nothing remains of it.
    Unlocked,
    /// The first run has proposed the lock, so the object may be locked. While no effects may
    /// stand, the turn can still abort.
    Locked { lock: u64, effects: u64 },
    /// An earlier run has locked the object, and may have had any effects. The last attempt must
    /// not exceed `wall_ms`.
    Replaying { lock: u64, is_last_attempt: bool },
    /// The log has rejected the lock, or a later change of it. No further effect leaves, and the
    /// turn must run again.
    Rejected { lock: Option<u64>, cause: Rejection },
    /// The turn has committed or aborted, and the object is unlocked.
    Finished,
}

#[derive(Debug, Clone, Copy)]
enum Event {
    /// The lock with this id is about to be proposed.
    Lock(u64),
    /// The lock has certainly not taken effect, and never will.
    NotLocked,
    /// An effect is about to leave.
    Effect,
    /// An effect that had left has certainly not happened.
    NoEffect,
    Reject(Rejection),
    Finish,
}

impl TurnState {
    /// The state after an event. `None` if the event cannot happen in this state.
    fn after(mut self, event: Event) -> Option<Self> {
        let lock = self.lock();
        match (&mut self, event) {
            (Self::Unlocked, Event::Lock(lock)) => self = Self::Locked { lock, effects: 0 },
            (Self::Locked { effects: 0, .. }, Event::NotLocked) => self = Self::Unlocked,
            (Self::Locked { effects, .. }, Event::Effect) => *effects += 1,
            (Self::Locked { effects, .. }, Event::NoEffect) => *effects = effects.checked_sub(1)?,
            // The requests of a guest run side by side, so their events can still arrive in a final
            // state.
            (Self::Rejected { .. } | Self::Finished, _)
            | (Self::Replaying { .. }, Event::Effect | Event::NoEffect) => {}
            (_, Event::Reject(cause)) => self = Self::Rejected { lock, cause },
            (_, Event::Finish) => self = Self::Finished,
            _ => return None,
        }
        Some(self)
    }

    /// The id of the lock, if the object may be locked.
    pub(crate) fn lock(self) -> Option<u64> {
        match self {
            Self::Unlocked | Self::Finished => None,
            Self::Locked { lock, .. } | Self::Replaying { lock, .. } => Some(lock),
            Self::Rejected { lock, .. } => lock,
        }
    }

    /// Whether something that the turn did outside its object may stand if it fails. Otherwise it
    /// can abort.
    pub(crate) fn has_effects(self) -> bool {
        self.lock().is_some() && !matches!(self, Self::Locked { effects: 0, .. })
    }

    pub(crate) fn is_replay(self) -> bool {
        matches!(self, Self::Replaying { .. })
    }

    /// What the failure of a run in this state says about further runs.
    pub(crate) fn replay_cause(self, failure: &Problem) -> ReplayCause {
        let is_last = matches!(self, Self::Replaying { is_last_attempt, .. } if is_last_attempt);
        match failure.kind() {
            Code::NondeterministicReplay => ReplayCause::Stuck,
            Code::WallLimit if is_last || (self.has_effects() && is_slow_request(failure)) => {
                ReplayCause::Stuck
            }
            Code::WallLimit => ReplayCause::Slow,
            _ => ReplayCause::Interrupted,
        }
    }
}

/// One run of a turn that uses others. The tasks of its HTTP requests share it.
pub(crate) struct DurableTurn {
    state: Mutex<TurnState>,
    /// Locked before `state`. See [`Self::apply_in_run`].
    is_running: Mutex<bool>,
    /// One change of the lock at a time.
    changes: tokio::sync::Mutex<PendingChanges>,
    /// What a replay needs besides the journal.
    pub(crate) record: LockRecord,
    pub(crate) journal: Arc<Journal>,
    /// What the run must pass before it reads from others.
    pub(crate) gate: OutputGate,
    pub(crate) turns: Arc<DurableTurns>,
    key: LockKey,
    location: ObjectLocation,
    /// An empty commit with the fences of the run's snapshot.
    fences: Commit,
    /// See [`TurnSnapshot::handover`].
    handover: Option<Handover>,
}

/// The changes of a lock that are not known to be committed. A guest that gives up a request
/// cancels their commit at any point.
#[derive(Default)]
struct PendingChanges {
    /// The oldest first. Their inputs have left the journal.
    unsent: VecDeque<LockChange>,
    /// The submitted change, until it has succeeded. A leader without a quorum can drop it, and
    /// then commit a later one.
    submitted: Option<Arc<InFlightCommit>>,
}

impl DurableTurn {
    pub(crate) fn new(
        turns: &Arc<DurableTurns>,
        snapshot: &TurnSnapshot,
        record: LockRecord,
        journal: Arc<Journal>,
        state: TurnState,
    ) -> Self {
        Self {
            state: Mutex::new(state),
            is_running: Mutex::new(true),
            changes: tokio::sync::Mutex::default(),
            fences: commit_of(snapshot, WriteSet::unchanged(), &record.invoke.invocation),
            record,
            journal,
            gate: OutputGate::of(snapshot),
            turns: turns.clone(),
            key: LockKey::at(&snapshot.location, &snapshot.class, &snapshot.object),
            location: snapshot.location.clone(),
            handover: snapshot.handover(),
        }
    }

    pub(crate) fn state(&self) -> TurnState {
        *self.state.lock()
    }

    /// That of the outermost turn that waits for this one.
    pub(crate) fn age(&self) -> TurnAge {
        self.record.invoke.age.unwrap_or_default()
    }

    fn apply(&self, event: Event) {
        let mut state = self.state.lock();
        let before = *state;
        let after = before.after(event);
        debug_assert!(after.is_some(), "{event:?} in {before:?}");
        *state = after.unwrap_or(before);
        if let (Some(lock), None) = (before.lock(), state.lock()) {
            self.mailbox().pipeline().calling_turn.clear_lock(lock);
        }
    }

    /// Applies an event that is only allowed while the run goes on. The task of an HTTP request can
    /// outlive the run by one poll, but the reply to the caller depends on whether there is a lock
    /// or an effect, so neither may begin afterwards.
    fn apply_in_run(&self, event: Event) -> Result<(), Problem> {
        let is_running = self.is_running.lock();
        if !*is_running || matches!(self.state(), TurnState::Rejected { .. }) {
            return Err(Problem::new(Code::Unavailable, "the run has ended"));
        }
        self.apply(event);
        Ok(())
    }

    /// Lets an effect leave: locks the object, stores all inputs that the guest got so far, and
    /// counts the effect. From then on the turn is finished whatever happens. `can_yield` says
    /// whether it could still abort while it waits for this effect.
    ///
    /// # Errors
    /// The run must end, and the effect must not leave.
    pub(crate) async fn begin_effect(
        &self,
        can_yield: bool,
        until: Instant,
    ) -> Result<(), Problem> {
        if let Some(handover) = &self.handover {
            // The executor drops the run, so that the guest does not take this for a failure.
            handover.interrupt();
            sleep_until(until).await;
            return Err(handover.refusal());
        }
        let mut changes = self.changes.lock().await;
        self.journal.before_effect(until).await?;

        let id = if let Some(id) = self.state().lock() {
            let inputs = self.journal.take_new();
            let change = inputs.map(|inputs| LockChange::AddInputs(NewInputs { id, inputs }));
            changes.unsent.extend(change);
            id
        } else {
            let id = new_lock_id();
            self.apply_in_run(Event::Lock(id))?;
            changes.unsent.push_back(self.lock_entry(id));
            id
        };

        // Before the entry is written: calls that must not wait for this turn free their own
        // objects meanwhile.
        self.mailbox()
            .pipeline()
            .calling_turn
            .set(id, self.age(), can_yield);

        let stored = if changes.unsent.is_empty() && changes.submitted.is_none() {
            // Only the leadership can have changed since the last entry.
            self.gate.clone().pass(until).await
        } else {
            let late = |_| Problem::new(Code::CallTimeout, "the object could not be held in time");
            let committed = timeout_at(until, self.commit_all(&mut changes, until)).await;
            committed.map_err(late).flatten()
        };

        // A guest may handle the error of an HTTP request and go on. But the inputs may not be
        // stored, so a replay would not repeat what it does.
        stored.inspect_err(|problem| self.journal.responses().fail_run(problem.clone()))?;
        debug_assert!(
            changes.unsent.is_empty() && changes.submitted.is_none(),
            "an effect leaves before the lock and the inputs of its turn are durable"
        );
        self.apply_in_run(Event::Effect)
    }

    /// Takes back an effect that certainly did not happen.
    pub(crate) fn revoke_effect(&self) {
        self.apply(Event::NoEffect);
    }

    /// Ends the run of the guest, and returns the state that it has reached. A replay that
    /// succeeded without using every recorded answer is not the same turn, so its `result` becomes
    /// `nondeterministic-replay`.
    pub(crate) fn end_run<T>(&self, result: &mut Result<T, Problem>) -> TurnState {
        *self.is_running.lock() = false;
        if result.is_ok() && !self.journal.is_repeated() {
            let detail =
                "an earlier run of this turn asked others something that this run did not ask";
            *result = Err(Problem::new(Code::NondeterministicReplay, detail));
        }
        self.state()
    }

    /// Records that the turn's commit has unlocked the object.
    pub(crate) fn finish(&self) {
        self.apply(Event::Finish);
    }

    /// Unlocks the object of a turn without effects, so that the turn can be retried.
    ///
    /// # Errors
    /// The object may still be locked. Then the recovery finishes the turn.
    pub(crate) async fn abort(&self) -> Result<(), Problem> {
        if let Some(id) = self.state().lock() {
            let unlocked = self.commit(LockChange::End(id), |_| {}).await;
            unlocked.map_err(|problem| problem.with_execution(Execution::Unknown))?;
            self.turns.metrics.aborted_locks.increment();
        }
        self.finish();
        Ok(())
    }

    /// The change that locks the object. It also lets operators find the effects of the turn.
    fn lock_entry(&self, id: u64) -> LockChange {
        let inputs = self.journal.take_first();
        let effects = self.journal.effects().clone();
        self.turns.effects.add((id, self.fences.term), effects);
        let source = self.record.source();
        let outcome = planned_outcome(&self.record.invoke, &self.location.limits);
        LockChange::Begin(BeginLock {
            id,
            message: source.delivery().map(|delivery| delivery.ready),
            turn: self.record.encode_to_vec().into(),
            inputs,
            outcome: outcome.filter(|_| !matches!(source, TurnSource::Message { .. })),
        })
    }

    async fn commit_all(
        &self,
        changes: &mut PendingChanges,
        until: Instant,
    ) -> Result<(), Problem> {
        if let Some(submitted) = &changes.submitted {
            if !submitted.succeeded().await {
                return Err(lost_inputs());
            }
            changes.submitted = None;
            // That may have been long ago.
            self.gate.clone().pass(until).await?;
        }

        while let Some(change) = changes.unsent.front().cloned() {
            let on_submit = |commit| {
                changes.unsent.pop_front();
                changes.submitted = Some(commit);
            };
            self.commit(change, on_submit).await?;
            changes.submitted = None;
        }
        Ok(())
    }

    /// Commits a change of the lock. Calls `on_submit` when dropping this future can no longer keep
    /// the change from the log.
    async fn commit(
        &self,
        change: LockChange,
        on_submit: impl FnOnce(Arc<InFlightCommit>),
    ) -> Result<(), Problem> {
        let locks = matches!(change, LockChange::Begin(_));
        let outdated = Rejection::Base {
            current: self.fences.base,
        };
        let reply = if locks && self.gate.is_aborted() {
            Ok(CommitReply::Rejected(outdated))
        } else {
            self.propose(change, on_submit).await
        };

        let (failure, rejection) = match reply {
            Ok(CommitReply::Committed(_)) => {
                if locks {
                    self.turns.metrics.locks.increment();
                }
                return Ok(());
            }
            Ok(CommitReply::Rejected(Rejection::TooManyLocks)) => {
                (too_many_locks(self.key.name.as_str()), None)
            }
            Ok(CommitReply::Rejected(rejection)) => (not_committed(), Some(rejection)),
            // The call took effect before: the next attempt finds its outcome.
            Ok(CommitReply::Duplicate(_)) => (not_committed(), Some(outdated)),
            Err(problem) => (problem, None),
        };

        if locks && failure.execution() != Execution::Unknown {
            self.apply(Event::NotLocked);
        }
        if let Some(rejection) = rejection {
            self.apply(Event::Reject(rejection));
        }
        Err(failure)
    }

    async fn propose(
        &self,
        change: LockChange,
        on_submit: impl FnOnce(Arc<InFlightCommit>),
    ) -> Result<CommitReply, Problem> {
        let mut commit = self.fences.clone();
        if let LockChange::Begin(_) = change {
            // A turn that another method waits for is always admitted, because that one can only
            // finish after it.
            let callers = &self.record.invoke.chain;
            if callers.iter().all(|caller| caller.object.is_none()) {
                self.turns.queue.admit(self.key.class, &self.key.name)?;
            }
            // If a timer has fired since the guest cancelled it, the turn must run again now, and
            // not after its effects.
            commit.cancels = self.journal.found_timers();
        }

        commit.lock_change = Some(change);
        let mut proposal = Proposal::new(self.location.partition.submit(commit).await?);
        on_submit(proposal.add_barrier(self.mailbox(), self.fences.term));
        proposal.reply(&self.turns.tasks).await
    }

    fn mailbox(&self) -> Arc<Mailbox> {
        self.turns.mailboxes.guard(self.key.class, &self.key.object)
    }
}

impl Drop for DurableTurn {
    fn drop(&mut self) {
        let state = self.state();
        let Some(lock) = state.lock() else { return };
        self.mailbox().pipeline().calling_turn.clear_lock(lock);
        // The recovery itself repeats a run that it began.
        if !state.is_replay() {
            let unfinished = self.turns.unfinished.finish(self.key.clone());
            unfinished.keep_effects(self.journal.effects().clone());
        }
    }
}

/// Creates the journal and the [`DurableTurn`] of a run at their first use. Most runs need neither.
pub(crate) struct LazyTurn {
    turns: Arc<DurableTurns>,
    class: LoadedClass,
    source: TurnSource,
    age: TurnAge,
    pub(crate) journal: OnceLock<Arc<Journal>>,
    pub(crate) turn: OnceLock<Arc<DurableTurn>>,
}

impl LazyTurn {
    pub(crate) fn new(
        turns: &Arc<DurableTurns>,
        class: &LoadedClass,
        request: &TurnRequest<'_>,
    ) -> Self {
        Self {
            turns: turns.clone(),
            class: class.clone(),
            source: request.source,
            age: request.age,
            journal: OnceLock::new(),
            turn: OnceLock::new(),
        }
    }

    /// Makes the run a replay of `turn`.
    pub(crate) fn replaying(mut self, turn: DurableTurn) -> Self {
        self.journal = turn.journal.clone().into();
        self.turn = Arc::new(turn).into();
        self
    }

    /// Forgets the inputs of a first run that had no effect.
    pub(crate) fn restart(&mut self) {
        self.journal.take();
        let turn = self.turn.take();
        debug_assert!(turn.is_none_or(|turn| turn.state().lock().is_none()));
    }

    /// The journal of the run's inputs.
    pub(crate) fn journal(&self) -> Arc<Journal> {
        let new = || Arc::new(Journal::new(random_seed()));
        self.journal.get_or_init(new).clone()
    }

    /// The durable turn of the run of `call`, which starts from `snapshot`.
    pub(crate) fn get(&self, snapshot: &TurnSnapshot, call: &CallContext) -> Arc<DurableTurn> {
        let new = || {
            let journal = self.journal();
            journal.start_ms(snapshot.start_ms);
            let class = &self.class.class;
            let object = &snapshot.object;
            let seed = journal.seed();
            let mut record = LockRecord::new(class, object, call, self.source, self.age, &seed);
            record.process = self.turns.process;
            let version = snapshot.location.catalog().version();
            record.invoke.is_for_client &= version.has(Feature::NestedAuthorization);
            DurableTurn::new(&self.turns, snapshot, record, journal, TurnState::Unlocked).into()
        };
        self.turn.get_or_init(new).clone()
    }
}

/// 244 random bits.
pub(crate) fn random_seed() -> [u8; 32] {
    let halves = [Uuid::new_v4(), Uuid::new_v4()];
    std::array::from_fn(|n| halves[n / 16].as_bytes()[n % 16])
}

/// The problem of an effect after a change of its lock has failed.
fn lost_inputs() -> Problem {
    Problem::new(Code::Unavailable, "the inputs of the turn were not stored")
}

#[cfg(test)]
#[path = "state_machine_tests.rs"]
mod tests;
