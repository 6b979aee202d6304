//! One turn of a workflow: answers its guest from the journal, and checks that it does the same as
//! before.
//!
//! A turn sends only with its commit. So if a check fails, nothing has left the workflow.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::mem::take;

use bytes::Bytes;
use oprc_odgm::{
    JournalEntry, JournalEvent, Progress, RunStart, StepStart, WorkflowEnd, shortened_problem,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::limits::{MIB_U64, WORKFLOW_BYTES_MAX, WORKFLOW_STEPS_MAX};
use oprc_types::wire::{Outcome, OutcomeKind, StepKind};
use oprc_wasm::journal::{WorkflowEnvironment, hash_parts};
use oprc_wasm::{CallOutput, GuestMessage, NOTHING_WRITTEN, Wait, WorkflowSteps, is_refusal};
use sha2::Digest as _;

use super::journal::{AttemptState, Journal};
use super::scheduler::{Scheduler, Setbacks, TurnContext, with_outcome};
use super::step_start::{start_of, start_of_wait};
use crate::invocations::cancelled;

/// After this number of new waits, a turn ends even if further steps could. So a backlog of signals
/// or replies does not exceed its limits.
const TURN_WAITS_MAX: usize = 100;
/// The same for the size of its new entries.
const TURN_BYTES_MAX: u64 = MIB_U64;
/// Ends the detail of a failure once, however many parents pass it on.
const UNHANDLED_TIMEOUT: &str = "; the workflow has not handled this timeout";

/// One turn of a workflow. Steps are referred to by their index in the journal.
pub(crate) struct Replay {
    scheduler: Scheduler,
    environment: WorkflowEnvironment,
    /// The recorded steps that the guest has not come to in this turn.
    unreached: BTreeSet<usize>,
    /// The steps whose ends it has got.
    passed: HashSet<usize>,
    /// The recorded steps that it has renamed, by their new names.
    renamed: HashMap<String, usize>,
    /// The new names of those steps.
    names: HashMap<usize, String>,
    /// The first use of its object outside a step.
    loose_access: Option<String>,
    /// It has changed its object outside a step.
    has_loose_change: bool,
    /// The waits that the journal had no end for.
    new_waits: usize,
    /// The size of the arguments that are kept for attempts.
    argument_bytes: usize,
    /// What the guest has got, or has reported.
    setbacks: Setbacks,
    /// The guest has got the answer of a call or task.
    has_finished_work: bool,
    /// The sleeps and signals that it has begun since its last failure, outside compensations.
    later_waits: HashSet<usize>,
    phase: Phase,
}

#[derive(Clone)]
enum Phase {
    BetweenSteps,
    InStep(usize),
    Suspended,
    /// The next turn is due at once.
    Yielded,
    /// The method begins as new, with this payload.
    Continued(Bytes),
    /// The workflow ends with this failure.
    Failed(OutcomeKind, Box<Problem>),
}

/// What a turn of a workflow commits besides its changes.
pub(crate) struct TurnEnd {
    pub(crate) progress: Progress,
    pub(crate) messages: Vec<GuestMessage>,
    /// Set if the workflow has ended.
    pub(crate) result: Option<Result<CallOutput, Problem>>,
}

impl Replay {
    pub(crate) fn new(context: TurnContext, entries: Vec<(u64, JournalEntry)>) -> Self {
        let mut scheduler = Scheduler::new(context, Journal::new(entries));
        let now_ms = scheduler.context.now_ms;
        let has_run = scheduler.journal.start.is_some();
        let (start, started_ms) = scheduler.journal.start.clone().unwrap_or_else(|| {
            let start = RunStart {
                seed: seed(&scheduler.context, "first run"),
                ..RunStart::default()
            };
            scheduler.record(None, "", JournalEvent::Started(start.clone()));
            (start, now_ms)
        });

        let Scheduler {
            journal, context, ..
        } = &scheduler;
        let environment =
            WorkflowEnvironment::new(start.seed, started_ms, &seed(context, "steps"), now_ms);
        environment.set_replaying(!journal.steps.is_empty());

        // Before its first run there is nothing to undo, unless it is a part of its parent's work.
        let is_unbegun = !has_run && !context.is_child;
        let is_over = journal.is_terminated || (journal.cancellation.is_some() && is_unbegun);
        Self {
            unreached: (0..journal.steps.len()).filter(|_| !is_over).collect(),
            scheduler,
            environment,
            passed: HashSet::new(),
            names: HashMap::new(),
            renamed: HashMap::new(),
            loose_access: None,
            has_loose_change: false,
            new_waits: 0,
            argument_bytes: 0,
            setbacks: Setbacks::default(),
            has_finished_work: false,
            later_waits: HashSet::new(),
            phase: if is_over {
                Phase::Failed(OutcomeKind::Cancelled, cancelled().into())
            } else {
                Phase::BetweenSteps
            },
        }
    }

    /// The number of steps that have begun.
    pub(crate) fn steps(&self) -> usize {
        self.scheduler.journal.steps.len()
    }

    /// The calls and tasks that have failed for good in this turn: their names, and the reasons.
    pub(crate) fn failed_steps(&self) -> Vec<(String, String)> {
        super::timeline::failed_steps(&self.scheduler.journal, self.scheduler.read_until)
    }

    /// Identifies the method, and the path that the workflow has taken through it.
    pub(crate) fn path(&self) -> u64 {
        let Scheduler {
            journal, context, ..
        } = &self.scheduler;
        journal.path(context.own.method.as_str())
    }

    /// The position of the first entry that this turn adds to the journal.
    pub(crate) fn first_added(&self) -> u64 {
        self.scheduler.read_until
    }

    /// The next turn, for the guest that waits at the end of this one. `stored` has the entries of
    /// the partition from [`Self::first_added`] on. `None` if that turn needs a replay.
    pub(crate) fn into_next_turn(
        self,
        context: TurnContext,
        stored: Vec<(u64, JournalEntry)>,
    ) -> Option<Self> {
        self.environment
            .begin_turn(&seed(&context, "steps"), context.now_ms);
        let scheduler = self.scheduler.into_next_turn(context, stored)?;
        let callees = scheduler.open.values().flat_map(|open| &open.callee);
        Some(Self {
            argument_bytes: callees.map(|callee| callee.payload.len()).sum(),
            scheduler,
            new_waits: 0,
            phase: Phase::BetweenSteps,
            ..self
        })
    }

    /// Whether the workflow ends without a run of its guest.
    pub(crate) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Failed(..))
    }

    /// Whether the turn has ended at [`TurnContext::replay_stop_ms`], before its replay.
    pub(crate) fn is_cut(&self) -> bool {
        matches!(self.phase, Phase::Yielded) && self.scheduler.is_replay_cut()
    }

    /// The payload of the method, if the workflow has continued as new.
    pub(crate) fn payload(&self) -> Option<Bytes> {
        let (start, _) = self.scheduler.journal.start.as_ref()?;
        start.payload.clone()
    }

    /// The memory that the guest has made the turn use, with its journal.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.argument_bytes + self.scheduler.journal.counted_bytes as usize
    }

    /// Notes that the guest writes, emits or sends. Outside a step that is allowed only if no wait
    /// follows.
    pub(crate) fn note_change(&mut self, describe: &dyn Fn() -> String) {
        self.note_access(describe);
        self.has_loose_change |= matches!(self.phase, Phase::BetweenSteps);
    }

    /// Ends the turn after its guest has ended with `result`.
    ///
    /// # Errors
    /// The turn has failed, and must commit nothing.
    pub(crate) fn finish(
        &mut self,
        result: Result<CallOutput, Problem>,
    ) -> Result<TurnEnd, Problem> {
        let (kind, result) = match (self.phase.clone(), result) {
            (_, Err(problem)) if problem.kind() != Code::FunctionError => return Err(problem),
            (Phase::Suspended | Phase::Yielded, _) => return self.suspend(),
            (Phase::Failed(kind, problem), _) => (kind, Err(*problem)),
            (_, Err(problem)) => (OutcomeKind::Failed, Err(problem)),
            (_, Ok(output)) => (OutcomeKind::Returned, Ok(output)),
        };

        self.check_path()?;
        if result.is_ok() {
            self.check_all_awaited()?;
        }
        if !self.finish_undoing()? {
            return self.suspend();
        }
        for at in 0..self.scheduler.journal.steps.len() {
            self.scheduler.abandon(at);
        }
        if let Phase::Continued(payload) = self.phase.clone() {
            return Ok(self.begin_as_new(payload));
        }

        // No turn replays the journal any more, so only the size of this commit matters.
        if self.scheduler.new_bytes > WORKFLOW_BYTES_MAX {
            return Err(too_large());
        }
        let problem = result.as_ref().err().map(shortened_problem);
        let journal = &self.scheduler.journal;
        let end = WorkflowEnd {
            outcome: Outcome {
                problem: problem.map(Box::new),
                ..Outcome::of(kind)
            },
            signals: journal
                .signals
                .iter()
                .copied()
                .chain(journal.cancellation)
                .collect(),
            retention_ms: self.scheduler.context.retention_ms,
            awaited_signals: journal.awaited_signals(),
            has_got_cancellation: kind == OutcomeKind::Cancelled || journal.has_got_cancellation,
        };
        Ok(TurnEnd {
            progress: Progress {
                end: Some(end),
                ..self.scheduler.progress()
            },
            messages: take(&mut self.scheduler.messages),
            result: Some(result),
        })
    }

    fn suspend(&mut self) -> Result<TurnEnd, Problem> {
        let mut progress = self.scheduler.suspend();
        if self.scheduler.journal.counted_bytes > WORKFLOW_BYTES_MAX {
            return Err(too_large());
        }
        if matches!(self.phase, Phase::Yielded) {
            progress.due_ms = Some(self.scheduler.context.now_ms);
        }
        Ok(TurnEnd {
            progress,
            messages: take(&mut self.scheduler.messages),
            result: None,
        })
    }

    /// Keeps only the inputs that no step has taken.
    fn begin_as_new(&mut self, payload: Bytes) -> TurnEnd {
        let mut progress = self.scheduler.progress();
        let Scheduler {
            context,
            journal,
            messages,
            ..
        } = &mut self.scheduler;

        let read = journal.entries.range(..progress.read_until);
        progress.obsolete = read
            .map(|(position, _)| *position)
            .filter(|at| !journal.signals.contains(at) && journal.cancellation != Some(*at))
            .collect();

        let start = RunStart {
            seed: seed(context, "next run"),
            payload: Some(payload),
            earlier_steps: journal.number_of(journal.steps.len()) - 1,
        };
        progress.entries = vec![JournalEntry {
            at_ms: context.now_ms,
            event: Some(JournalEvent::Started(start)),
            ..JournalEntry::default()
        }];
        progress.due_ms = Some(context.now_ms);
        TurnEnd {
            progress,
            messages: take(messages),
            result: None,
        }
    }

    /// Returns whether no call or task is left that may undo something. Otherwise a later turn
    /// replays the guest to the same end.
    fn finish_undoing(&mut self) -> Result<bool, Problem> {
        self.scheduler.await_only_undoing();
        let Some(waiting) = self.scheduler.awaited().next() else {
            return Ok(true);
        };
        if self.has_loose_change {
            self.check_no_loose_access(waiting)?;
        }
        Ok(false)
    }

    /// Checks that the guest has come to all recorded steps.
    fn check_path(&self) -> Result<(), Problem> {
        let Some(missed) = self.unreached.first() else {
            return Ok(());
        };
        let name = self.name_of(*missed);
        let detail = format!("the workflow has not come to its step `{name}` again");
        let hint = "deploy code that reaches the step, or that declares the change with flow.patched, \
                    flow.renamed or flow.removed; then retry the workflow";
        Err(Problem::new(Code::NondeterministicReplay, detail).hint(hint))
    }

    fn check_all_awaited(&self) -> Result<(), Problem> {
        let ended = self.scheduler.undelivered.iter().map(|(_, at)| *at);
        let Some(at) = ended.chain(self.scheduler.awaited()).next() else {
            return Ok(());
        };
        let name = self.name_of(at);
        Err(invalid(format!(
            "the workflow has ended without waiting for its step `{name}`"
        ))
        .hint("wait for each step, or abandon it; for the first of several, use flow.race"))
    }

    fn check_no_loose_access(&self, waiting: usize) -> Result<(), Problem> {
        let Some(access) = &self.loose_access else {
            return Ok(());
        };
        let name = self.name_of(waiting);
        let detail =
            format!("the workflow used {access} outside a step, and then waited for `{name}`");
        let hint = "the code before a wait runs again after it, on a changed object: \
                    move this into flow.step, and return from it what the workflow needs";
        Err(invalid(detail).hint(hint))
    }

    fn check_between_steps(&self) -> Result<(), Problem> {
        let Phase::InStep(at) = self.phase else {
            return Ok(());
        };
        let name = self.name_of(at);
        Err(invalid(format!("the step `{name}` uses another step")).hint("steps cannot be nested"))
    }

    fn name_of(&self, at: usize) -> &str {
        self.names
            .get(&at)
            .unwrap_or(&self.scheduler.journal.steps[at].name)
    }

    fn find(&self, name: &FieldKey) -> Option<usize> {
        let renamed = self.renamed.get(name.as_str()).copied();
        renamed.or_else(|| self.scheduler.journal.find(name.as_str()))
    }

    fn reached_step(&self, name: &FieldKey) -> Result<usize, Problem> {
        self.check_between_steps()?;
        let reached = self.find(name).filter(|at| !self.unreached.contains(at));
        reached.ok_or_else(|| invalid(format!("the workflow has not begun a step `{name}`")))
    }

    /// Finds or begins a step.
    fn reach(&mut self, name: &FieldKey, start: StepStart) -> Result<usize, Problem> {
        self.check_between_steps()?;
        let Some(at) = self.find(name) else {
            let at = self.scheduler.journal.steps.len();
            if at == WORKFLOW_STEPS_MAX {
                return Err(too_long(&format!("{WORKFLOW_STEPS_MAX} steps")));
            }
            self.scheduler
                .record(Some(at), name.as_str(), JournalEvent::Begun(start));
            return Ok(at);
        };

        self.mark_reached(at, name)?;
        self.compare(at, start)?;
        Ok(at)
    }

    fn mark_reached(&mut self, at: usize, name: &FieldKey) -> Result<(), Problem> {
        if self.unreached.remove(&at) {
            return Ok(());
        }
        Err(
            invalid(format!("the workflow has two steps named `{name}`"))
                .hint("give each step its own name; in a loop, add the number of the round"),
        )
    }

    /// Checks that a recorded step still does the same. One that has not succeeded can be
    /// corrected, if its code has renamed it or an operator has retried it.
    fn compare(&mut self, at: usize, start: StepStart) -> Result<(), Problem> {
        let step = &self.scheduler.journal.steps[at];
        let before = &step.start;
        let name = self.name_of(at);
        if before.kind != start.kind {
            let detail = format!(
                "`{name}` has begun as a {}, and is now a {}",
                before.kind().as_str(),
                start.kind().as_str()
            );
            let hint = "give the new step another name, and choose between them with flow.patched";
            return Err(Problem::new(Code::NondeterministicReplay, detail).hint(hint));
        }
        if before.target == start.target && before.arguments == start.arguments {
            return Ok(());
        }

        let is_renamed = self.names.contains_key(&at);
        let has_failed = step.end.is_none() && matches!(step.state, AttemptState::Failed(_));
        let is_unsent = step.end.is_none() && step.state == AttemptState::Unsent;
        if (has_failed && (is_renamed || step.is_retry_requested)) || (is_unsent && is_renamed) {
            let corrected = StepStart {
                due_ms: before.due_ms,
                ..start
            };
            self.scheduler
                .record(Some(at), "", JournalEvent::Begun(corrected));
            return Ok(());
        }
        if is_renamed {
            return Ok(());
        }

        let detail = if before.target == start.target {
            format!("the step `{name}` has other arguments than before")
        } else {
            format!(
                "the step `{name}` was for {}, and is now for {}",
                before.target, start.target
            )
        };
        let hint = if has_failed {
            "the step has not succeeded: if the change is intended, retry the workflow"
        } else {
            "if the change is intended, give the step a new name and declare it with flow.renamed; \
             then retry the workflow"
        };
        Err(Problem::new(Code::NondeterministicReplay, detail).hint(hint))
    }

    /// Moves the guest's clocks and random numbers past a wait that has ended.
    fn pass(&mut self, at: usize) {
        let journal = &self.scheduler.journal;
        let step = &journal.steps[at];
        if let Some(end) = step.end
            && step.start.kind() != StepKind::Local
            && self.passed.insert(at)
        {
            self.environment
                .pass_wait(journal.number_of(at), journal.time_of(end));
        }
    }
}

