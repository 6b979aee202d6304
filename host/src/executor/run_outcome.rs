//! What follows from one run of a turn. This file only decides; [`super::turn_executor`] and the
//! recovery act on the decision.

use std::sync::Arc;

use oprc_odgm::{Rejection, StoredResult};
use oprc_types::catalog::CallTarget;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::wire::{Invoked, OutcomeKind, Written};
use oprc_wasm::{CallOutput, InstanceLease, is_refusal};

use crate::commit::write_set::{WriteSet, WriteSetBuilder};
use crate::components::class_registry::{LoadedClass, find_class};
use crate::durable::registry::ReplayCause;
use crate::durable::state_machine::{DurableTurn, TurnState};
use crate::grid::sessions::{RunSession, SessionKind, may_follow_from_reads};
use crate::guest::external_access::RunMode;
use crate::guest::method_access::MethodAccess;
use crate::guest::runner::reply;
use crate::guest::standing_effects::{allow_retry, is_from_other_team, with_effects};
use crate::problems::{checked, is_outcome, is_undecided, is_unfinished};
use crate::turn::object_location::check_class;
use crate::turn::replies;
use crate::turn::request::{MethodCall, TurnRequest};
use crate::turn::retry_policy::RetryPolicy;
use crate::turn::snapshot::TurnSnapshot;

/// How a run of a turn has ended. Nothing of it is committed yet.
pub(crate) enum RunOutcome {
    /// The run has a result or a failure for its caller.
    Completed(Box<CompletedRun>),
    /// The run started from a state that is out of date. The turn runs again from a new snapshot.
    Retry { cause: Rejection, has_effects: bool },
    /// The run must not wait for an object that it has called: see [`crate::mailbox::wait_die`].
    /// Nothing that it did has taken effect. The turn gives up its lock, if it has one, and is
    /// retried when that object is free.
    Yield(Problem, Option<Arc<DurableTurn>>),
    /// The object stays locked, and the recovery replays the turn.
    Unfinished(Problem, ReplayCause),
}

/// A run that only needs its commit.
pub(crate) struct CompletedRun {
    /// The object as the run found it.
    pub(crate) snapshot: Box<TurnSnapshot>,
    /// What the caller gets once the turn is committed, or its snapshot is known to be current.
    pub(super) reply: Result<StoredResult, Problem>,
    /// `None` if there is nothing to commit.
    pub(crate) write_set: Option<WriteSet>,
    pub(crate) mode: RunMode,
    /// The lease of the instance, to be released if the turn takes effect.
    pub(super) lease: Option<InstanceLease>,
    /// What the run has read of other objects.
    pub(super) session: Option<Arc<RunSession>>,
}

impl CompletedRun {
    /// Whether the turn has locked its object for its effects, and so cannot simply run again.
    pub(super) fn is_locked(&self) -> bool {
        self.mode.state().lock().is_some()
    }

    /// The session whose reads must still hold for the outcome of the run to count.
    pub(super) fn reads_to_validate(&self) -> Option<&RunSession> {
        let session = self.session.as_deref()?;
        let is_needed = match (session.kind, &self.write_set) {
            (SessionKind::Reader | SessionKind::Transaction, _) => {
                self.reply.as_ref().err().is_none_or(may_follow_from_reads)
            }
            (SessionKind::Turn, Some(write_set)) => {
                !self.is_locked() && session.has_searched(&self.snapshot, &write_set.change)
            }
            (SessionKind::Turn, None) => false,
        };
        is_needed.then_some(session)
    }

