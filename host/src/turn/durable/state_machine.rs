//! The hold of one running turn: begins before its first effect, and stores its inputs before each further one.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use oprc_odgm::{
    BeginHold, Commit, CommitReply, HeldTurn, HoldChange, MessageEffects, NewInputs, Partition,
    PlannedOutcome, ReadyKey, Rejection,
};
use oprc_types::catalog::Class;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;
use oprc_types::wire::{Tag, TurnAge};
use oprc_wasm::CallContext;
use oprc_wasm::journal::Journal;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::lock_record::LockRecord;
use super::registry::{
    DurableTurns, HoldInTerm, LockKey, late, lost_inputs, new_lock_id, too_many_locks,
};
use crate::components::class_registry::LoadedClass;
use crate::turn::commit::{FollowedCommit, empty_commit};
use crate::turn::commit_pipeline::InFlightCommit;
use crate::turn::idempotency::planned_outcome;
use crate::turn::output_gate::OutputGate;
use crate::turn::request::TurnSource;
use crate::turn::run_outcome::took_too_long;
use crate::turn::snapshot::TurnSnapshot;

/// The changes of a hold that are not known to be committed. A guest that gives up a request cancels their commit at any point.
#[derive(Default)]
struct PendingChanges {
    /// The oldest first. Their inputs have left the journal.
    unsent: VecDeque<HoldChange>,
    /// The submitted change, until it has succeeded. A leader without a quorum can drop it, and then commit a later one.
    submitted: Option<Arc<InFlightCommit>>,
}

/// A turn that may hold its object.
pub(crate) struct DurableTurn {
    context: Arc<DurableTurns>,
    partition: Arc<Partition>,
    gate: OutputGate,
    term: u64,
    key: LockKey,
    revision: u64,
    base: Tag,
    age: TurnAge,
    invocation: String,
    message: Option<ReadyKey>,
    /// How the turn is run again.
    turn: Bytes,
    outcome: Option<PlannedOutcome>,
    journal: Arc<Journal>,
    /// See [`LockRecord::key_salt`].
    pub(in crate::turn) key_salt: Bytes,
    /// An earlier run of the turn has begun the hold.
    is_resumed: bool,
    /// Another method waits for the turn.
    is_nested: bool,
    /// The retry policy allows no further replay if this one exceeds `wall_ms`.
    pub(super) is_last_attempt: bool,
    /// The id of the hold; 0 if there is none.
    id: AtomicU64,
    /// Effects that may stand if the run fails.
    effects: AtomicU64,
    /// The turn has ended, or the hold never began.
    has_ended: AtomicBool,
    pub(in crate::turn) fence: EffectFence,
    /// Why the object could not be held. Then no effect has left, and the turn must run again.
    rejection: Mutex<Option<Rejection>>,
    /// One change of the hold at a time.
    changes: tokio::sync::Mutex<PendingChanges>,
}

impl DurableTurn {
    /// The hold of a turn that starts from `snapshot`. Nothing is held yet.
    pub(in crate::turn) fn new(
        context: &Arc<DurableTurns>,
        snapshot: &TurnSnapshot,
        class: &Class,
        call: &CallContext,
        source: TurnSource,
        age: TurnAge,
        journal: Arc<Journal>,
    ) -> Self {
        let seed = journal.seed();
        let held_call = LockRecord::new(class, &snapshot.object, call, source, age, &seed);
        let message = source.delivery().map(|delivery| delivery.ready);
        let turn = held_call.encode_to_vec().into();
        let mut new = Self::with(
            context,
            snapshot,
            age,
            call.invocation.clone(),
            message,
            turn,
            journal,
        );
        new.is_nested = call.chain.iter().any(|caller| caller.object.is_some());
        new.key_salt = held_call.key_salt();
        if !matches!(source, TurnSource::Message { .. }) {
            new.outcome = planned_outcome(&held_call.invoke, &snapshot.location.limits);
        }
        new
    }