impl WorkflowSteps for Replay {
    fn id(&self) -> &str {
        &self.scheduler.context.id
    }

    fn environment(&self) -> WorkflowEnvironment {
        self.environment.clone()
    }

    fn enter(&mut self) {
        if self.unreached.len() == self.scheduler.journal.steps.len() {
            self.loose_access.take_if(|_| !self.has_loose_change);
            self.environment.enter();
        }
    }

    fn replay_progress(&self) -> Option<usize> {
        self.environment.is_replaying().then_some(self.passed.len())
    }

    fn note_replay_time(&mut self, now_ms: u64) {
        self.scheduler.replayed_until_ms = now_ms;
    }

    fn note_access(&mut self, describe: &dyn Fn() -> String) {
        if matches!(self.phase, Phase::BetweenSteps) {
            self.loose_access.get_or_insert_with(describe);
        }
    }

    fn begin_step(&mut self, name: &FieldKey) -> Result<Option<Bytes>, Problem> {
        let at = self.reach(name, start_of(StepKind::Local))?;
        let journal = &self.scheduler.journal;
        if let Some(end) = journal.steps[at].end {
            return Ok(Some(journal.outcome_at(end).value));
        }
        self.phase = Phase::InStep(at);
        self.environment.set_in_step(true);
        Ok(None)
    }

