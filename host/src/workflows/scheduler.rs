//! Decides how the unfinished steps of a workflow end, and sends the attempts of calls and tasks.
//!
//! Each end is recorded, so every later turn sees the same outcomes in the same order.
//!
//! | Step | ends with |
//! | --- | --- |
//! | call, task | a reply that is an answer, or its timeout |
//! | sleep, signal | its time, or a signal |
//!
//! Each attempt is a message of its own, and has exactly one reply. After an accident the next one
//! follows with back-off, and after the last one the step is *paused* until an operator retries it.
//!
//! A timeout stops an attempt that runs, and then waits for its reply. A result still wins, so a
//! call that fails has not succeeded.
//!
//! **A cancellation interrupts waiting, and never work.** Nothing tells whether a call or task
//! charges a card or refunds it, so it goes on to its answer. A child follows this rule itself,
//! unless it may undo something: then it does not get the cancellation.
//! Once the workflow waits only for [interruptible](Scheduler::is_interruptible) steps, they all
//! fail. Deadlines keep firing until then.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use oprc_odgm::{
    JournalEntry, JournalEvent, Progress, SentAttempt, StepEnd, StepFailure, step_task_key,
};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName, ObjectId};
use oprc_types::limits::MIB;
use oprc_types::wire::{Outcome, OutcomeKind, StepKind};
use oprc_wasm::{Callee, GuestMessage, NOTHING_WRITTEN, Purpose, ReplyTo};

use super::journal::{AttemptState, Journal, Position};

/// After arguments of this size, the next turn sends the other attempts.
const SENT_BYTES_MAX: usize = 2 * MIB;

/// What a turn of a workflow depends on besides its journal.
pub(crate) struct TurnContext {
    /// The id of the workflow.
    pub(crate) id: String,
    /// Its own object and method.
    pub(crate) own: Callee,
    pub(crate) class: ClassId,
    /// It is a step of another workflow.
    pub(crate) is_child: bool,
    /// The partition's time.
    pub(crate) now_ms: u64,
    /// The time at which the dry run of a deployment stops a replay. Such a turn must not commit.
    pub(crate) replay_stop_ms: Option<u64>,
    /// Random, and different in each turn.
    pub(crate) entropy: [u8; 32],
    /// The attempts of a step that does not set its own.
    pub(crate) attempts: u32,
    /// The pause after a failure that followed this number of earlier ones.
    pub(crate) backoff: fn(u32) -> Duration,
    /// How long the journal is kept after the end.
    pub(crate) retention_ms: u64,
}

/// What the guest has said in this turn about a step without an end.
#[derive(Default)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts")]
pub(super) struct OpenStep {
    /// The callee and the arguments, if another attempt may have to be sent.
    pub(super) callee: Option<Callee>,
    pub(super) attempts: Option<u32>,
    pub(super) timeout_ms: Option<u64>,
    pub(super) is_set_aside: bool,
    /// It is set aside because of a failure, and has not lost a race.
    pub(super) is_left: bool,
    pub(super) allows_interruption: bool,
    /// What had gone wrong when the code began the step.
    pub(super) follows: Setbacks,
    /// The code had already got the answer of a call or task when it began the step. The step may
    /// then undo that work even without a failure, for example because a stock check returned
    /// `false`.
    pub(super) follows_work: bool,
}

impl OpenStep {
    /// Whether the code waits for it, or would without a failure.
    pub(super) const fn is_wanted(&self) -> bool {
        !self.is_set_aside || self.is_left
    }

    /// Whether a call or task may undo something, and so needs its answer even if the code has left
    /// it.
    const fn must_finish(&self) -> bool {
        self.follows.has_any() && self.is_wanted() && !self.allows_interruption
    }
}

/// What has gone wrong in a workflow. A step that follows anything may undo something.
#[derive(Clone, Copy, Default)]
pub(super) struct Setbacks {
    /// A step may undo all steps that began before the last of these.
    pub(super) failures: u32,
    /// A signal has not come in time, which is often no failure of the work beside it.
    pub(super) has_silence: bool,
    /// No sleep or signal has begun and ended since the last failure. Undoing does not wait, so
    /// after that the code has gone on with its work.
    pub(super) is_recovering: bool,
}

