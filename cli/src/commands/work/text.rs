//! Work as text: the table of a listing, and the description of one item.

use std::collections::HashSet;

use oprc_gateway::documents::{
    PartyDocument, StepDocument, TurnEffectDocument, TurnEffectsDocument, WorkDocument,
    WorkProblemDocument,
};
use oprc_types::clock::now_ms;
use serde_json::value::RawValue;

use crate::arguments::address::{address_text, method_text};
use crate::quoting::lines_below;
use crate::terminal::output::{self, cell};
use crate::terminal::relative_time::{age, between, expiry};

/// The names of the [`facts`] of an item.
const HEADER: [&str; 9] = [
    "id",
    "kind",
    "for",
    "from",
    "state",
    "age",
    "attempts",
    "next",
    "last error",
];

fn facts(work: &WorkDocument) -> [Option<String>; 9] {
    let receiver = work.receiver.as_ref().map(address);
    let object = receiver.or_else(|| work.object.clone());
    let callee = match &work.method {
        Some(method) => Some(method_text(object.as_deref(), method)),
        None => object,
    };

    let mut state = work.state.clone();
    state.extend(work.step.iter().map(|step| format!(" at {step}")));
    if work.cancelled && work.ended_at_ms.is_none() {
        state.push_str(", cancelled");
    }
    if work.cancelled_too_late {
        state.push_str(", cancelled too late");
    }
    let due = |at_ms| {
        if at_ms > now_ms() {
            expiry(at_ms)
        } else {
            "now".to_owned()
        }
    };
    [
        Some(work.id.clone()),
        Some(work.kind.clone()),
        callee,
        work.sender
            .as_ref()
            .map(address)
            .or_else(|| work.caller.clone()),
        Some(state),
        work.since_ms.or(work.ended_at_ms).map(age),
        (work.attempts > 0).then(|| work.attempts.to_string()),
        work.due_at_ms.map(due),
        work.problem.as_ref().map(error),
    ]
}

/// A row for each item, and below them the stacks and the effects. Many items often have the same
/// stack, so only the first of them gets it.
pub(super) fn table(items: &[WorkDocument]) -> String {
    let rows = items.iter().map(|work| facts(work).map(cell));
    let mut parts = vec![output::table(HEADER, rows)];
    let mut seen = HashSet::new();
    for work in items {
        if let Some(cause) = cause(work).filter(|cause| seen.insert(*cause)) {
            parts.push(format!("{}:{}", work.id, lines_below(cause)));
        }
        parts.extend(work.effects.as_ref().map(|it| effects(work, it)));
    }
    parts.join("\n\n")
}

pub(super) fn description(work: &WorkDocument) -> String {
    let payload = work.payload.as_ref();
    let details = [
        ("hint", work.problem.as_ref().and_then(|it| it.hint.clone())),
        (
            "invocation",
            work.invocation.clone().filter(|id| *id != work.id),
        ),
        (
            "payload",
            payload.and_then(|it| serde_json::to_string(it).ok()),
        ),
        ("class version", work.class_version.map(|it| it.to_string())),
        ("expires", work.expires_at_ms.map(expiry)),
        ("you can", (!work.verbs.is_empty()).then(|| verbs(work))),
    ];
    let rows = HEADER.into_iter().zip(facts(work)).chain(details);
    let rows = rows.filter_map(|(name, fact)| Some([name.to_owned(), fact?]));
    let mut parts = vec![output::table_without_header(rows)];
    parts.extend(cause(work).map(|cause| format!("cause:{}", lines_below(cause))));
    parts.extend(work.effects.as_ref().map(|it| effects(work, it)));
    parts.extend(timeline(work));
    parts.join("\n\n")
}

fn address(party: &PartyDocument) -> String {
    address_text(&party.class, party.object.as_deref())
}

fn error(problem: &WorkProblemDocument) -> String {
    format!("{}: {}", problem.code, problem.detail)
}

/// The method's own error, or the stack of a trap.
fn cause(work: &WorkDocument) -> Option<&str> {
    let problem = work.problem.as_ref()?;
    let error = problem.error.as_deref().map(RawValue::get);
    error.or(problem.backtrace.as_deref())
}