    fn end_step(&mut self, value: Bytes) -> Result<(), Problem> {
        let Phase::InStep(at) = self.phase else {
            return Err(invalid(
                "the workflow has ended a step that it had not begun",
            ));
        };
        self.phase = Phase::BetweenSteps;
        self.environment.set_in_step(false);
        self.scheduler
            .end(at, with_outcome(Outcome::returned(value)));
        Ok(())
    }

    fn begin_wait(&mut self, name: &FieldKey, wait: Wait) -> Result<(), Problem> {
        let steps = &self.scheduler.journal.steps;
        let start = start_of_wait(&wait, self.find(name).map(|at| &steps[at].start));
        let at = self.reach(name, start)?;
        self.scheduler.set_awaited(at, true);
        if let Some(open) = self.scheduler.open.get_mut(&at) {
            open.follows = self.setbacks;
            open.follows_work = self.has_finished_work;
        }

        let step = &self.scheduler.journal.steps[at];
        if self.setbacks.is_recovering && self.scheduler.compensations == 0 && !step.has_attempts()
        {
            self.later_waits.insert(at);
        }

        let state = step.state;
        if let Wait::Call(callee) | Wait::Task(callee) = wait
            && let AttemptState::Unsent | AttemptState::Failed(_) = state
            && let Some(open) = self.scheduler.open.get_mut(&at)
        {
            self.argument_bytes += callee.payload.len();
            open.callee = Some(callee);
        }
        Ok(())
    }