impl Setbacks {
    const fn has_any(self) -> bool {
        self.failures > 0 || self.has_silence
    }
}

/// Orders inputs and times: milliseconds since the Unix epoch, and then the position.
type Moment = (u64, Position);

/// The steps during one turn. They are referred to by their index in the journal.
pub(super) struct Scheduler {
    pub(super) context: TurnContext,
    pub(super) journal: Journal,
    /// The position of the first entry that this turn adds.
    pub(super) read_until: Position,
    /// The size of the entries that it has added.
    pub(super) new_bytes: u64,
    /// The partition's time at the last wait of the replay. 0 if the turn has no replay.
    pub(super) replayed_until_ms: u64,
    /// The steps without an end that the guest has reached.
    pub(super) open: BTreeMap<usize, OpenStep>,
    /// The compensations that the guest has begun and not ended.
    pub(super) compensations: usize,
    /// The guest has ended, and only the steps that may undo something go on.
    pub(super) is_ending: bool,
    /// The ends that the guest waits for and has not got yet, with their steps.
    pub(super) undelivered: BTreeSet<(Position, usize)>,
    pub(super) messages: Vec<GuestMessage>,
}

impl Scheduler {
    pub(super) fn new(context: TurnContext, journal: Journal) -> Self {
        Self {
            context,
            read_until: journal.end(),
            journal,
            new_bytes: 0,
            replayed_until_ms: 0,
            open: BTreeMap::new(),
            compensations: 0,
            is_ending: false,
            undelivered: BTreeSet::new(),
            messages: Vec::new(),
        }
    }

    /// The scheduler of the next turn, for a guest that goes on where this one has left it. Fails
    /// like [`Journal::catch_up`].
    pub(super) fn into_next_turn(
        self,
        context: TurnContext,
        stored: Vec<(Position, JournalEntry)>,
    ) -> Option<Self> {
        let journal = self.journal.catch_up(self.read_until, stored)?;
        Some(Self {
            open: self.open,
            compensations: self.compensations,
            ..Self::new(context, journal)
        })
    }

    /// Adds an entry to the journal.
    pub(super) fn record(
        &mut self,
        at: Option<usize>,
        name: &str,
        event: JournalEvent,
    ) -> Position {
        // The timeout of a call or task counts from this entry, and a replay must not use it up.
        let at_ms = match &event {
            JournalEvent::Begun(start)
                if matches!(start.kind(), StepKind::Call | StepKind::Task) =>
            {
                self.context.now_ms.max(self.replayed_until_ms)
            }
            _ => self.context.now_ms,
        };
        let entry = JournalEntry {
            at_ms,
            name: name.to_owned(),
            step: at.map_or(0, |at| self.journal.number_of(at)),
            event: Some(event),
        };
        self.new_bytes += entry.bytes();
        self.journal.push(entry)
    }

    /// Whether the replay has reached [`TurnContext::replay_stop_ms`].
    pub(super) fn is_replay_cut(&self) -> bool {
        let stop_ms = self.context.replay_stop_ms;
        stop_ms.is_some_and(|stop_ms| self.replayed_until_ms >= stop_ms)
    }

    pub(super) fn end(&mut self, at: usize, end: StepEnd) {
        let position = self.record(Some(at), "", JournalEvent::Ended(end));
        if self.open.remove(&at).is_some_and(|open| !open.is_set_aside) {
            self.undelivered.insert((position, at));
        }
    }

    /// The steps without an end that the guest waits for.
    pub(super) fn awaited(&self) -> impl Iterator<Item = usize> {
        let awaited = self.open.iter().filter(|(_, open)| !open.is_set_aside);
        awaited.map(|(at, _)| *at)
    }

    /// Sets a step aside, or waits for it again.
    pub(super) fn set_awaited(&mut self, at: usize, is_awaited: bool) {
        match self.journal.steps[at].end {
            Some(end) if is_awaited => {
                self.undelivered.insert((end, at));
            }
            Some(end) => {
                self.undelivered.remove(&(end, at));
            }
            None => {
                let open = self.open.entry(at).or_default();
                open.is_set_aside = !is_awaited;
                open.is_left = false;
            }
        }
    }

