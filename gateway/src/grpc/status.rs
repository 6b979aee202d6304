//! Converts errors to gRPC statuses. The status code comes from the same table as the HTTP status
//! (`oprc_types::error`). The details (google.rpc, AIP-193) contain the members of the REST problem
//! document.

use std::collections::HashMap;

use axum::http::HeaderMap;
use oprc_types::error::{Execution, Problem};
use oprc_types::text::truncated;
use prost_types::{Any, Duration};
use tonic::{Code, Response, Status};
use tonic_types::pb::{DebugInfo, ErrorInfo, RetryInfo, Status as StatusMessage};

use super::pb;
use crate::error::{ApiError, Result, hint, public, retry_after_ms};
use crate::log_budget::log_if_internal;

/// The domain of the error codes in `ErrorInfo`.
const DOMAIN: &str = "oprc";
/// Maximum size of each text in a status. Statuses are sent as headers, and clients accept headers
/// of up to 8 KiB in total.
const TEXT_BYTES_MAX: usize = 384;
/// Maximum size of a method's own error or backtrace in a status.
const FUNCTION_ERROR_BYTES_MAX: usize = 1_536;

/// The status of a failed call.
#[allow(clippy::needless_pass_by_value, reason = "`map_err` passes a value")]
pub(crate) fn status_of(error: ApiError) -> Status {
    log_if_internal(error.problem());
    let problem = error.problem();
    let code = public(problem.kind()).grpc_code();
    let mut message = shorten(problem_message(
        problem,
        error.invocation_id().unwrap_or_default(),
    ));
    let mut details = vec![any("google.rpc.ErrorInfo", &error_info(&message))];
    if let Some(ms) = retry_after_ms(problem) {
        let retry_delay = Duration::try_from(std::time::Duration::from_millis(ms)).ok();
        details.push(any("google.rpc.RetryInfo", &RetryInfo { retry_delay }));
    }
    let backtrace = std::mem::take(&mut message.backtrace);
    if !backtrace.is_empty() {
        let stack_entries = backtrace.lines().map(str::to_owned).collect();
        details.push(any(
            "google.rpc.DebugInfo",
            &DebugInfo {
                stack_entries,
                ..DebugInfo::default()
            },
        ));
    }
    let detail = message.detail.clone();
    details.push(any("oprc.v1.Problem", &message));
    let status = StatusMessage {
        code,
        message: detail.clone(),
        details,
    };
    let encoded = prost::Message::encode_to_vec(&status);
    Status::with_details(Code::from_i32(code), detail, encoded.into())
}

/// The response to a call, or the status of its error, which gets the operation and its subject.
pub(super) fn respond<T>(
    result: Result<T>,
    operation: &str,
    subject: &str,
) -> Result<Response<T>, Status> {
    result
        .map(Response::new)
        .map_err(|error| status_of(error.on(operation, subject)))
}

/// The subject of an error, from names that are not validated yet, and so can be very long.
pub(super) fn subject(parts: &[&str]) -> String {
    let shortened = parts
        .iter()
        .map(|part| &part[..part.floor_char_boundary(2 * TEXT_BYTES_MAX)]);
    shortened.collect()
}

/// The status in the head of a response. Only a call that has failed before its first message has
/// one there.
pub(crate) fn status_code(headers: &HeaderMap) -> Code {
    let status = headers.get("grpc-status");
    status.map_or(Code::Ok, |status| Code::from_bytes(status.as_bytes()))
}

/// [`status_code`] as a label of metrics.
pub(crate) fn status_name(headers: &HeaderMap) -> &'static str {
    const NAMES: [&str; 17] = [
        "ok",
        "cancelled",
        "unknown",
        "invalid-argument",
        "deadline-exceeded",
        "not-found",
        "already-exists",
        "permission-denied",
        "resource-exhausted",
        "failed-precondition",
        "aborted",
        "out-of-range",
        "unimplemented",
        "internal",
        "unavailable",
        "data-loss",
        "unauthenticated",
    ];
    NAMES[status_code(headers) as usize]
}

/// The problem as a message, with all its texts.
pub(super) fn problem_message(problem: &Problem, invocation_id: &str) -> pb::Problem {
    let code = public(problem.kind());
    let outcome = match Execution::try_from(problem.execution) {
        Ok(Execution::NotRun) => pb::Outcome::NotRun,
        Ok(Execution::Unknown) => pb::Outcome::Unknown,
        Ok(Execution::Unspecified) | Err(_) => pb::Outcome::Unspecified,
    };
    pb::Problem {
        code: code.as_str().to_owned(),
        status: u32::from(code.http_status()),
        title: code.title().to_owned(),
        detail: problem.detail.clone(),
        operation: problem.operation.clone(),
        subject: problem.subject.clone(),
        hint: hint(problem).to_owned(),
        outcome: outcome as i32,
        error: problem.error.clone(),
        backtrace: problem.backtrace.clone(),
        invocation_id: invocation_id.to_owned(),
        replayed: problem.replayed,
        shortened: false,
    }
}