    fn limit(
        &mut self,
        name: &FieldKey,
        attempts: Option<u32>,
        timeout_ms: Option<u64>,
    ) -> Result<(), Problem> {
        let at = self.reached_step(name)?;
        if !self.scheduler.journal.steps[at].has_attempts() {
            return Err(invalid(format!(
                "the step `{name}` has limits, but is no call or task"
            )));
        }
        if attempts == Some(0) {
            return Err(invalid(format!(
                "the step `{name}` has 0 attempts; it needs at least 1"
            )));
        }

        if let Some(open) = self.scheduler.open.get_mut(&at) {
            open.attempts = attempts.or(open.attempts);
            open.timeout_ms = timeout_ms.or(open.timeout_ms);
        }
        Ok(())
    }

    fn allow_interruption(&mut self, name: &FieldKey) -> Result<(), Problem> {
        let at = self.reached_step(name)?;
        if let Some(open) = self.scheduler.open.get_mut(&at) {
            open.allows_interruption = true;
        }
        Ok(())
    }

    fn note_failure(&mut self) {
        self.setbacks.failures = self.setbacks.failures.saturating_add(1);
        self.setbacks.is_recovering = true;
        self.later_waits.clear();
    }

    fn begin_compensation(&mut self) {
        if self.scheduler.compensations == 0 {
            self.note_failure();
        }
        self.scheduler.compensations += 1;
    }