    /// Ends a step that the guest no longer waits for. Its task or child is cancelled.
    pub(super) fn abandon(&mut self, at: usize) {
        self.set_awaited(at, false);
        let step = &self.journal.steps[at];
        if step.end.is_some() {
            return;
        }
        if let AttemptState::Answered(reply) = step.state {
            return self.end(at, with_input(reply));
        }

        // Whether a call takes effect must not depend on where the turns have ended.
        let is_unsent = step.state == AttemptState::Unsent;
        if step.start.kind() == StepKind::Call && is_unsent && !self.must_stop(at) {
            self.send_attempt(at);
        }
        self.stop_attempt(at);
        self.end(at, with_outcome(Outcome::of(OutcomeKind::Cancelled)));
    }

    /// Records the next ends of awaited steps, if any can end now.
    pub(super) fn decide(&mut self) {
        let cancellation = self.cancellation();
        let is_delayed = cancellation.is_some() && self.delays_cancellation();
        let first = self
            .awaited()
            .filter_map(|at| Some((at, self.possible_end(at, is_delayed)?)))
            .min_by_key(|(_, (moment, _))| *moment);
        if let Some((at, (_, end))) = first {
            return self.end(at, end);
        }

        // It ends all steps together, because the guest may look at only one of them.
        if let Some(cancellation) = cancellation.filter(|_| !is_delayed) {
            let open = self.open.keys().copied();
            let cancelled: Vec<_> = open.filter(|at| self.ends_with_cancellation(*at)).collect();
            for at in cancelled {
                // The code may take the end of a pause for a failure, and charge another card. Its
                // next wait must then fail too.
                let has_failed = matches!(self.journal.steps[at].state, AttemptState::Failed(_));
                let is_paused = has_failed && !self.open[&at].allows_interruption;
                let end = StepEnd {
                    input: Some(cancellation),
                    outcome: is_paused.then(|| Outcome::of(OutcomeKind::Cancelled)),
                };
                self.end(at, end);
            }
        }
    }

    /// The cancellation that no step has failed with, unless a compensation holds it back.
    fn cancellation(&self) -> Option<Position> {
        let cancellation = self.journal.cancellation;
        cancellation.filter(|_| self.compensations == 0)
    }

    /// Whether the cancellation at this position can end a step.
    fn is_interruptible(&self, at: usize, cancellation: Position) -> bool {
        let step = &self.journal.steps[at];
        let open = &self.open[&at];
        match step.state {
            _ if !step.has_attempts() || open.allows_interruption => true,
            // The cancellation has ended the child.
            AttemptState::Answered(reply) => {
                step.is_stopping && self.journal.outcome_at(reply).kind() == OutcomeKind::Cancelled
            }
            // A cancellation ends a pause only if it came after it, and the step cannot be an undo.
            AttemptState::Failed(reply) => {
                let is_paused = !step.is_retry_requested && self.retry_time(at).is_none();
                let may_undo = open.follows_work || open.follows.has_any();
                is_paused && reply < cancellation && !may_undo
            }
            AttemptState::Unsent | AttemptState::Running => false,
        }
    }

    /// Whether a cancellation has to wait for work, or for the reply to an attempt that it stops.
    fn delays_cancellation(&self) -> bool {
        self.open.iter().any(|(at, open)| {
            if self.cancellation_of(*at).is_some() {
                self.journal.steps[*at].state == AttemptState::Running
            } else {
                // The code may wait for the loser of a race again, or undo it.
                !open.is_set_aside || self.is_running_task(*at)
            }
        })
    }

    /// A step that is set aside keeps its time, its signal or its result.
    fn ends_with_cancellation(&self, at: usize) -> bool {
        let open = &self.open[&at];
        let could_run = self.journal.steps[at].has_attempts() && self.end_by_reply(at).is_none();
        self.cancellation_of(at).is_some() && (!open.is_set_aside || could_run)
    }

    /// The cancellation that is about to end a step.
    fn cancellation_of(&self, at: usize) -> Option<Moment> {
        let position = self.cancellation()?;
        self.is_interruptible(at, position)
            .then(|| self.moment(position))
    }

