//! Reads the entries of a journal as steps, and as the inputs that no step has taken yet.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use oprc_odgm::{JournalEntry, JournalEvent, RunStart, SentAttempt, StepEnd, StepStart};
use oprc_types::error::Problem;
use oprc_types::wire::{Outcome, OutcomeKind, StepKind};
use oprc_wasm::is_refusal;
use oprc_wasm::journal::hash_parts;
use sha2::Digest as _;

use crate::problems::is_business_error;

/// The place of an entry in its journal. Deleted entries leave gaps.
pub(super) type Position = u64;

/// The history of a workflow since its method has last begun as new.
#[derive(Default)]
pub(super) struct Journal {
    pub(super) entries: BTreeMap<Position, JournalEntry>,
    /// The beginning of the method, and its time.
    pub(super) start: Option<(RunStart, u64)>,
    /// In the order in which they have begun.
    pub(super) steps: Vec<Step>,
    by_name: HashMap<String, usize>,
    pub(super) patches: HashMap<String, bool>,
    /// The signals that no step has taken.
    pub(super) signals: BTreeSet<Position>,
    /// The cancellation, until a wait has failed with it.
    pub(super) cancellation: Option<Position>,
    /// A step has failed with it.
    pub(super) has_got_cancellation: bool,
    /// The workflow is to end without another run of its code.
    pub(super) is_terminated: bool,
    /// The entries of attempts that later ones have replaced.
    pub(super) obsolete: Vec<Position>,
    /// The size that counts for the limit of a workflow. Waiting signals and accidents have limits
    /// of their own, so that they cannot stop it.
    pub(super) counted_bytes: u64,
}

/// A step that has begun.
#[derive(Default)]
pub(super) struct Step {
    pub(super) name: String,
    pub(super) start: StepStart,
    pub(super) begun_ms: u64,
    /// The last attempt of its call or task. Its number is 0 before the first one.
    pub(super) attempt: SentAttempt,
    /// The entry of that attempt.
    pub(super) sent: Option<Position>,
    pub(super) state: AttemptState,
    /// The last reply that was no answer.
    pub(super) accident: Option<Position>,
    /// An operator has asked for another attempt.
    pub(super) is_retry_requested: bool,
    /// The cancellation of the attempt is sent.
    pub(super) is_stopping: bool,
    pub(super) end: Option<Position>,
}

/// What has become of the last attempt of a call or task.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum AttemptState {
    #[default]
    Unsent,
    Running,
    /// It has this reply, which the workflow's code may get.
    Answered(Position),
    /// It has this reply, which is [no answer](is_answer).
    Failed(Position),
}

/// Whether a reply is a result, a business error, a refusal of the client, a timeout or a
/// cancellation. Anything else is an accident, which another attempt may not have.
pub(super) fn is_answer(reply: &Outcome) -> bool {
    let is_final = |problem: &Problem| is_business_error(problem) || is_refusal(problem);
    match reply.kind() {
        OutcomeKind::Returned | OutcomeKind::Cancelled | OutcomeKind::TimedOut => true,
        OutcomeKind::Failed => reply.problem.as_deref().is_some_and(is_final),
        OutcomeKind::Stuck => false,
    }
}

impl Step {
    /// Whether it is a call or a task.
    pub(super) fn has_attempts(&self) -> bool {
        matches!(self.start.kind(), StepKind::Call | StepKind::Task)
    }
}

impl Journal {
    pub(super) fn new(entries: Vec<(Position, JournalEntry)>) -> Self {
        let mut journal = Self::default();
        for (position, entry) in entries {
            journal.insert(position, entry);
        }
        journal
    }

    /// The position after the last entry.
    pub(super) fn end(&self) -> Position {
        let last = self.entries.last_key_value();
        last.map_or(0, |(position, _)| position + 1)
    }

    /// Appends an entry. Inputs can arrive before it is committed, and then it gets a later
    /// position. So entries refer only to inputs by their positions.
    pub(super) fn push(&mut self, entry: JournalEntry) -> Position {
        let position = self.end();
        self.insert(position, entry);
        position
    }