    fn end_compensation(&mut self) -> Result<(), Problem> {
        let unbegun = || invalid("the workflow has ended a compensation that it had not begun");
        let open = self.scheduler.compensations.checked_sub(1);
        self.scheduler.compensations = open.ok_or_else(unbegun)?;
        Ok(())
    }

    fn next(&mut self) -> Result<Option<(String, Outcome)>, Problem> {
        self.check_between_steps()?;
        let recorded = self.scheduler.undelivered.first().map(|(_, at)| *at);
        let Some(waiting) = recorded.or_else(|| self.scheduler.awaited().next()) else {
            return Err(invalid("the workflow waits, but for none of its steps")
                .hint("wait only for the steps of the workflow; do other work in a task"));
        };
        self.check_no_loose_access(waiting)?;

        if recorded.is_none() {
            self.check_path()?;
            self.environment.set_replaying(false);
            if self.new_waits == TURN_WAITS_MAX || self.scheduler.new_bytes > TURN_BYTES_MAX {
                self.phase = Phase::Yielded;
                return Ok(None);
            }
            self.new_waits += 1;
            self.scheduler.decide();
        } else if self.scheduler.is_replay_cut() {
            self.phase = Phase::Yielded;
            return Ok(None);
        }

        let Some((end, at)) = self.scheduler.undelivered.pop_first() else {
            self.phase = Phase::Suspended;
            return Ok(None);
        };
        self.pass(at);
        let journal = &self.scheduler.journal;
        let outcome = journal.outcome_at(end);
        self.has_finished_work |= journal.steps[at].has_attempts();
        match outcome.kind() {
            OutcomeKind::Returned => self.setbacks.is_recovering &= !self.later_waits.contains(&at),
            OutcomeKind::TimedOut if !journal.steps[at].has_attempts() => {
                self.setbacks.has_silence = true;
            }
            _ => self.note_failure(),
        }
        Ok(Some((self.name_of(at).to_owned(), outcome)))
    }