    /// Makes the run of a method a failed one, because the host refuses its changes.
    ///
    /// # Errors
    /// The class no longer exists.
    pub(super) fn refuse(
        &mut self,
        request: &TurnRequest<'_>,
        call: &MethodCall<'_>,
        mut problem: Problem,
    ) -> Result<(), Problem> {
        let snapshot = &self.snapshot;
        let catalog = snapshot.location.catalog();
        let class = find_class(&catalog, request.class)?;
        check_class(snapshot.location.class, class.id)?;
        let class = class.serving(CallTarget::Object(request.object));

        let state = self.mode.state();
        let turn = self.mode.turn().filter(|_| state.has_effects());
        let effects = turn.map(|turn| turn.journal.effects().read());
        if let Some(effects) = &effects {
            let is_for_other_team = is_from_other_team(call.invoke) || state.is_replay();
            problem = with_effects(problem, effects, is_for_other_team);
        }
        if effects.is_some() || problem.kind() == Code::UniqueViolation {
            problem.set_execution(Execution::Unspecified); // the method has run
        }
        let builder = WriteSetBuilder::new(class, snapshot, call.source);
        let write_set = self.write_set.insert(builder.of_failure(call, &problem));
        if let Some(lock) = state.lock() {
            let is_final = effects.is_some_and(|effects| !allow_retry(&effects));
            write_set.unlock(lock, is_final.then_some(&problem));
        }
        write_set.store_outcome(request, snapshot, Err(&problem));
        self.reply = Err(problem);
        self.lease = None;
        Ok(())
    }
}

impl RunOutcome {
    /// Whether something that the turn did outside its object may stand, or a replay will do so.
    /// Its caller must then not get a problem that says that the call has not run.
    pub(super) fn has_effects(&self) -> bool {
        match self {
            Self::Completed(run) => run
                .mode
                .turn()
                .is_some_and(|turn| turn.state().has_effects()),
            Self::Retry { has_effects, .. } => *has_effects,
            Self::Yield(..) => false,
            Self::Unfinished(..) => true,
        }
    }

    /// The outcome of a method whose guest has ended with `result`.
    pub(super) fn of_method(
        class: &LoadedClass,
        request: &TurnRequest<'_>,
        call: &MethodCall<'_>,
        run: MethodAccess,
        mut result: Result<CallOutput, Problem>,
    ) -> Self {
        let effects = run.external.effects();
        let session = run.external.opened_session();
        let mode = run.external.mode;
        let turn = mode.turn();
        let state = turn.map_or(TurnState::Unlocked, |turn| turn.end_run(&mut result));
        let has_effects = state.has_effects();
        if let TurnState::Rejected { cause, .. } = state {
            return Self::Retry { cause, has_effects };
        }

        // Does the failure of a guest leave its turn unfinished?
        let pauses = RetryPolicy::of_replays(&class.class.settings).pauses;
        if let Err(problem) = &mut result
            && pauses
            && has_effects
            && !state.is_replay()
        {
            problem.counts_as_attempt = false; // only a replay can pause, so a slow request does not end this turn
        }

        let cause = result
            .as_ref()
            .err()
            .map(|problem| state.replay_cause(problem));
        let is_stuck = cause == Some(ReplayCause::Stuck);
        if !is_stuck {
            result = checked(call.invoke, effects, result);
        }

        if let (Err(problem), Some(cause), Some(turn)) = (&result, cause, turn)
            && let Some(outcome) = Self::of_interruption(problem, cause, turn, state, pauses)
        {
            return outcome;
        }

        // What does it commit?
        let standing = || {
            turn.filter(|_| has_effects)
                .map(|turn| turn.journal.effects().read())
        };
        // A replay has no record of its caller, so it counts as a call of another team.
        let is_for_other_team = is_from_other_team(call.invoke) || state.is_replay();
        let explain = |problem| match standing() {
            Some(effects) => with_effects(problem, &effects, is_for_other_team),
            None => problem,
        };
        result = result.map_err(explain);

        let snapshot = run.snapshot;
        let builder = WriteSetBuilder::new(&class.class, &snapshot, call.source);
        let mut write_set = match builder.of_method(call, run.changes, &result) {
            Ok(write_set) => (!write_set.is_empty()).then_some(write_set),
            Err(problem) => {
                let problem = explain(problem);
                // The end of a lock must settle the message. Otherwise it runs again as a new turn,
                // and repeats its effects.
                let failed = state.lock().map(|_| builder.of_failure(call, &problem));
                result = Err(problem);
                failed
            }
        };

        let reply = result.map(|output| StoredResult::Invoked(reply(class, output)));
        let failure = reply.as_ref().err();
        if let Some(lock) = state.lock() {
            let write_set = write_set.get_or_insert_with(WriteSet::unchanged);
            match failure.and_then(|problem| Some((problem, standing()?))) {
                // The host has ended the turn, not its guest: it is stuck, its class was purged, or
                // one of its messages is refused. A callee's refusal of the client is an exception
                // of the guest.
                Some((problem, effects))
                    if is_stuck
                        || (matches!(problem.kind(), Code::Conflict | Code::Denied)
                            && !is_refusal(problem)) =>
                {
                    write_set.unlock(lock, failure);
                    write_set.add_dead_letter(&snapshot, call, problem, effects);
                }
                Some((_, effects)) if !allow_retry(&effects) => write_set.unlock(lock, failure),
                _ => write_set.unlock(lock, None),
            }
        }

        // Does it store its outcome? A retry must get the same answer, and must not make other
        // nested calls. But the next attempt of a task must get past an accident that left nothing.
        let runs_again = failure.is_some_and(|problem| is_accident_of_task(call, problem))
            && !is_stuck
            && standing().as_ref().is_none_or(allow_retry);
        let has_called = effects.any() || mode.scope().is_some_and(|scope| scope.has_branches());
        if let Some(key) = &request.key
            && (key.stores_every_outcome() || has_called)
            && failure.is_none_or(is_outcome)
            && !runs_again
        {
            write_set.get_or_insert_with(WriteSet::unchanged);
        }

        // The commit that consumes an asynchronous call stores its outcome, whatever that is.
        if let Some(write_set) = &mut write_set
            && (request.is_message() || !failure.is_some_and(is_undecided))
            && !runs_again
        {
            write_set.store_outcome(request, &snapshot, reply.as_ref());
        }
        debug_assert!(
            reply.is_ok() || write_set.as_ref().is_none_or(WriteSet::keeps_object),
            "a method that has failed commits fields or events"
        );

        Self::of_transaction(Box::new(CompletedRun {
            snapshot,
            reply,
            write_set,
            mode,
            lease: run.lease,
            session,
        }))
    }