    fn is_running_task(&self, at: usize) -> bool {
        let step = &self.journal.steps[at];
        step.start.kind() == StepKind::Task && step.state == AttemptState::Running
    }

    /// Whether a step may be a child that must stop waiting, because its parent is cancelled or has
    /// ended.
    fn cancels_child(&self, at: usize) -> bool {
        let may_be_child = self.journal.steps[at].start.kind() == StepKind::Call;
        let is_over = self.cancellation().is_some() || (self.is_ending && self.compensations == 0);
        may_be_child && is_over && !self.open[&at].follows.is_recovering
    }

    /// For a guest that has ended, waits only for the calls and tasks that may undo something.
    pub(super) fn await_only_undoing(&mut self) {
        self.is_ending = true;
        for (at, open) in &mut self.open {
            open.is_set_aside = !(self.journal.steps[*at].has_attempts() && open.must_finish());
            open.is_left = false;
        }
        for _ in 0..self.awaited().count() {
            self.decide();
        }
    }

    /// Whether a step gets further attempts.
    fn is_pursued(&self, at: usize) -> bool {
        let open = &self.open[&at];
        !open.is_set_aside || (self.journal.steps[at].has_attempts() && open.must_finish())
    }

    fn moment(&self, position: Position) -> Moment {
        (self.journal.time_of(position), position)
    }

    /// The end of a sleep, or the timeout of another step.
    fn deadline(&self, at: usize) -> Option<u64> {
        let step = &self.journal.steps[at];
        let timeout = self.open[&at].timeout_ms.map(|ms| match ms {
            // It sends no attempt, also if a replay has made the step begin after its turn.
            0 => step.begun_ms.min(self.context.now_ms),
            _ => step.begun_ms.saturating_add(ms),
        });
        step.start.due_ms.or(timeout)
    }

    fn passed_deadline(&self, at: usize) -> Option<Moment> {
        let due_ms = self.deadline(at)?;
        (due_ms <= self.context.now_ms).then_some((due_ms, Position::MAX))
    }

    fn must_stop(&self, at: usize) -> bool {
        self.cancellation_of(at).is_some() || self.passed_deadline(at).is_some()
    }

    /// How a step can end now without being cancelled, and since when. A cancellation replaces
    /// failures, unless it `is_delayed` and they come from a deadline.
    fn possible_end(&self, at: usize, is_delayed: bool) -> Option<(Moment, StepEnd)> {
        let step = &self.journal.steps[at];
        let cancellation = self.cancellation_of(at);
        let is_in_time = |moment: &Moment| cancellation.is_none_or(|other| *moment < other);
        let deadline = self.passed_deadline(at);
        let timed_out = |moment| (moment, with_outcome(self.timeout_of(at)));

        match step.start.kind() {
            StepKind::Sleep => deadline
                .filter(|moment| is_delayed || is_in_time(moment))
                .map(|moment| (moment, with_outcome(Outcome::of(OutcomeKind::Returned)))),
            StepKind::Signal => {
                let mut signals = self.journal.signals.iter();
                let by_signal = signals
                    .find(|signal| self.journal.entries[signal].name == step.start.target)
                    .map(|signal| (self.moment(*signal), with_input(*signal)))
                    .filter(|(moment, _)| is_in_time(moment));
                let by_time = deadline.filter(|_| is_delayed || cancellation.is_none());
                let ends = by_signal.into_iter().chain(by_time.map(timed_out));
                ends.min_by_key(|(moment, _)| *moment)
            }
            StepKind::Call | StepKind::Task => {
                let can_time_out = step.state != AttemptState::Running && cancellation.is_none();
                self.end_by_reply(at)
                    .or_else(|| deadline.filter(|_| can_time_out).map(timed_out))
            }
            StepKind::Local => None,
        }
    }

    fn end_by_reply(&self, at: usize) -> Option<(Moment, StepEnd)> {
        let AttemptState::Answered(reply) = self.journal.steps[at].state else {
            return None;
        };
        let counts = match self.journal.outcome_at(reply).kind() {
            OutcomeKind::Returned => true,
            OutcomeKind::Cancelled => !self.must_stop(at),
            _ => self.cancellation_of(at).is_none(),
        };
        counts.then(|| (self.moment(reply), with_input(reply)))
    }