fn error_info(problem: &pb::Problem) -> ErrorInfo {
    let outcome = match problem.outcome() {
        pb::Outcome::NotRun => "not-run",
        pb::Outcome::Unknown => "unknown",
        pb::Outcome::Unspecified => "",
    };
    let members = [
        ("operation", problem.operation.as_str()),
        ("subject", &problem.subject),
        ("outcome", outcome),
    ];
    let present = members.into_iter().filter(|(_, text)| !text.is_empty());
    let metadata: HashMap<_, _> = present
        .map(|(name, text)| (name.to_owned(), text.to_owned()))
        .collect();
    ErrorInfo {
        reason: problem.code.clone(),
        domain: DOMAIN.to_owned(),
        metadata,
    }
}

fn any(name: &str, message: &impl prost::Message) -> Any {
    Any {
        type_url: format!("type.googleapis.com/{name}"),
        value: message.encode_to_vec(),
    }
}

/// Shortens the texts to what fits into a header.
fn shorten(mut problem: pb::Problem) -> pb::Problem {
    let texts = [
        &mut problem.detail,
        &mut problem.operation,
        &mut problem.subject,
        &mut problem.hint,
        &mut problem.invocation_id,
    ];
    let mut shortened = false;
    for text in texts {
        shortened |= truncate(text, TEXT_BYTES_MAX);
    }
    shortened |= truncate(&mut problem.error, FUNCTION_ERROR_BYTES_MAX);
    shortened |= truncate(&mut problem.backtrace, FUNCTION_ERROR_BYTES_MAX);
    problem.shortened = shortened;
    problem
}

/// Truncates the text at a character boundary, and returns whether it was too long.
fn truncate(text: &mut String, bytes_max: usize) -> bool {
    let is_too_long = text.len() > bytes_max;
    if is_too_long {
        *text = truncated(text, bytes_max);
    }
    is_too_long
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::error::Code;
    use tonic_types::StatusExt as _;

    fn problem_of(status: &Status) -> pb::Problem {
        let message: StatusMessage = prost::Message::decode(status.details()).unwrap();
        let problem = message
            .details
            .iter()
            .find(|any| any.type_url.ends_with("oprc.v1.Problem"))
            .unwrap();
        prost::Message::decode(problem.value.as_slice()).unwrap()
    }

    #[test]
    fn every_code_has_a_status_and_details() {
        for &code in Code::ALL {
            let error = ApiError::new(code, "why")
                .execution(Execution::NotRun)
                .on("invoke", "A/b.c");
            let status = status_of(error);
            let public_code = public(code);
            assert_eq!(status.code() as i32, public_code.grpc_code(), "{code:?}");
            assert_eq!(status.message(), "why");
            let details = status.get_error_details();
            let info = details.error_info().unwrap();
            assert_eq!(
                (info.reason.as_str(), info.domain.as_str()),
                (public_code.as_str(), DOMAIN)
            );
            for (name, text) in [
                ("operation", "invoke"),
                ("subject", "A/b.c"),
                ("outcome", "not-run"),
            ] {
                assert_eq!(info.metadata[name], text, "{code:?}");
            }
            assert_eq!(
                details.retry_info().is_some(),
                code == Code::Overloaded,
                "{code:?}"
            );
            let problem = problem_of(&status);
            assert_eq!(
                problem.status,
                u32::from(public_code.http_status()),
                "{code:?}"
            );
            assert!(
                !problem.hint.is_empty() && !problem.title.is_empty(),
                "{code:?}"
            );
        }
    }

    #[test]
    fn details_contain_the_functions_error_and_backtrace() {
        let function_error = Problem {
            error: "{\"a\":1}".into(),
            replayed: true,
            ..Problem::new(Code::FunctionError, "no")
        };
        let problem = problem_of(&status_of(ApiError::from(function_error).invocation("i-1")));
        assert_eq!(
            (problem.error.as_str(), problem.invocation_id.as_str()),
            ("{\"a\":1}", "i-1")
        );
        assert!(problem.replayed);
        let trap = Problem {
            backtrace: "0: a\n1: b".into(),
            ..Problem::new(Code::Trap, "trapped")
        };
        let details = status_of(trap.into()).get_error_details();
        assert_eq!(
            details.debug_info().unwrap().stack_entries,
            ["0: a", "1: b"]
        );
        let unavailable = Problem::new(Code::Unavailable, "lost").retry_after_ms(1_500);
        let delay = status_of(unavailable.into())
            .get_error_details()
            .retry_info()
            .unwrap()
            .retry_delay;
        assert_eq!(delay, Some(std::time::Duration::from_millis(1_500)));
    }

    #[test]
    fn long_texts_are_shortened_to_fit_into_a_header() {
        let long = "ä".repeat(100_000);
        let largest = Problem {
            error: long.clone(),
            hint: long.clone(),
            ..Problem::new(Code::FunctionError, long.clone()).on(&long, &long)
        };
        let status = status_of(ApiError::from(largest).invocation(&"k".repeat(1_100)));
        let header = status.details().len().div_ceil(3) * 4 + status.message().len() * 3;
        assert!(header < 8 * 1024, "{header}");
        assert!(problem_of(&status).shortened);
    }
}
