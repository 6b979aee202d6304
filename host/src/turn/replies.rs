//! The reply to a task or a request: what its run stores, and what the method of the sender is
//! given. Pure.

use bytes::Bytes;
use oprc_odgm::shortened_problem;
use oprc_types::error::{Code, Problem};
use oprc_types::json::{write_string, write_value};
use oprc_types::limits::NESTED_RESULT_BYTES_MAX;
use oprc_types::wire::{Outcome, PayloadForm};

/// The reply of a run that has returned.
///
/// # Errors
/// `payload-too-large`
pub(crate) fn returned(result: Option<&Bytes>, form: PayloadForm) -> Result<Outcome, Problem> {
    let mut value = result.cloned().unwrap_or_default();
    // The generic handler returns any bytes.
    if form == PayloadForm::Raw && !value.is_empty() {
        let mut json = Vec::new();
        write_value(&mut json, &value);
        value = json.into();
    }
    check_size(value.len(), NESTED_RESULT_BYTES_MAX)?;
    Ok(Outcome::returned(value))
}

/// The reply of a run that has failed for good. The method's own error is not cut, because the
/// sender parses it.
pub(crate) fn failed(problem: &Problem) -> Outcome {
    let too_large = check_error_size(problem).err();
    Outcome::failed(too_large.unwrap_or_else(|| Problem {
        error: problem.error.clone(),
        ..shortened_problem(problem)
    }))
}

/// Checks that a reply can carry a method's own error. That is passed on as a string, whose escapes
/// can double it.
pub(crate) fn check_error_size(problem: &Problem) -> Result<(), Problem> {
    check_size(problem.error.len(), NESTED_RESULT_BYTES_MAX / 4)
}

fn check_size(bytes: usize, bytes_max: usize) -> Result<(), Problem> {
    if bytes <= bytes_max {
        return Ok(());
    }
    let detail = format!("the reply would have {bytes} bytes; {bytes_max} are allowed");
    Err(Problem::new(Code::PayloadTooLarge, detail))
}

/// The arguments of the method that gets a reply: `[{"key": ..., "value": ...}]`, or the same with
/// `failure`.
pub(crate) fn arguments(key: &str, outcome: &Outcome) -> Bytes {
    let mut json = b"[{\"key\":".to_vec();
    write_string(&mut json, key);
    if let Some(failure) = outcome.failure() {
        json.extend_from_slice(b",\"failure\":");
        json.extend(serde_json::to_vec(&failure).unwrap_or_default());
    } else if !outcome.value.is_empty() {
        json.extend_from_slice(b",\"value\":");
        json.extend_from_slice(&outcome.value);
    }
    json.extend_from_slice(b"}]");
    json.into()
}

/// The [`arguments`] of a reply that any task or request can cause, whatever it returns: a failure.
pub(crate) fn example_arguments() -> Bytes {
    let failure = Problem::new(Code::Trap, "the method has failed");
    arguments("key", &Outcome::failed(failure))
}
