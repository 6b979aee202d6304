//! Finds the results of methods that triggers fire on.

use oprc_types::catalog::{Class, TriggerEvent};
use oprc_types::error::{Execution, Problem};
use oprc_types::text::truncated;
use oprc_wasm::CallOutput;

use super::request::MethodCall;
use super::run_result::is_undecided;
use super::triggers::TriggeringEvent;

/// Bytes of a method's error that its triggers get.
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// The event of a method that has ended, if a trigger listens to it. `None` if it did not run, or will run again.
pub(super) fn event_of(
    class: &Class,
    call: &MethodCall<'_>,
    result: &Result<CallOutput, Problem>,
) -> Option<TriggeringEvent> {
    match result {
        Ok(output) => method_event(
            class,
            call,
            TriggerEvent::Complete,
            output.payload.clone(),
            None,
        ),
        Err(problem) if problem.execution() == Execution::NotRun || is_undecided(problem) => None,
        Err(problem) => method_event(
            class,
            call,
            TriggerEvent::Error,
            None,
            Some(error_text(problem)),
        ),
    }
}

/// An event of the method, if a trigger listens to it.
fn method_event(
    class: &Class,
    call: &MethodCall<'_>,
    kind: TriggerEvent,
    new: Option<bytes::Bytes>,
    problem: Option<String>,
) -> Option<TriggeringEvent> {
    let has_trigger = class
        .settings
        .triggers
        .iter()
        .any(|trigger| trigger.listens_to(kind));
    has_trigger.then(|| TriggeringEvent {
        kind,
        subject: call.method.as_str().to_owned(),
        old: None,
        new,
        problem,
    })
}

/// Why a method failed: the guest's own error as it is, otherwise the problem as text.
fn error_text(problem: &Problem) -> String {
    if problem.error.is_empty() {
        truncated(&problem.to_string(), ERROR_BYTES_MAX)
    } else {
        truncated(&problem.error, ERROR_BYTES_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn event_keeps_no_memory_of_a_long_error() {
        for bytes in [ERROR_BYTES_MAX, ERROR_BYTES_MAX + 1] {
            let text = error_text(&Problem {
                error: "1".repeat(bytes),
                ..Problem::default()
            });
            assert_eq!(text.len(), ERROR_BYTES_MAX);
            assert_eq!(text.capacity(), ERROR_BYTES_MAX);
        }
    }
}
