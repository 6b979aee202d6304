//! Reads the entries of a journal as steps, and as the inputs that no step has taken yet.

use std::collections::{BTreeSet, HashMap};

use oprc_odgm::{JournalEntry, JournalEvent, StepEnd, StepStart};
use oprc_types::wire::{Outcome, OutcomeKind};

/// The history of a workflow. A *position* is an index of `entries`.
#[derive(Default)]
pub(crate) struct Journal {
    pub(crate) entries: Vec<JournalEntry>,
    /// In the order in which they have begun.
    pub(crate) steps: Vec<Step>,
    by_name: HashMap<String, usize>,
    /// The positions of the signals that no step has taken.
    pub(crate) signals: BTreeSet<usize>,
    /// The position of the cancellation, until a step has failed with it.
    pub(super) cancellation: Option<usize>,
    /// The workflow is to end without another run of its code.
    pub(super) is_terminated: bool,
}

/// A step that has begun.
pub(crate) struct Step {
    pub(crate) name: String,
    pub(crate) start: StepStart,
    pub(crate) begun_ms: u64,
    /// The position of the reply to its call or task.
    pub(super) reply: Option<usize>,
    /// The position of its end.
    pub(crate) end: Option<usize>,
}

impl Journal {
    pub(crate) fn new(entries: Vec<JournalEntry>) -> Self {
        let mut journal = Self::default();
        for entry in entries {
            journal.push(entry);
        }
        journal
    }

    pub(super) fn push(&mut self, entry: JournalEntry) {
        let position = self.entries.len();
        match (&entry.event, self.find(&entry.name)) {
            (Some(JournalEvent::Begun(start)), _) => {
                self.by_name.insert(entry.name.clone(), self.steps.len());
                self.steps.push(Step {
                    name: entry.name.clone(),
                    start: start.clone(),
                    begun_ms: entry.at_ms,
                    reply: None,
                    end: None,
                });
            }
            (Some(JournalEvent::Ended(end)), Some(step)) => {
                self.steps[step].end = Some(position);
                if let Some(input) = end.input.map(|input| input as usize) {
                    self.signals.remove(&input);
                    self.cancellation.take_if(|position| *position == input);
                }
            }
            (Some(JournalEvent::Reply(_)), Some(step)) => self.steps[step].reply = Some(position),
            (Some(JournalEvent::Signal(_)), _) => {
                self.signals.insert(position);
            }
            (Some(JournalEvent::Cancel(terminates)), _) => {
                self.cancellation = Some(position);
                self.is_terminated |= terminates;
            }
            _ => {}
        }
        self.entries.push(entry);
    }

    /// The index of the step with this name.
    pub(super) fn find(&self, name: &str) -> Option<usize> {
        self.by_name.get(name).copied()
    }

    /// The outcome in the entry at `position`, which is an input or the end of a step.
    pub(crate) fn outcome_at(&self, position: usize) -> Outcome {
        match self
            .entries
            .get(position)
            .and_then(|entry| entry.event.as_ref())
        {
            Some(JournalEvent::Ended(end)) => self.outcome_of(end),
            Some(JournalEvent::Reply(outcome)) => outcome.clone(),
            Some(JournalEvent::Signal(payload)) => Outcome::returned(payload.clone()),
            _ => Outcome::of(OutcomeKind::Cancelled),
        }
    }

    pub(super) fn outcome_of(&self, end: &StepEnd) -> Outcome {
        match end.input {
            Some(input) => self.outcome_at(input as usize),
            None => end.outcome.clone().unwrap_or_default(),
        }
    }
}
