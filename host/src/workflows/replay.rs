//! One turn of a workflow: repeats the recorded steps for the guest, and decides how further ones
//! end.
//!
//! A step ends in one of these ways. Its end is recorded, so every later turn sees the same
//! outcomes in the same order.
//!
//! | Step | ends with | A cancellation |
//! | --- | --- | --- |
//! | local | its value, in the turn that begins it | does not affect it |
//! | call | the reply | waits for its reply if it is sent, and ends it unless it has succeeded |
//! | task | the reply | ends it, unless its result is there |
//! | sleep, signal | its time, or a signal | ends it, unless that came first |
//!
//! So a call that fails with `cancelled` has not succeeded, and compensation knows what to undo.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use oprc_odgm::{JournalEntry, JournalEvent, StepEnd, StepStart, Suspension, step_task_key};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, FieldKey};
use oprc_types::limits::{WORKFLOW_BYTES_MAX, WORKFLOW_STEPS_MAX};
use oprc_types::wire::{Outcome, OutcomeKind, StepKind};
use oprc_wasm::{
    CallOutput, Callee, GuestMessage, NOTHING_WRITTEN, Purpose, ReplyTo, Wait, WorkflowSteps,
};

use super::journal::Journal;
use crate::invocations::cancelled;

/// One turn of a workflow. Steps are referred to by their index in the journal.
pub(crate) struct Replay {
    id: String,
    /// The workflow's own object and method.
    own: Callee,
    /// The revision of the class whose code runs.
    revision: u64,
    now_ms: u64,
    journal: Journal,
    /// The entries of the journal that are committed.
    read_entries: usize,
    /// The steps that the guest has come to in this turn.
    reached: BTreeSet<usize>,
    /// Those of them whose ends it has not been given.
    awaited: BTreeSet<usize>,
    /// What the turn sends for each step: its start, or the cancellation of its task.
    messages: BTreeMap<usize, GuestMessage>,
    /// The first change that the guest has made outside a step.
    loose_change: Option<String>,
    phase: Phase,
}

enum Phase {
    BetweenSteps,
    InStep(usize),
    Suspended,
    /// The workflow ends with this failure.
    Failed(Box<Problem>),
}

/// What a turn of a workflow commits besides its changes.
pub(crate) enum TurnEnd {
    Suspended(Suspension),
    Finished(Result<CallOutput, Problem>),
}

impl Replay {
    pub(crate) fn new(
        id: String,
        own: Callee,
        revision: u64,
        now_ms: u64,
        entries: Vec<JournalEntry>,
    ) -> Self {
        let journal = Journal::new(entries);
        // Without steps there is nothing to compensate.
        let is_over =
            journal.is_terminated || (journal.cancellation.is_some() && journal.steps.is_empty());
        Self {
            id,
            own,
            revision,
            now_ms,
            read_entries: journal.entries.len(),
            reached: (0..journal.steps.len()).filter(|_| is_over).collect(),
            journal,
            awaited: BTreeSet::new(),
            messages: BTreeMap::new(),
            loose_change: None,
            phase: if is_over {
                Phase::Failed(cancelled().into())
            } else {
                Phase::BetweenSteps
            },
        }
    }

    /// Whether the workflow ends without a run of its guest.
    pub(crate) fn is_over(&self) -> bool {
        matches!(self.phase, Phase::Failed(_))
    }

    /// Notes that the guest writes, emits or sends. Outside a step that is allowed only if no wait
    /// follows.
    pub(crate) fn note_change(&mut self, describe: impl FnOnce() -> String) {
        if matches!(self.phase, Phase::BetweenSteps) {
            self.loose_change.get_or_insert_with(describe);
        }
    }

    /// Ends the turn after its guest has ended with `result`. `class` is the number of the class.
    /// Also returns what to send.
    ///
    /// # Errors
    /// The turn has failed, and must commit nothing.
    pub(crate) fn finish(
        mut self,
        class: ClassId,
        result: Result<CallOutput, Problem>,
    ) -> Result<(TurnEnd, Vec<GuestMessage>), Problem> {
        let result = match result {
            Err(problem) if problem.kind() != Code::FunctionError => return Err(problem),
            result => result,
        };
        self.check_path()?;
        let end = match self.phase {
            Phase::Suspended => TurnEnd::Suspended(self.suspension(class)?),
            Phase::Failed(problem) => TurnEnd::Finished(Err(*problem)),
            Phase::BetweenSteps | Phase::InStep(_) => TurnEnd::Finished(result),
        };
        if matches!(end, TurnEnd::Finished(_)) {
            // The partition cancels the tasks of a finished workflow.
            self.messages
                .retain(|_, message| matches!(message.purpose, Purpose::Request(_)));
        }
        Ok((end, self.messages.into_values().collect()))
    }