    fn insert(&mut self, position: Position, entry: JournalEntry) {
        self.interpret(position, &entry);
        self.counted_bytes += counted_bytes(&entry);
        self.entries.insert(position, entry);
    }

    /// Brings the journal of a turn up to date, at a cost that does not grow with its length. The
    /// turn has added the entries from the position `added` on, and `stored` has those of the
    /// partition from there on.
    ///
    /// Returns `None` unless `stored` consists of the added entries, and of signals and answers.
    /// Anything else shows that the turn has not committed or was not the last one, or needs
    /// decisions that only a replay can make.
    pub(super) fn catch_up(
        mut self,
        added: Position,
        stored: Vec<(Position, JournalEntry)>,
    ) -> Option<Self> {
        let is_input = |entry: &JournalEntry| match &entry.event {
            Some(JournalEvent::Signal(_)) => true,
            Some(JournalEvent::Reply(reply)) => is_answer(reply),
            _ => false,
        };
        let has_gap = (added..).zip(&stored).any(|(next, (at, _))| next != *at);
        let (inputs, own): (Vec<_>, Vec<_>) = stored.into_iter().partition(|(_, it)| is_input(it));
        let provisional = self.entries.split_off(&added);
        if has_gap || !provisional.values().eq(own.iter().map(|(_, entry)| entry)) {
            return None;
        }

        // Inputs that have arrived during the turn come before its entries.
        for (position, entry) in own {
            let step = self.index_of(entry.step).map(|at| &mut self.steps[at]);
            match (step, &entry.event) {
                (Some(step), Some(JournalEvent::Sent(_))) => step.sent = Some(position),
                (Some(step), Some(JournalEvent::Ended(_))) => step.end = Some(position),
                _ => {}
            }
            self.entries.insert(position, entry);
        }
        // A commit with entries deletes these.
        if !provisional.is_empty() {
            for position in self.obsolete.drain(..) {
                self.counted_bytes -= counted_bytes(&self.entries.remove(&position)?);
            }
        }
        for (position, input) in inputs {
            self.insert(position, input);
        }
        Some(self)
    }

    fn interpret(&mut self, position: Position, entry: &JournalEntry) {
        match &entry.event {
            Some(JournalEvent::Started(start)) => self.start = Some((start.clone(), entry.at_ms)),
            Some(JournalEvent::Begun(start)) if self.index_of(entry.step).is_none() => {
                self.by_name.insert(entry.name.clone(), self.steps.len());
                self.steps.push(Step {
                    name: entry.name.clone(),
                    start: start.clone(),
                    begun_ms: entry.at_ms,
                    ..Step::default()
                });
            }
            Some(JournalEvent::Patched(is_new)) => {
                self.patches.insert(entry.name.clone(), *is_new);
            }
            Some(JournalEvent::Signal(_)) => {
                self.signals.insert(position);
            }
            Some(JournalEvent::Cancel(terminates)) => {
                self.cancellation = Some(position);
                self.is_terminated |= terminates;
            }
            Some(JournalEvent::Retry(())) => {
                for step in &mut self.steps {
                    step.is_retry_requested = step.accident.is_some();
                }
            }
            Some(event) => self.update_step(entry.step, position, event),
            None => {}
        }
    }

    fn update_step(&mut self, number: u64, position: Position, event: &JournalEvent) {
        // A reply can come after the workflow has continued as new.
        let Some(at) = self.index_of(number) else {
            return;
        };

        let step = &mut self.steps[at];
        match event {
            JournalEvent::Begun(corrected) => step.start.clone_from(corrected),
            JournalEvent::Sent(attempt) => {
                self.obsolete.extend(step.sent.replace(position));
                step.attempt.clone_from(attempt);
                step.state = AttemptState::Running;
                step.is_retry_requested = false;
                step.is_stopping = false;
            }
            JournalEvent::Reply(reply) if is_answer(reply) => {
                step.state = AttemptState::Answered(position);
            }
            JournalEvent::Reply(reply) => {
                self.obsolete.extend(step.accident.replace(position));
                step.state = AttemptState::Failed(position);
                // The operator has not seen these effects.
                step.is_retry_requested &= reply.kind() != OutcomeKind::Stuck;
            }
            JournalEvent::Stopping(()) => step.is_stopping = true,
            JournalEvent::Ended(end) => {
                step.end = Some(position);
                if let Some(input) = end.input {
                    if self.signals.remove(&input) {
                        self.counted_bytes += self.entries[&input].bytes();
                    }
                    if self.cancellation == Some(input) {
                        self.has_got_cancellation = true;
                        // An end with an outcome of its own leaves it to a later step.
                        self.cancellation.take_if(|_| end.outcome.is_none());
                    }
                }
            }
            _ => {}
        }
    }

