//! What the journal records of a step when it begins, and compares in each replay.

use oprc_odgm::StepStart;
use oprc_types::wire::StepKind;
use oprc_wasm::{Callee, Wait};

use super::arguments;

pub(super) fn start_of(kind: StepKind) -> StepStart {
    StepStart {
        kind: kind as i32,
        ..StepStart::default()
    }
}

/// `recorded` is the start of the step with the same name, if the journal has such a step.
pub(super) fn start_of_wait(wait: &Wait, recorded: Option<&StepStart>) -> StepStart {
    let calling = |kind, callee: &Callee| StepStart {
        target: callee.to_string(),
        arguments: digest_of(&callee.payload, recorded),
        ..start_of(kind)
    };
    match wait {
        Wait::Call(callee) => StepStart {
            class: callee.class.to_string(),
            object: callee
                .object
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            ..calling(StepKind::Call, callee)
        },
        Wait::Task(callee) => calling(StepKind::Task, callee),
        Wait::Sleep(due_ms) => StepStart {
            due_ms: Some(*due_ms),
            ..start_of(StepKind::Sleep)
        },
        Wait::Signal(signal, due_ms) => StepStart {
            target: signal.to_string(),
            due_ms: *due_ms,
            ..start_of(StepKind::Signal)
        },
    }
}

/// Journals have steps of components that passed their arguments by position. A later component
/// that passes the same values by name, in the same order, makes the same step.
fn digest_of(payload: &[u8], recorded: Option<&StepStart>) -> u64 {
    let digest = arguments::digest(payload);
    let other = recorded.map(|it| it.arguments).filter(|it| *it != digest);
    let positional = other.filter(|it| arguments::positional_digest(payload) == Some(*it));
    positional.unwrap_or(digest)
}