    /// Checks that the guest has come to all steps that the same code has begun before. New code
    /// may leave out old steps.
    fn check_path(&self) -> Result<(), Problem> {
        let mut steps = self.journal.steps.iter().enumerate();
        let missed = steps
            .find(|(at, step)| step.start.revision == self.revision && !self.reached.contains(at));
        let Some((_, step)) = missed else {
            return Ok(());
        };
        let detail = format!(
            "the workflow has taken another path than before, and did not come to its step `{}` again",
            step.name
        );
        let hint = "decide by the results of steps only: read state, the time and random numbers in a step";
        Err(Problem::new(Code::NondeterministicReplay, detail).hint(hint))
    }

    fn suspension(&self, class: ClassId) -> Result<Suspension, Problem> {
        let entries = &self.journal.entries;
        // Signals that no step has taken are limited when they are sent, so that they cannot stop
        // the workflow.
        let own = (0..entries.len()).filter(|position| !self.journal.signals.contains(position));
        let bytes: u64 = own.map(|position| entries[position].bytes()).sum();
        if bytes > WORKFLOW_BYTES_MAX {
            return Err(too_long(&format!(
                "{WORKFLOW_BYTES_MAX} bytes of steps and results"
            )));
        }
        let awaited = || self.awaited.iter().map(|at| &self.journal.steps[*at]);
        let due_ms = awaited().filter_map(|step| step.start.due_ms).min();
        Ok(Suspension {
            class,
            read_entries: self.read_entries as u64,
            entries: entries[self.read_entries..].to_vec(),
            // No time ends a step after a cancellation.
            due_ms: due_ms.filter(|_| self.journal.cancellation.is_none()),
            step: awaited()
                .next()
                .map(|step| step.name.clone())
                .unwrap_or_default(),
        })
    }

    /// Finds or begins a step. Returns it, and whether it is new.
    fn reach(
        &mut self,
        name: &FieldKey,
        kind: StepKind,
        target: String,
        due_ms: Option<u64>,
    ) -> Result<(usize, bool), Problem> {
        self.check_between_steps()?;
        let found = self.journal.find(name.as_str());
        let at = found.unwrap_or(self.journal.steps.len());
        if !self.reached.insert(at) {
            return Err(
                invalid(format!("the workflow has two steps named `{name}`"))
                    .hint("give each step its own name; in a loop, add the number of the round"),
            );
        }
        if let Some(before) = self.journal.steps.get(at).map(|step| step.start.kind()) {
            if before == kind {
                return Ok((at, false));
            }
            let detail = format!(
                "`{name}` has begun as a {}, and is now a {}",
                before.as_str(),
                kind.as_str()
            );
            return Err(invalid(detail).hint("give the new step another name"));
        }
        if at == WORKFLOW_STEPS_MAX {
            return Err(too_long(&format!("{WORKFLOW_STEPS_MAX} steps")));
        }
        let start = StepStart {
            kind: kind as i32,
            target,
            due_ms,
            revision: self.revision,
        };
        self.record(name.to_string(), JournalEvent::Begun(start));
        Ok((at, true))
    }

    fn check_between_steps(&self) -> Result<(), Problem> {
        let Phase::InStep(at) = self.phase else {
            return Ok(());
        };
        let name = &self.journal.steps[at].name;
        Err(invalid(format!("the step `{name}` uses another step")).hint("steps cannot be nested"))
    }

    fn record(&mut self, name: String, event: JournalEvent) {
        self.journal.push(JournalEntry {
            at_ms: self.now_ms,
            name,
            event: Some(event),
        });
    }

    fn end(&mut self, at: usize, end: StepEnd) {
        self.record(
            self.journal.steps[at].name.clone(),
            JournalEvent::Ended(end),
        );
    }