    /// The names of the signals that any step has waited for, in order.
    pub(super) fn awaited_signals(&self) -> Vec<String> {
        let starts = self.steps.iter().map(|step| &step.start);
        let signals = starts.filter(|start| start.kind() == StepKind::Signal);
        let names: BTreeSet<_> = signals.map(|start| &start.target).collect();
        names.into_iter().cloned().collect()
    }

    /// The index of the step with this name.
    pub(super) fn find(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    /// A hash that is equal for workflows which have taken the same path through `method`. It
    /// ignores the words of names that have digits, which count the rounds of loops or are ids.
    /// Hosts of different releases compare it.
    pub(super) fn path(&self, method: &str) -> u64 {
        let describe = |step: &Step| {
            let words = step.name.split(|c: char| !c.is_alphanumeric());
            let words = words.filter(|word| !word.contains(|c: char| c.is_ascii_digit()));
            let end = step.end.map(|end| self.outcome_at(end).kind() as i32);
            (words.collect::<String>(), step.start.kind, end)
        };
        let steps: BTreeSet<_> = self.steps.iter().map(describe).collect();
        let patches: BTreeMap<_, _> = self.patches.iter().collect();

        let mut hash = hash_parts(&[method.as_bytes()]);
        for (name, kind, end) in steps {
            let numbers = [kind, end.unwrap_or(-1)].map(i32::to_le_bytes);
            hash.update(hash_parts(&[name.as_bytes(), numbers.as_flattened()]).finalize());
        }
        for (name, is_new) in patches {
            hash.update(hash_parts(&[name.as_bytes(), &[u8::from(*is_new)]]).finalize());
        }
        let hash = hash.finalize();
        u64::from_le_bytes(std::array::from_fn(|at| hash[at]))
    }

    /// The number by which entries and messages refer to the step with this index.
    pub(super) fn number_of(&self, at: usize) -> u64 {
        let earlier = self.start.as_ref().map(|(start, _)| start.earlier_steps);
        earlier.unwrap_or_default() + at as u64 + 1
    }

    fn index_of(&self, number: u64) -> Option<usize> {
        let at = number.checked_sub(self.number_of(0))? as usize;
        (at < self.steps.len()).then_some(at)
    }

    pub(super) fn time_of(&self, position: Position) -> u64 {
        self.entries[&position].at_ms
    }

    /// The outcome in the entry at `position`, which is an input or the end of a step.
    pub(super) fn outcome_at(&self, position: Position) -> Outcome {
        match &self.entries[&position].event {
            Some(JournalEvent::Ended(end)) => self.outcome_of(end),
            Some(JournalEvent::Reply(outcome)) => outcome.clone(),
            Some(JournalEvent::Signal(payload)) => Outcome::returned(payload.clone()),
            _ => Outcome::of(OutcomeKind::Cancelled),
        }
    }

    pub(super) fn outcome_of(&self, end: &StepEnd) -> Outcome {
        match end.input {
            Some(input) => self.outcome_at(input),
            None => end.outcome.clone().unwrap_or_default(),
        }
    }

    /// The problem of the last attempt of a step that has failed by accident.
    pub(super) fn last_problem(&self, step: &Step) -> Option<Problem> {
        Some(*self.outcome_at(step.accident?).problem?)
    }
}

/// What an entry adds to [`Journal::counted_bytes`] at first. A signal counts when it is taken.
fn counted_bytes(entry: &JournalEntry) -> u64 {
    match &entry.event {
        Some(JournalEvent::Signal(_)) => 0,
        Some(JournalEvent::Reply(reply)) if !is_answer(reply) => 0,
        _ => entry.bytes(),
    }
}