    /// The hold that an earlier run of the turn has begun.
    pub(in crate::turn) fn resume(
        context: &Arc<DurableTurns>,
        snapshot: &TurnSnapshot,
        held: HeldTurn,
        call: &LockRecord,
        journal: Arc<Journal>,
        is_last_attempt: bool,
    ) -> Self {
        let HeldTurn {
            id,
            invocation,
            message,
            turn,
            ..
        } = held;
        let age = call.invoke.age.unwrap_or_default();
        let mut new = Self::with(context, snapshot, age, invocation, message, turn, journal);
        new.key_salt = call.key_salt();
        new.id = AtomicU64::new(id);
        new.is_resumed = true;
        new.is_last_attempt = is_last_attempt;
        new
    }

    fn with(
        context: &Arc<DurableTurns>,
        snapshot: &TurnSnapshot,
        age: TurnAge,
        invocation: String,
        message: Option<ReadyKey>,
        turn: Bytes,
        journal: Arc<Journal>,
    ) -> Self {
        let location = &snapshot.location;
        Self {
            context: context.clone(),
            partition: location.partition.clone(),
            gate: OutputGate::of(snapshot),
            term: snapshot.term,
            key: LockKey {
                group: location.partition.group(),
                class: location.class,
                name: snapshot.class.clone(),
                object: snapshot.object.clone(),
            },
            revision: location.revision,
            base: snapshot.base(),
            age,
            invocation,
            message,
            turn,
            outcome: None,
            journal,
            key_salt: Bytes::new(),
            is_resumed: false,
            is_nested: false,
            is_last_attempt: false,
            id: AtomicU64::new(0),
            effects: AtomicU64::new(0),
            has_ended: AtomicBool::new(false),
            fence: EffectFence::default(),
            rejection: Mutex::new(None),
            changes: tokio::sync::Mutex::default(),
        }
    }

    /// The id of the hold. `None` if the turn does not hold its object.
    pub(in crate::turn) fn id(&self) -> Option<u64> {
        Some(self.id.load(Ordering::Acquire)).filter(|id| *id != 0)
    }

    pub(in crate::turn) fn age(&self) -> TurnAge {
        self.age
    }

    pub(in crate::turn) fn journal(&self) -> &Arc<Journal> {
        &self.journal
    }

    /// Whether an earlier run of the turn has begun the hold.
    pub(in crate::turn) fn is_resumed(&self) -> bool {
        self.is_resumed
    }

    /// Makes the ids of the turn's calls different from those of any other turn.
    pub(in crate::turn) fn call_seed(&self) -> [u8; 32] {
        self.journal.seed()
    }

    /// Whether the turn can run again from its beginning, because nothing that it did has taken effect.
    pub(in crate::turn) fn can_yield(&self) -> bool {
        !self.is_resumed && self.effects.load(Ordering::Acquire) == 0
    }

    /// Whether something that the turn did outside its object may stand if it fails.
    pub(in crate::turn) fn has_effects(&self) -> bool {
        self.is_resumed || self.effects.load(Ordering::Acquire) > 0
    }

    /// Counts an effect. To be called before it leaves.
    pub(in crate::turn) fn add_effect(&self) {
        self.effects.fetch_add(1, Ordering::AcqRel);
    }

    /// Takes back an effect that certainly did not happen.
    pub(in crate::turn) fn remove_effect(&self) {
        self.effects.fetch_sub(1, Ordering::AcqRel);
    }

    /// Why the object could not be held, if so.
    pub(in crate::turn) fn rejection(&self) -> Option<Rejection> {
        *self.rejection.lock()
    }

    /// The turn has ended: its commit has ended the hold, or nothing is held.
    pub(in crate::turn) fn end(&self) {
        self.has_ended.store(true, Ordering::Release);
    }

    /// Waits until the state that the turn started from is durable, before the turn reads from others.
    ///
    /// # Errors
    /// Those of [`OutputGate::pass`].
    pub(in crate::turn) async fn before_read(&self, until: Instant) -> Result<(), Problem> {
        self.gate.clone().pass(until).await
    }