    fn set_awaited(&mut self, name: &FieldKey, is_awaited: bool) -> Result<(), Problem> {
        let at = self.reached_step(name)?;
        self.scheduler.set_awaited(at, is_awaited);
        Ok(())
    }

    fn leave(&mut self, name: &FieldKey) -> Result<(), Problem> {
        let at = self.reached_step(name)?;
        self.scheduler.set_awaited(at, false);
        if let Some(open) = self.scheduler.open.get_mut(&at) {
            open.is_left = true;
        }
        Ok(())
    }

    fn abandon(&mut self, name: &FieldKey) -> Result<(), Problem> {
        let at = self.reached_step(name)?;
        self.scheduler.abandon(at);
        Ok(())
    }

    fn patched(&mut self, name: &FieldKey) -> Result<bool, Problem> {
        if let Some(is_new) = self.scheduler.journal.patches.get(name.as_str()) {
            return Ok(*is_new);
        }
        let is_new = !self.environment.is_replaying();
        self.scheduler
            .record(None, name.as_str(), JournalEvent::Patched(is_new));
        Ok(is_new)
    }

    fn removed(&mut self, name: &FieldKey) -> Result<(), Problem> {
        self.check_between_steps()?;
        let Some(at) = self.find(name) else {
            return Ok(());
        };
        self.mark_reached(at, name)?;

        // If the last turn has waited only for this step, the code after it has never run.
        let was_awaited = self.scheduler.journal.steps[at].end.is_none();
        if was_awaited && self.unreached.is_empty() && self.scheduler.undelivered.is_empty() {
            self.environment.set_replaying(false);
        }
        self.scheduler.abandon(at);
        self.pass(at);
        Ok(())
    }