    /// Ends a step early. Its task is cancelled, and a call that is not sent yet stays so.
    fn interrupt(&mut self, at: usize, end: StepEnd) {
        let step = &self.journal.steps[at];
        let is_sent = self.messages.remove(&at).is_none();
        if is_sent && step.start.kind() == StepKind::Task && step.reply.is_none() {
            let cancel = Purpose::CancelTask(step_task_key(&self.id, &step.name));
            self.messages
                .insert(at, GuestMessage::new(self.own.clone(), cancel));
        }
        self.end(at, end);
    }

    /// Records the next ends of awaited steps, if any can end now. None of them has ended so far.
    fn decide(&mut self) {
        let Journal {
            steps,
            cancellation,
            ..
        } = &self.journal;
        let possible = self
            .awaited
            .iter()
            .filter_map(|at| Some((*at, self.possible_end(*at)?)));
        // A cancellation replaces failures. Otherwise it would hit the compensation for them.
        let possible = possible.filter(|(_, (_, end))| {
            cancellation.is_none() || self.journal.outcome_of(end).kind() == OutcomeKind::Returned
        });
        if let Some((at, (_, end))) = possible.min_by_key(|(_, (moment, _))| *moment) {
            return self.end(at, end);
        }
        // It ends all awaited steps together, because the guest may look at only one of them.
        let is_on_its_way = |at: &usize| {
            let is_sent = !self.messages.contains_key(at);
            steps[*at].start.kind() == StepKind::Call && is_sent && steps[*at].reply.is_none()
        };
        if let Some(cancellation) = *cancellation
            && !self.awaited.iter().any(is_on_its_way)
        {
            for at in self.awaited.clone() {
                self.interrupt(at, with_input(cancellation));
            }
        }
    }

    /// How a step can end now without being cancelled, and since when.
    fn possible_end(&self, at: usize) -> Option<(Moment, StepEnd)> {
        let Journal {
            entries,
            steps,
            signals,
            cancellation,
            ..
        } = &self.journal;
        let moment = |position: usize| (entries[position].at_ms, position);
        let start = &steps[at].start;
        if let Some(reply) = steps[at].reply {
            return Some((moment(reply), with_input(reply)));
        }
        let is_signal = start.kind() == StepKind::Signal;
        let signal = signals
            .iter()
            .find(|signal| is_signal && entries[**signal].name == start.target);
        let by_signal = signal.map(|signal| (moment(*signal), with_input(*signal)));
        let by_time = start
            .due_ms
            .filter(|due_ms| *due_ms <= self.now_ms)
            .map(|due_ms| {
                let kind = if is_signal {
                    OutcomeKind::TimedOut
                } else {
                    OutcomeKind::Returned
                };
                ((due_ms, usize::MAX), with_outcome(Outcome::of(kind)))
            });
        let first = by_signal
            .into_iter()
            .chain(by_time)
            .min_by_key(|(since, _)| *since);
        first.filter(|(since, _)| {
            cancellation.is_none_or(|cancellation| *since < moment(cancellation))
        })
    }

    /// The position of the first end of an awaited step, and that step.
    fn first_end(&self) -> Option<(usize, usize)> {
        let steps = &self.journal.steps;
        self.awaited
            .iter()
            .filter_map(|at| Some((steps[*at].end?, *at)))
            .min()
    }

    fn reached_step(&self, name: &FieldKey) -> Result<usize, Problem> {
        let found = self.journal.find(name.as_str());
        let reached = found.filter(|at| self.reached.contains(at));
        reached.ok_or_else(|| invalid(format!("the workflow has not begun a step `{name}`")))
    }
}

/// Orders inputs and times: milliseconds since the Unix epoch, and then the position in the
/// journal.
type Moment = (u64, usize);

impl WorkflowSteps for Replay {
    fn id(&self) -> &str {
        &self.id
    }

    fn begin_step(&mut self, name: &FieldKey) -> Result<Option<Bytes>, Problem> {
        let (at, is_new) = self.reach(name, StepKind::Local, String::new(), None)?;
        if is_new {
            self.phase = Phase::InStep(at);
        }
        let end = self.journal.steps[at].end;
        Ok(end.map(|end| self.journal.outcome_at(end).value))
    }

    fn end_step(&mut self, value: Bytes) -> Result<(), Problem> {
        let Phase::InStep(at) = self.phase else {
            return Err(invalid(
                "the workflow has ended a step that it had not begun",
            ));
        };
        self.phase = Phase::BetweenSteps;
        self.end(at, with_outcome(Outcome::returned(value)));
        Ok(())
    }