    /// Makes sure that the turn will be finished whatever happens: the object is held, and all inputs that the turn was
    /// given are stored. To be called before an effect leaves. `can_yield` says whether the turn can still begin anew if
    /// it has to wait for another one.
    ///
    /// # Errors
    /// The run must end; [`Self::rejection`] may say why. The effect must not leave.
    pub(in crate::turn) async fn before_effect(
        &self,
        can_yield: bool,
        until: Instant,
    ) -> Result<(), Problem> {
        let mut changes = self.changes.lock().await;
        self.journal.before_effect(until).await?;
        let change = if let Some(id) = self.id() {
            let inputs = self.journal.take_new();
            inputs.map(|inputs| HoldChange::AddInputs(NewInputs { id, inputs }))
        } else {
            let begin = || self.begin(self.journal.take_first());
            Some(HoldChange::Begin(self.fence.pass(begin)?))
        };
        changes.unsent.extend(change);
        // Before the entry is written: calls that must not wait for this turn free their own objects meanwhile.
        self.calling(can_yield);
        let stored = if changes.unsent.is_empty() && changes.submitted.is_none() {
            // Only the leadership can have changed since the last entry.
            self.gate.clone().pass(until).await
        } else {
            let committed = timeout_at(until, self.commit_all(&mut changes, until)).await;
            committed.unwrap_or_else(|_| Err(late()))
        };
        // A guest may handle the error of an HTTP request and go on. But the inputs may not be stored, so a later run would not
        // repeat what it does.
        stored.inspect_err(|problem| self.journal.responses().fail_run(problem.clone()))
    }

    /// Whether a call of `object` would only be given back, as far as this host knows. Then a turn that can begin anew need not
    /// hold its own object before.
    pub(in crate::turn) fn must_yield_to(&self, class: u64, object: &ObjectId) -> bool {
        self.context.mailboxes.must_yield(class, object, self.age)
    }

    /// Gives up the hold of a turn that begins anew. Nothing that it did has taken effect.
    ///
    /// # Errors
    /// The object may still be held. Then the turn is finished from its inputs.
    pub(in crate::turn) async fn give_up(&self) -> Result<(), Problem> {
        if let Some(id) = self.id() {
            self.commit(HoldChange::End(id), |_| {}).await?;
            self.context.metrics.holds_given_up.increment();
        }
        self.end();
        Ok(())
    }