    fn timeout_of(&self, at: usize) -> Outcome {
        let problem = self
            .journal
            .last_problem(&self.journal.steps[at])
            .map(|last| {
                let reason = last.detail.trim_end_matches(NOTHING_WRITTEN);
                let detail = format!("it has not ended in time; its last error was: {reason}");
                Box::new(Problem::new(last.kind(), detail))
            });
        Outcome {
            problem,
            ..Outcome::of(OutcomeKind::TimedOut)
        }
    }

    /// When the next attempt of a step is due. `None` if no time makes it due.
    fn next_attempt(&self, at: usize) -> Option<u64> {
        let step = &self.journal.steps[at];
        if !step.has_attempts() || self.must_stop(at) {
            return None;
        }

        match step.state {
            AttemptState::Unsent => (!self.could_overtake(at)).then_some(self.context.now_ms),
            AttemptState::Running | AttemptState::Answered(_) => None,
            AttemptState::Failed(_) if !self.is_pursued(at) => None,
            AttemptState::Failed(_) if step.is_retry_requested => Some(self.context.now_ms),
            AttemptState::Failed(_) => self.retry_time(at),
        }
    }

    /// When a failed step is repeated without an operator. `None` if it is paused.
    fn retry_time(&self, at: usize) -> Option<u64> {
        let step = &self.journal.steps[at];
        let failures = step.attempt.number - step.attempt.uncounted;
        let has_more = failures < self.open[&at].attempts.unwrap_or(self.context.attempts);
        let pause = (self.context.backoff)(failures.saturating_sub(1));
        let due_ms = self.journal.time_of(step.accident?) + pause.as_millis() as u64;
        // Each attempt would do all its work again, only to have its result refused.
        let is_too_large = self.journal.last_problem(step)?.kind() == Code::PayloadTooLarge;
        (has_more && !is_too_large && !self.is_stuck(at)).then_some(due_ms)
    }

    /// Whether a step may undo work that can still take effect, as after the failure of a parallel
    /// branch: a task that runs, or a step that was left and will be repeated.
    fn could_overtake(&self, at: usize) -> bool {
        let failures = self.open[&at].follows.failures;
        let may_be_undone = |(&other, open): (&usize, &OpenStep)| {
            let is_repeated = matches!(self.journal.steps[other].state, AttemptState::Failed(_))
                && open.is_left
                && open.must_finish()
                && !self.must_stop(other);
            let is_earlier = open.follows.failures < failures && open.is_wanted();
            is_earlier && (is_repeated || self.is_running_task(other))
        };
        failures > 0 && self.open.range(..at).any(may_be_undone)
    }

    /// Whether another attempt could repeat effects of the last one.
    fn is_stuck(&self, at: usize) -> bool {
        let AttemptState::Failed(reply) = self.journal.steps[at].state else {
            return false;
        };
        self.journal.outcome_at(reply).kind() == OutcomeKind::Stuck
    }

    /// Returns the size of the arguments.
    fn send_attempt(&mut self, at: usize) -> usize {
        let Some(callee) = self.open.get_mut(&at).and_then(|open| open.callee.take()) else {
            return 0;
        };
        let step = &self.journal.steps[at];
        let earlier_attempts = step.attempt.number;
        let reply = ReplyTo::Step {
            workflow: self.context.id.clone(),
            name: step.name.clone(),
            number: self.journal.number_of(at),
            earlier_attempts,
        };
        let purpose = if step.start.kind() == StepKind::Task {
            Purpose::Task(
                Some(step_task_key(&self.context.id, &step.name)),
                Some(reply),
            )
        } else {
            Purpose::Request(reply)
        };

        let mut attempt = SentAttempt {
            number: earlier_attempts + 1,
            ..step.attempt
        };
        if step.is_retry_requested {
            attempt.uncounted = earlier_attempts;
        }
        self.record(Some(at), "", JournalEvent::Sent(attempt));

        let bytes = callee.payload.len();
        self.messages.push(GuestMessage::new(callee, purpose));
        bytes
    }