    fn begin_wait(&mut self, name: &FieldKey, wait: Wait) -> Result<(), Problem> {
        let (kind, target, due_ms) = match &wait {
            Wait::Call(callee) => (StepKind::Call, callee.to_string(), None),
            Wait::Task(callee) => (StepKind::Task, callee.to_string(), None),
            Wait::Sleep(due_ms) => (StepKind::Sleep, String::new(), Some(*due_ms)),
            Wait::Signal(signal, due_ms) => (StepKind::Signal, signal.to_string(), *due_ms),
        };
        let (at, is_new) = self.reach(name, kind, target, due_ms)?;
        self.awaited.insert(at);
        let reply = ReplyTo::Step {
            workflow: self.id.clone(),
            step: name.to_string(),
        };
        let message = match wait {
            Wait::Call(callee) if is_new => GuestMessage::new(callee, Purpose::Request(reply)),
            Wait::Task(callee) if is_new => {
                let key = step_task_key(&self.id, name.as_str());
                GuestMessage::new(callee, Purpose::Task(Some(key), Some(reply)))
            }
            _ => return Ok(()),
        };
        self.messages.insert(at, message);
        Ok(())
    }

    fn next(&mut self) -> Result<Option<(String, Outcome)>, Problem> {
        self.check_between_steps()?;
        let Some(waiting) = self.awaited.first() else {
            return Err(invalid("the workflow waits, but for none of its steps")
                .hint("wait only for the steps of the workflow; do other work in a task"));
        };
        if let Some(change) = &self.loose_change {
            let name = &self.journal.steps[*waiting].name;
            return Err(invalid(format!(
                "the workflow used {change} outside a step, and then waited for `{name}`"
            ))
            .hint("the code before a wait runs again after it: move the change into a step"));
        }
        if self.first_end().is_none() {
            self.decide();
        }
        let Some((end, at)) = self.first_end() else {
            self.phase = Phase::Suspended;
            return Ok(None);
        };
        self.awaited.remove(&at);
        Ok(Some((
            self.journal.steps[at].name.clone(),
            self.journal.outcome_at(end),
        )))
    }

    fn abandon(&mut self, name: &FieldKey) -> Result<(), Problem> {
        let at = self.reached_step(name)?;
        let step = &self.journal.steps[at];
        if self.awaited.remove(&at) && step.end.is_none() {
            let end = with_outcome(Outcome::of(OutcomeKind::Cancelled));
            match step.start.kind() {
                StepKind::Call => self.end(at, end),
                _ => self.interrupt(at, end),
            }
        }
        Ok(())
    }

    fn propagate(&mut self, name: &FieldKey) -> Result<(), Problem> {
        let end = self.journal.steps[self.reached_step(name)?].end;
        let outcome = end
            .map(|end| self.journal.outcome_at(end))
            .unwrap_or_default();
        let Some(failure) = outcome.failure() else {
            return Err(invalid(format!("the step `{name}` has not failed")));
        };
        let reason = failure.detail.trim_end_matches(NOTHING_WRITTEN);
        let detail = format!("the step `{name}` failed: {reason}");
        // Not the step's own code, which could tell the caller that the workflow has not run.
        let problem = match failure.error {
            _ if outcome.kind() == OutcomeKind::Cancelled => cancelled(),
            Some(error) => Problem {
                error: error.to_owned(),
                ..Problem::new(Code::FunctionError, detail)
            },
            None => Problem::new(
                Code::Trap,
                format!(
                    "{detail}; the workflow has not handled this {}",
                    failure.code
                ),
            ),
        };
        self.phase = Phase::Failed(problem.on("invoke", &self.own).into());
        Ok(())
    }
}

fn with_input(position: usize) -> StepEnd {
    StepEnd {
        input: Some(position as u64),
        outcome: None,
    }
}

fn with_outcome(outcome: Outcome) -> StepEnd {
    StepEnd {
        input: None,
        outcome: Some(outcome),
    }
}

fn invalid(detail: impl Into<String>) -> Problem {
    Problem::new(Code::Invalid, detail)
}

fn too_long(limit: &str) -> Problem {
    Problem::new(
        Code::WriteLimit,
        format!("the workflow has more than {limit}"),
    )
    .hint("let it end, and continue in a new one that it starts with a message")
}