    fn begin(&self, inputs: Bytes) -> BeginHold {
        let id = new_lock_id();
        // Before the commit is proposed: if the run is lost then, the object may be held.
        self.id.store(id, Ordering::Release);
        self.context.effects.add(
            HoldInTerm {
                hold: id,
                term: self.term,
            },
            self.journal.effects().clone(),
        );
        BeginHold {
            id,
            message: self.message,
            turn: self.turn.clone(),
            inputs,
            outcome: self.outcome,
        }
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

    /// Calls `on_submit` when cancelling can no longer keep the change from the log.
    async fn commit(
        &self,
        change: HoldChange,
        on_submit: impl FnOnce(Arc<InFlightCommit>),
    ) -> Result<(), Problem> {
        let begins = matches!(change, HoldChange::Begin(_));
        if begins && self.gate.is_aborted() {
            self.forget();
            return Err(self.reject(Rejection::Base { current: self.base }));
        }
        // A nested turn is always admitted, because its callers can only finish after it.
        if begins && !self.is_nested {
            self.context
                .queue
                .admit(self.key.class, &self.key.name)
                .inspect_err(|_| self.forget())?;
        }
        // If a timer has fired since the guest cancelled it, the turn must run again now, and not after its effects.
        let cancels = if begins {
            self.journal.found_timers()
        } else {
            Vec::new()
        };
        let unchanged = empty_commit(
            self.key.class,
            self.key.object.clone(),
            self.invocation.clone(),
        );
        let commit = Commit {
            term: self.term,
            revision: self.revision,
            base: self.base,
            messages: MessageEffects {
                cancels,
                ..MessageEffects::default()
            },
            hold: Some(change),
            ..unchanged
        };
        let reply = match self.partition.submit(commit).await {
            Ok(pending) => {
                // no await in between: the run may be dropped at any of them
                let commit = self.context.add_to_pipeline(&self.key, self.term);
                on_submit(Arc::clone(&commit.commit));
                FollowedCommit::new(&self.context.tasks, commit, None, pending)
                    .reply()
                    .await
            }
            Err(problem) => Err(problem),
        };
        let failure = match reply {
            Ok(CommitReply::Committed(_)) => {
                if begins {
                    self.context.metrics.holds.increment();
                }
                return Ok(());
            }
            Ok(CommitReply::Rejected(Rejection::TooManyHolds)) => {
                too_many_locks(self.key.name.as_str())
            }
            // The call took effect before: the next attempt finds its outcome.
            Ok(CommitReply::Duplicate(_)) => self.reject(Rejection::Base { current: self.base }),
            Ok(CommitReply::Rejected(rejection)) => self.reject(rejection),
            Err(problem) => problem,
        };
        if begins && failure.execution() != Execution::Unknown {
            self.forget();
        }
        Err(failure)
    }

    /// The hold has not begun, and never will.
    fn forget(&self) {
        self.stop_calling(self.id.swap(0, Ordering::AcqRel));
    }

    fn reject(&self, rejection: Rejection) -> Problem {
        *self.rejection.lock() = Some(rejection);
        Problem::new(
            Code::Unavailable,
            "the state that the turn started from was not committed",
        )
        .with_execution(Execution::NotRun)
    }

    /// Calls that wait for the object's mailbox may have to yield to this turn from now on.
    fn calling(&self, can_yield: bool) {
        let guard = self.context.mailbox(&self.key);
        guard
            .pipeline()
            .calling_turn
            .set(self.id().unwrap_or_default(), self.age, can_yield);
    }

    fn stop_calling(&self, id: u64) {
        let guard = self.context.mailbox(&self.key);
        guard.pipeline().calling_turn.clear_hold(id);
    }
}

impl Drop for DurableTurn {
    /// A run that is lost leaves a held object: the turn must be finished.
    fn drop(&mut self) {
        let Some(id) = self.id() else { return };
        self.stop_calling(id);
        // The recovery itself repeats a run that it began.
        if !self.has_ended.load(Ordering::Acquire) && !self.is_resumed {
            self.context
                .unfinished
                .finish(self.key.clone())
                .keep_effects(self.journal.effects().clone());
        }
    }
}

/// What a run needs to be finished by another one.
pub(crate) struct TurnDurability {
    origin: TurnOrigin,
    journal: OnceLock<Arc<Journal>>,
    hold: OnceLock<Arc<DurableTurn>>,
}

/// Where a turn comes from.
pub(crate) struct TurnOrigin {
    pub(crate) context: Arc<DurableTurns>,
    pub(crate) class: LoadedClass,
    pub(crate) source: TurnSource,
    /// See [`crate::turn::request::TurnRequest::age`].
    pub(crate) age: TurnAge,
}

impl TurnDurability {
    /// The first run of a turn.
    pub(crate) fn new(origin: TurnOrigin) -> Self {
        Self {
            origin,
            journal: OnceLock::new(),
            hold: OnceLock::new(),
        }
    }

    /// A run that finishes the turn of `hold`.
    pub(crate) fn resume(origin: TurnOrigin, hold: DurableTurn) -> Self {
        let journal = OnceLock::from(hold.journal().clone());
        Self {
            origin,
            journal,
            hold: OnceLock::from(Arc::new(hold)),
        }
    }

    /// Whether the run finishes a held turn.
    pub(crate) fn is_resumed(&self) -> bool {
        self.hold.get().is_some_and(|hold| hold.is_resumed())
    }

    /// Whether the run holds its object, or has had effects.
    pub(crate) fn is_held(&self) -> bool {
        let hold = self.hold.get();
        hold.is_some_and(|hold| hold.id().is_some() || hold.has_effects())
    }