    fn renamed(&mut self, old: &FieldKey, new: &FieldKey) -> Result<(), Problem> {
        self.check_between_steps()?;
        if let Some(at) = self.find(old).filter(|at| self.unreached.contains(at)) {
            self.renamed.insert(new.to_string(), at);
            self.names.insert(at, new.to_string());
        }
        Ok(())
    }

    fn continue_as_new(&mut self, payload: Bytes) -> Result<(), Problem> {
        self.check_between_steps()?;

        // Nothing else could stop a loop that never waits, or that has caught its cancellation.
        let journal = &self.scheduler.journal;
        self.phase = if journal.cancellation.is_some() || journal.has_got_cancellation {
            Phase::Failed(OutcomeKind::Cancelled, cancelled().into())
        } else {
            Phase::Continued(payload)
        };
        Ok(())
    }

    fn propagate(&mut self, name: &FieldKey) -> Result<(), Problem> {
        let journal = &self.scheduler.journal;
        let step = &journal.steps[self.reached_step(name)?];
        let outcome = step
            .end
            .map(|end| journal.outcome_at(end))
            .unwrap_or_default();
        let Some(failure) = outcome.failure() else {
            return Err(invalid(format!("the step `{name}` has not failed")));
        };

        let reason = failure.detail.trim_end_matches(NOTHING_WRITTEN);
        let detail = format!("the step `{name}` failed: {reason}");
        let keeps_code = |it: &&Problem| is_refusal(it) || it.kind() == Code::UniqueViolation;
        let refusal = outcome.problem.as_deref().filter(keeps_code);
        let problem = match (outcome.kind(), refusal) {
            (OutcomeKind::Cancelled, _) => cancelled(),
            // As after a nested call, the client gets the refusal or violation that is not caught.
            (OutcomeKind::Failed, Some(refusal)) => Problem::new(refusal.kind(), reason.to_owned())
                .hint(refusal.hint.clone())
                .public(),
            // The code of a timeout would tell the caller that the workflow may still end.
            (OutcomeKind::TimedOut, _) => Problem::new(
                Code::Trap,
                format!(
                    "{}{UNHANDLED_TIMEOUT}",
                    detail.trim_end_matches(UNHANDLED_TIMEOUT)
                ),
            ),
            _ => Problem {
                error: failure.error.unwrap_or_default().to_owned(),
                is_passed_on: step.start.kind() != StepKind::Local,
                ..Problem::new(Code::FunctionError, detail)
            },
        };
        let problem = problem.on("invoke", &self.scheduler.context.own);
        self.phase = Phase::Failed(outcome.kind(), problem.into());
        Ok(())
    }

    fn failure(&mut self) -> Option<&mut Problem> {
        match &mut self.phase {
            Phase::Failed(_, problem) => Some(problem),
            _ => None,
        }
    }
}

/// Derives independent seeds from the entropy of a turn.
fn seed(context: &TurnContext, purpose: &str) -> Bytes {
    Bytes::copy_from_slice(&hash_parts(&[&context.entropy, purpose.as_bytes()]).finalize())
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Code::Invalid, detail)
}

fn too_large() -> Problem {
    too_long(&format!("{WORKFLOW_BYTES_MAX} bytes of steps and results"))
}

fn too_long(limit: &str) -> Problem {
    Problem::new(
        Code::WriteLimit,
        format!("the workflow has more than {limit}"),
    )
    .hint("let it continue as new, which forgets its steps, or give parts to child workflows")
}
