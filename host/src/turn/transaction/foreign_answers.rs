//! Limits the answers that a turn gets from the classes of other owners.
//!
//! These owners choose the sizes. They must not end the turn after its effects, by the limit on its answers or its memory. Neither
//! must one of them fail the calls of another. Answers before the first effect count too: the hold stores them, at the cost of the turn's team.

use oprc_types::error::{Code, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::NESTED_RESULT_BYTES_MAX;

use super::remote_objects::ObjectClient;
use crate::journal::Answer;
use crate::turn::hold::turn_hold::TurnHold;
use crate::wasm::CallOutcome;

/// Describes [`crate::journal::Journal::admit_foreign`].
pub(super) const FOREIGN_ANSWERS_LIMIT: &str = "another team may use a third of the limit on a turn's answers, and nothing of its last quarter";

/// The number for which the answers of `class` count. All classes that are not deployed have 0.
pub(super) fn owner_number(client: &ObjectClient, class: &ClassName) -> u64 {
    let number = client.catalog().classes.share_number(class.as_str());
    number.unwrap_or_default()
}

/// Replaces a large outcome of another owner's function or read-only method by an error that the guest can handle.
pub(super) fn limit_size(
    hold: &TurnHold,
    owner: u64,
    subject: &str,
    outcome: CallOutcome,
) -> CallOutcome {
    let bytes = match &outcome {
        CallOutcome::Returned(payload) => payload.len(),
        CallOutcome::Failed(problem) => problem.error.len(),
    };
    let limit = if bytes > NESTED_RESULT_BYTES_MAX {
        format!(
            "another team may return {NESTED_RESULT_BYTES_MAX} to a method that is not read-only"
        )
    } else if hold.journal().admit_foreign(owner, &answer_of(&outcome)) {
        return outcome;
    } else {
        FOREIGN_ANSWERS_LIMIT.to_owned()
    };
    let detail = format!("{subject} has run, but its result has {bytes} bytes; {limit}");
    CallOutcome::Failed(Problem::new(Code::PayloadTooLarge, detail))
}

/// The record of an outcome.
pub(super) fn answer_of(outcome: &CallOutcome) -> Answer {
    match outcome {
        CallOutcome::Returned(payload) => Answer::Returned(payload.clone()),
        CallOutcome::Failed(problem) => Answer::Failed(problem.clone()),
    }
}