/// A table of the calls and requests that a turn has made.
fn effects(work: &WorkDocument, effects: &TurnEffectsDocument) -> String {
    let row = |it: &TurnEffectDocument| [&it.target, &it.id, &it.state].map(String::clone);
    let mut table = output::table(["effect", "id", "state"], effects.items.iter().map(row));
    table.extend((!effects.is_complete).then_some("\nThe turn may have had further effects."));
    if work.kind == "lock" {
        return table;
    }

    let retry = if work.verbs.iter().any(|verb| verb == "retry") {
        "It is retried only by its id, and then repeats its effects."
    } else {
        "It was a synchronous call, and cannot be retried."
    };
    format!("{} is a released turn. {retry}\n{table}", work.id)
}

/// The tables of a workflow's steps and of the signals that it has not taken, unless empty.
fn timeline(work: &WorkDocument) -> Vec<String> {
    let now = work.ended_at_ms.or(work.now_ms).unwrap_or_default();
    let at = |ms| format!("+{}", between(work.since_ms.unwrap_or_default(), ms));
    let row = |step: &StepDocument| {
        [
            at(step.begun_at_ms),
            step.name.clone(),
            format!(
                "{} {}",
                step.kind,
                step.target.as_deref().unwrap_or_default()
            ),
            between(step.begun_at_ms, step.ended_at_ms.unwrap_or(now)),
            cell((step.attempts > 0).then(|| step.attempts.to_string())),
            step_state(step, now),
        ]
    };

    let mut tables = Vec::new();
    if !work.steps.is_empty() {
        let header = ["begun", "step", "does", "took", "attempts", "state"];
        tables.push(output::table(header, work.steps.iter().map(row)));
    }
    if !work.signals.is_empty() {
        let signals = work.signals.iter();
        let rows = signals.map(|it| [at(it.sent_at_ms), it.name.clone(), it.payload.clone()]);
        tables.push(output::table(["sent", "kept signal", "payload"], rows));
    }
    tables
}

/// A second cancellation has an effect only with `--force`.
fn verbs(work: &WorkDocument) -> String {
    let verbs = work.verbs.join(", ");
    if work.cancelled {
        return verbs.replace("cancel", "cancel --force");
    }
    verbs
}

fn step_state(step: &StepDocument, now: u64) -> String {
    let state = match (&step.outcome, step.ended_at_ms, step.due_at_ms) {
        (Some(outcome), ..) => format!("{}: {outcome}", step.state),
        (_, None, Some(due)) if due <= now => "due".to_owned(),
        (_, None, Some(due)) => format!("{}, due in {}", step.state, between(now, due)),
        _ => step.state.clone(),
    };
    match &step.problem {
        // The outcome of a timeout has the last error already.
        Some(problem) if !state.contains("last error") => {
            format!("{state}; last error: {}", error(problem))
        }
        _ => state,
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::error::{Code, Problem};
    use oprc_types::wire::{Work, WorkKind, WorkState};

    use super::*;

    fn failing(id: &str) -> WorkDocument {
        let mut problem = Problem::new(Code::Trap, "KeyError");
        problem.backtrace = "a.py:1\na.py:2".into();
        WorkDocument::from(Work {
            id: id.into(),
            kind: WorkKind::Message as i32,
            state: WorkState::Retrying as i32,
            attempts: 3,
            due_ms: Some(1),
            problem: Some(problem),
            ..Work::default()
        })
    }

    #[test]
    fn stack_follows_the_table_once() {
        let text = table(&[failing("01"), failing("02")]);
        assert!(
            text.ends_with("trap: KeyError\n\n01:\n  a.py:1\n  a.py:2"),
            "{text}"
        );
    }

    #[test]
    fn description_has_only_the_facts_that_are_known() {
        let text = description(&failing("01"));
        let words: Vec<_> = text.split_whitespace().collect();
        assert_eq!(
            words.join(" "),
            "id 01 kind message state retrying attempts 3 next now last error trap: KeyError \
             cause: a.py:1 a.py:2"
        );
    }
}