    /// The outcome of a run that has ended before `authorize` agreed. It commits nothing, so such a
    /// caller can neither store an outcome nor fire a trigger. The problem can depend on the state,
    /// so it passes the output gate like any reply.
    pub(super) fn of_unadmitted(run: MethodAccess, problem: Problem) -> Self {
        Self::of_transaction(Box::new(CompletedRun {
            session: run.external.opened_session(),
            snapshot: run.snapshot,
            reply: Err(problem),
            write_set: None,
            mode: run.external.mode,
            lease: None,
        }))
    }

    /// The outcome of a call whose precondition has failed. It commits nothing, and passes the
    /// output gate like any reply.
    pub(super) fn of_refusal(snapshot: Box<TurnSnapshot>, problem: Problem) -> Self {
        Self::Completed(Box::new(CompletedRun {
            snapshot,
            reply: Err(problem),
            write_set: None,
            mode: RunMode::Plain,
            lease: None,
            session: None,
        }))
    }

    /// The outcome of a failed run of a durable turn, unless the failure ends that turn.
    fn of_interruption(
        problem: &Problem,
        cause: ReplayCause,
        turn: &Arc<DurableTurn>,
        state: TurnState,
        pauses: bool,
    ) -> Option<Self> {
        if problem.kind() == Code::Yield {
            let has_effects = state.has_effects();
            if !has_effects {
                return Some(Self::Yield(problem.clone(), Some(turn.clone())));
            }
            // A turn with effects cannot abort. Its next attempt waits for the replay.
            let cause = Rejection::Locked;
            return Some(Self::Retry { cause, has_effects });
        }

        let stays_locked = match cause {
            ReplayCause::Interrupted => is_unfinished(problem),
            ReplayCause::Slow => true,
            ReplayCause::Stuck => pauses,
        };
        (stays_locked && state.lock().is_some()).then(|| Self::Unfinished(problem.clone(), cause))
    }