    /// Forgets the inputs of a first run that had no effect.
    pub(crate) fn restart(&mut self) {
        debug_assert!(self.hold.get().is_none_or(|hold| hold.id().is_none()));
        self.journal.take();
        self.hold.take();
    }

    /// The journal of the run's inputs.
    pub(crate) fn journal(&self) -> Arc<Journal> {
        self.journal
            .get_or_init(|| Arc::new(Journal::new(random_seed())))
            .clone()
    }

    /// The size of the journal in memory.
    pub(crate) fn journal_bytes(&self) -> usize {
        self.journal.get().map_or(0, |journal| journal.bytes())
    }

    /// The hold of the run of `call`, which starts from `snapshot`.
    pub(crate) fn hold(&self, snapshot: &TurnSnapshot, call: &CallContext) -> Arc<DurableTurn> {
        let begin = || {
            let TurnOrigin {
                context,
                class,
                source,
                age,
            } = &self.origin;
            Arc::new(DurableTurn::new(
                context,
                snapshot,
                &class.class,
                call,
                *source,
                *age,
                self.journal(),
            ))
        };
        self.hold.get_or_init(begin).clone()
    }

    /// Ends the run.
    pub(crate) fn into_hold(self) -> Option<Arc<DurableTurn>> {
        self.hold.into_inner().inspect(|hold| hold.fence.close())
    }
}

/// 244 random bits.
fn random_seed() -> [u8; 32] {
    let halves = [Uuid::new_v4(), Uuid::new_v4()];
    std::array::from_fn(|n| halves[n / 16].as_bytes()[n % 16])
}

impl DurableTurn {
    /// Checks that a run which succeeded got every answer that an earlier run got. Otherwise it is not the same turn.
    ///
    /// # Errors
    /// `nondeterministic-rerun`, and the failure of the run itself.
    pub(in crate::turn) fn check_repeated<T>(
        &self,
        result: Result<T, Problem>,
    ) -> Result<T, Problem> {
        let value = result?;
        if self.journal().is_repeated() {
            return Ok(value);
        }
        let detail = "an earlier run of this turn asked others something that this run did not ask";
        Err(Problem::new(Code::NondeterministicRerun, detail))
    }

    /// Whether a run that ended with this result is the last one of the turn: it took too long in its last attempt.
    pub(in crate::turn) fn is_last_run<T>(&self, result: &Result<T, Problem>) -> bool {
        result.as_ref().is_err_and(took_too_long) && self.is_last_attempt
    }

    /// Whether a run that ended with this result shows that each further run would end alike.
    pub(in crate::turn) fn is_stuck<T>(&self, result: &Result<T, Problem>) -> bool {
        let is_other_turn = result
            .as_ref()
            .is_err_and(|problem| problem.kind() == Code::NondeterministicRerun);
        self.id().is_some() && (is_other_turn || self.is_last_run(result))
    }

    /// Whether the host has ended the turn with this result: it is stuck, its class was purged, or one of its messages is refused.
    pub(in crate::turn) fn is_given_up<T>(&self, result: &Result<T, Problem>) -> bool {
        self.is_stuck(result)
            || result
                .as_ref()
                .is_err_and(|problem| matches!(problem.kind(), Code::Conflict | Code::Denied))
    }
}

/// Closed at the end of a run.
#[derive(Debug, Default)]
pub(in crate::turn) struct EffectFence(Mutex<bool>);

impl EffectFence {
    pub(super) fn close(&self) {
        *self.0.lock() = true;
    }

    /// Runs `begin` completely before the end.
    ///
    /// # Errors
    /// `unavailable` after the end. No guest sees it.
    pub(in crate::turn) fn pass<T>(&self, begin: impl FnOnce() -> T) -> Result<T, Problem> {
        let has_ended = self.0.lock();
        if *has_ended {
            return Err(Problem::new(Code::Unavailable, "the run has ended"));
        }
        Ok(begin())
    }
}

#[cfg(test)]
#[path = "state_machine_tests.rs"]
mod tests;
