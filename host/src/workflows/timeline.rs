//! A journal as operators see it.

use oprc_odgm::{JournalEntry, JournalEvent};
use oprc_types::error::Problem;
use oprc_types::wire::{Outcome, OutcomeKind, StepKind};

use super::journal::{AttemptState, Journal, Position, Step};

/// A step that has begun. Times are in milliseconds since the Unix epoch.
pub(crate) struct StepSummary {
    pub(crate) name: String,
    pub(crate) kind: StepKind,
    /// The callee, or the name of the signal.
    pub(crate) target: String,
    pub(crate) begun_ms: u64,
    /// The end of a sleep, or the timeout of a signal.
    pub(crate) due_ms: Option<u64>,
    pub(crate) ended: Option<(u64, Outcome)>,
    /// The attempts of its call or task that have begun.
    pub(crate) attempts: u32,
    /// The problem of the last one that has failed by accident.
    pub(crate) last_problem: Option<Problem>,
}

/// What a workflow has done, and what it has not taken yet.
pub(crate) struct History {
    /// In the order in which they have begun.
    pub(crate) steps: Vec<StepSummary>,
    /// The signals that no step has taken, oldest first.
    pub(crate) signals: Vec<JournalEntry>,
}

/// Interprets the entries of a journal, with their positions.
pub(crate) fn history(entries: Vec<(u64, JournalEntry)>) -> History {
    let journal = Journal::new(entries);
    let summary = |step: &Step| StepSummary {
        name: step.name.clone(),
        kind: step.start.kind(),
        target: step.start.target.clone(),
        begun_ms: step.begun_ms,
        due_ms: step.start.due_ms,
        // After a replay, a call begins later than the turn that may end it at once.
        ended: end_of(step).map(|end| {
            (
                journal.time_of(end).max(step.begun_ms),
                journal.outcome_at(end),
            )
        }),
        attempts: step.attempt.number,
        last_problem: journal.last_problem(step),
    };
    let signals = journal.signals.iter();
    History {
        steps: journal.steps.iter().map(summary).collect(),
        signals: signals.map(|at| journal.entries[at].clone()).collect(),
    }
}

/// The calls and tasks that have ended with an error or a timeout, in the entries from `first` on:
/// their names, and the reasons.
pub(super) fn failed_steps(journal: &Journal, first: Position) -> Vec<(String, String)> {
    let failure = |(position, entry): (&Position, &JournalEntry)| {
        let Some(JournalEvent::Ended(end)) = &entry.event else {
            return None;
        };
        let outcome = journal.outcome_of(end);
        let is_cancelled = outcome.kind() == OutcomeKind::Cancelled;
        let failure = outcome.failure().filter(|_| !is_cancelled)?;

        let step = journal.steps.iter().rfind(|it| it.end == Some(*position))?;
        let reason = failure.error.unwrap_or(failure.detail);
        step.has_attempts()
            .then(|| (step.name.clone(), reason.to_owned()))
    };
    journal.entries.range(first..).filter_map(failure).collect()
}

/// An answer counts before a turn has taken it, because that turn can keep failing.
fn end_of(step: &Step) -> Option<Position> {
    match step.state {
        AttemptState::Answered(reply) => step.end.or(Some(reply)),
        _ => step.end,
    }
}