    /// Cancels the task or the child that a step runs, once. An ordinary method is not affected.
    fn stop_attempt(&mut self, at: usize) {
        let step = &self.journal.steps[at];
        if step.state != AttemptState::Running || step.is_stopping {
            return;
        }

        let mut receiver = self.context.own.clone();
        let workflow = self.context.id.clone();
        let purpose = if step.start.kind() == StepKind::Task {
            Purpose::CancelTask(step_task_key(&workflow, &step.name))
        } else {
            // The names were checked when the step began.
            receiver.class = ClassName::parse(&step.start.class).unwrap_or(receiver.class);
            receiver.object = ObjectId::parse(&step.start.object).ok();
            Purpose::CancelChild(workflow, self.journal.number_of(at))
        };
        self.messages.push(GuestMessage::new(receiver, purpose));
        self.record(Some(at), "", JournalEvent::Stopping(()));
    }

    /// Sends and stops the attempts that are due, and returns what the workflow waits for.
    pub(super) fn suspend(&mut self) -> Progress {
        let now_ms = self.context.now_ms;
        let open: Vec<_> = self.open.keys().copied().collect();
        let mut sent_bytes = 0;
        for &at in &open {
            let is_due = self.next_attempt(at).is_some_and(|due_ms| due_ms <= now_ms);
            if is_due && sent_bytes < SENT_BYTES_MAX {
                sent_bytes += self.send_attempt(at);
            }
            if self.must_stop(at) || self.cancels_child(at) {
                self.stop_attempt(at);
            }
        }

        let attempts = open.iter().filter_map(|at| self.next_attempt(*at));
        let deadlines = open.iter().filter_map(|at| {
            let runs = self.journal.steps[*at].state == AttemptState::Running;
            self.deadline(*at)
                .filter(|due_ms| *due_ms > now_ms && (runs || self.is_pursued(*at)))
        });
        let pursued = open.iter().copied().filter(|at| self.is_pursued(*at));
        let (failed, failure) = pursued
            .filter_map(|at| Some((at, self.failure_of(at)?)))
            .min_by_key(|(_, failure)| (failure.retry_at_ms, !failure.has_effects))
            .unzip();
        // A retry is for all steps, also those that are set aside.
        let failure = failure.map(|failure| StepFailure {
            has_effects: open.iter().any(|at| self.is_stuck(*at)),
            ..failure
        });
        let shown = failed.or_else(|| self.awaited().next());
        Progress {
            due_ms: attempts.chain(deadlines).min(),
            step: shown.map_or_else(String::new, |at| self.journal.steps[at].name.clone()),
            failure,
            ..self.progress()
        }
    }

    fn failure_of(&self, at: usize) -> Option<StepFailure> {
        let step = &self.journal.steps[at];
        let problem = self
            .journal
            .last_problem(step)
            .filter(|_| !self.must_stop(at))?;
        let (attempts, retry_at_ms) = match step.state {
            AttemptState::Running => (
                step.attempt.number - 1,
                Some(self.journal.time_of(step.sent?)),
            ),
            AttemptState::Failed(_) => (step.attempt.number, self.next_attempt(at)),
            AttemptState::Unsent | AttemptState::Answered(_) => return None,
        };
        Some(StepFailure {
            attempts,
            problem,
            retry_at_ms,
            has_effects: self.is_stuck(at),
        })
    }

    /// The changes of the journal.
    pub(super) fn progress(&self) -> Progress {
        let new = self.journal.entries.range(self.read_until..);
        let mut progress = Progress {
            class: self.context.class,
            read_until: self.read_until,
            entries: new.map(|(_, entry)| entry.clone()).collect(),
            ..Progress::default()
        };
        if !progress.entries.is_empty() {
            progress.obsolete.clone_from(&self.journal.obsolete);
        }
        progress
    }
}

fn with_input(position: Position) -> StepEnd {
    StepEnd {
        input: Some(position),
        outcome: None,
    }
}

pub(super) fn with_outcome(outcome: Outcome) -> StepEnd {
    StepEnd {
        input: None,
        outcome: Some(outcome),
    }
}