    /// Rolls back what an atomic method has called, if its run cannot commit that. Other runs are
    /// complete.
    fn of_transaction(mut run: Box<CompletedRun>) -> Self {
        let Some(scope) = run.mode.scope() else {
            return Self::Completed(run);
        };

        let code = run.reply.as_ref().err().map(Problem::kind);
        if scope.must_roll_back() && matches!(code, None | Some(Code::Unavailable)) {
            scope.roll_back();
            return Self::Retry {
                cause: run.snapshot.outdated(),
                has_effects: false,
            };
        }

        if let Err(problem) = &mut run.reply {
            match problem.kind() {
                // These may come from what the run has read, so the commit must still check that
                // this is current.
                Code::FunctionError | Code::Trap | Code::Conflict => {}
                _ => scope.roll_back(),
            }
            if problem.kind() == Code::Yield {
                return Self::Yield(problem.clone(), None);
            }
            if !is_outcome(problem) {
                problem.set_execution(Execution::NotRun);
            }
        }
        Self::Completed(run)
    }

    /// The outcome of a message that was sent before its receiver was erased. The message is
    /// dropped without a run. A client or a sender that waits for the result gets a `conflict`.
    pub(super) fn of_erased(request: &TurnRequest<'_>, snapshot: Box<TurnSnapshot>) -> Self {
        let detail = "the object was erased after the call was sent, so the method did not run";
        let problem = Problem::new(Code::Conflict, detail);
        let mut write_set = WriteSet::dropping(request.source);
        if let Some(settle) = &mut write_set.messages.settle
            && request.source.has_reply()
        {
            // A step that merely fails would be sent again, and would then create the object.
            let is_step = request.source.delivery().is_some_and(|it| it.is_step);
            let mut reply = replies::failed(&problem);
            if is_step {
                reply.set_kind(OutcomeKind::Cancelled);
            }
            settle.outcome = Some(reply);
        }
        write_set.store_outcome(request, &snapshot, Err(&problem));
        Self::Completed(Box::new(CompletedRun {
            snapshot,
            reply: Ok(StoredResult::Invoked(Invoked::default())), // the delivery has not failed
            write_set: Some(write_set),
            mode: RunMode::Plain,
            lease: None,
            session: None,
        }))
    }

    /// The outcome of a turn without a guest: a write from outside, or the expiry of a field.
    pub(super) fn of_write(
        request: &TurnRequest<'_>,
        snapshot: Box<TurnSnapshot>,
        planned: Result<Option<WriteSet>, Problem>,
    ) -> Self {
        let mut sends = planned.iter().flatten().flat_map(|set| &set.messages.sends);
        let is_deferred = sends.any(|sent| sent.message.is_deletion());
        let erases = planned.iter().flatten().any(|set| set.erases);
        let written = Written {
            created: snapshot.head.is_none() && !is_deferred && !erases,
            is_deferred,
            ..Written::default()
        };
        let (reply, mut write_set) = match planned {
            Ok(write_set) => (Ok(StoredResult::Written(written)), write_set),
            Err(problem) => (Err(problem), None),
        };
        if let Some(write_set) = &mut write_set {
            write_set.store_outcome(request, &snapshot, reply.as_ref());
        }
        Self::Completed(Box::new(CompletedRun {
            snapshot,
            reply,
            write_set,
            mode: RunMode::Plain,
            lease: None,
            session: None,
        }))
    }
}

/// Whether a method that a task has called has failed in a way that time or a deployment can mend.
fn is_accident_of_task(call: &MethodCall<'_>, problem: &Problem) -> bool {
    // A turn in between needs the same answer in its replay.
    let callers = &call.invoke.chain;
    problem.kind() != Code::FunctionError
        && callers.first().is_some_and(|caller| caller.is_task)
        && callers.iter().all(|caller| caller.object.is_none())
}
