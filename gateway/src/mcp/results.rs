//! What a model reads after a call. Failures are results with `isError`, because clients do not
//! show it errors of the protocol.

use oprc_types::error::{Code, Execution};
use oprc_types::limits::STORED_RESULT_BYTES_MAX;
use oprc_types::mcp::KEY_ARGUMENT;
use oprc_types::wire::{Invocation, InvocationState, Invoked};
use rmcp::ErrorData;
use rmcp::model::{CallToolResult, ContentBlock};
use serde_json::{Value, json};

use super::exact_json;
use crate::error::{ApiError, public, retry_after_ms};
use crate::log_budget::log_if_internal;

/// What happens if a model repeats a call.
pub(super) enum Repetition {
    /// The tool only reads.
    Harmless,
    /// The call takes effect once under this key.
    Keyed(String),
    /// It may take effect again.
    Unsafe,
}

/// `{"result": VALUE}`, or `{}` for a method without a result. Revision 2025-11-25 allows only
/// objects.
pub(super) fn success(invoked: &Invoked) -> CallToolResult {
    let Some(payload) = &invoked.payload else {
        return CallToolResult::structured(json!({}));
    };
    // A parsed value takes up to 16 times the memory of its text.
    if payload.len() > STORED_RESULT_BYTES_MAX {
        return without_result(&format!("it has more than {STORED_RESULT_BYTES_MAX} bytes"));
    }
    match exact_json::parse(payload) {
        Ok(value) => CallToolResult::structured(Value::from_iter([("result", value)])),
        Err(error) => without_result(&error.to_string()),
    }
}

fn without_result(reason: &str) -> CallToolResult {
    let detail = format!("the call succeeded, but its result cannot be sent: {reason}");
    let hint = "do not repeat a call that changes something; ask for a smaller result";
    failure(
        &ApiError::new(Code::PayloadTooLarge, detail).hint(hint),
        None,
    )
}

/// The result of a workflow; `None` while it runs.
pub(super) fn outcome(invocation: &Invocation) -> Option<CallToolResult> {
    let problem = invocation.problem.clone().unwrap_or_default();
    match (invocation.state(), &invocation.invoked) {
        (InvocationState::Pending | InvocationState::Running, _) => None,
        (InvocationState::Done, Some(invoked)) => Some(success(invoked)),
        (InvocationState::Done, None) => Some(without_result(&problem.detail)),
        (InvocationState::Failed | InvocationState::Paused, _) => {
            let is_paused = invocation.state() == InvocationState::Paused;
            let retry = if is_paused || invocation.attempts > 0 {
                "do not start the workflow again: an operator can continue this one"
            } else {
                "the workflow has ended; any steps that it finished have taken effect"
            };
            Some(failure(&problem.into(), Some(retry.to_owned())))
        }
    }
}

/// Tells a client without tasks how to get the result of a workflow later.
pub(super) fn running(key: &str) -> CallToolResult {
    let next = format!(
        "The work has started and is not finished. For its result, call this tool later with the same arguments and this \
         {KEY_ARGUMENT}. Without the key, the work would start a second time."
    );
    CallToolResult::structured(json!({ "running": { KEY_ARGUMENT: key, "next": next } }))
}

/// The members of the problem document that help a model, as text. Clients would check structured
/// content against the schema of a success.
pub(super) fn failure(error: &ApiError, retry: Option<String>) -> CallToolResult {
    log_if_internal(error.problem());
    let document = error.document();
    let Ok(Value::Object(mut members)) = exact_json::parse(&document) else {
        return CallToolResult::error(vec![ContentBlock::text(String::from_utf8_lossy(&document))]);
    };
    members.retain(|name, value| match name.as_str() {
        "status" | "title" | "backtrace" => false,
        "operation" | "subject" => *value != "",
        // the default hints are about headers and paths of REST
        "hint" => !error.problem().hint.is_empty(),
        _ => true,
    });
    members.extend(retry.map(|retry| ("retry".to_owned(), Value::from(retry))));
    CallToolResult::error(vec![ContentBlock::text(Value::from(members).to_string())])
}

/// Whether and how to repeat a failed call. `None` if the same call would fail again.
pub(super) fn retry_advice(error: &ApiError, repetition: &Repetition) -> Option<String> {
    let problem = error.problem();
    let may_have_run = match public(problem.kind()) {
        _ if problem.replayed => {
            return Some(format!(
                "this is the stored outcome of an earlier call; check what that has done before you try again with a new {KEY_ARGUMENT}"
            ));
        }
        _ if problem.execution() == Execution::Unknown => true,
        Code::Overloaded | Code::Suspended | Code::NoWorker => false,
        Code::NoQuorum | Code::Unavailable | Code::Deadline | Code::CallTimeout => {
            problem.execution() != Execution::NotRun
        }
        _ => return None,
    };
    let seconds = retry_after_ms(problem).map_or(1, |ms| ms.div_ceil(1_000));
    Some(match repetition {
        Repetition::Keyed(key) => format!(
            "repeat the call in {seconds} s with the same arguments and {KEY_ARGUMENT} {key:?}; it takes effect once"
        ),
        Repetition::Unsafe if may_have_run => format!(
            "the call may have taken effect; check that before you repeat it, and send an {KEY_ARGUMENT} in future calls"
        ),
        _ => format!("repeat the call in {seconds} s"),
    })
}

/// The error of a request other than a call.
pub(super) fn protocol_error(error: impl Into<ApiError>) -> ErrorData {
    let error: ApiError = error.into();
    let problem = error.problem();
    log_if_internal(problem);
    let document = serde_json::from_slice(&error.document()).ok();
    match problem.kind() {
        Code::Invalid | Code::NotFound => ErrorData::invalid_params(problem.to_string(), document),
        _ => ErrorData::internal_error(problem.to_string(), document),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_safe_repetitions_are_advised() {
        let lost = ApiError::new(Code::Deadline, "no answer").execution(Execution::Unknown);
        let rejected = ApiError::overloaded("too many").retry_after_ms(2_500);
        for (error, repetition, expected) in [
            (&lost, Repetition::Unsafe, "may have taken effect"),
            (
                &lost,
                Repetition::Keyed("k".into()),
                "idempotency_key \"k\"",
            ),
            (&lost, Repetition::Harmless, "repeat the call in 1 s"),
            (&rejected, Repetition::Unsafe, "repeat the call in 3 s"),
        ] {
            let advice = retry_advice(error, &repetition).unwrap_or_default();
            assert!(advice.contains(expected), "{advice}");
        }
        assert_eq!(
            retry_advice(&ApiError::invalid("wrong"), &Repetition::Harmless),
            None
        );
    }
}
