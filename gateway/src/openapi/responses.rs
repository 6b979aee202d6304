//! Error codes, headers and responses that several operations have in common.

use oprc_types::error::Code;
use serde_json::{Value, json};

use super::operation::{Operation, bytes_content, either_content, json_content, schema};

/// Errors of every admitted request.
pub(super) const ANY_REQUEST: &[Code] = &[
    Code::Invalid,
    Code::Unauthenticated,
    Code::Denied,
    Code::Overloaded,
    Code::Internal,
];
/// Errors of requests that the gateway forwards to a host.
pub(super) const FORWARDED: &[Code] = &[Code::NoQuorum, Code::Unavailable, Code::Deadline];
/// Errors of calls, in addition to [`ANY_REQUEST`] and [`FORWARDED`].
pub(super) const CALL: &[Code] = &[
    Code::NotFound,
    Code::Conflict,
    Code::ReentrantCall,
    Code::PayloadTooLarge,
    Code::FunctionError,
    Code::IdempotencyMismatch,
    Code::Trap,
    Code::CpuLimit,
    Code::MemoryLimit,
    Code::WriteLimit,
    Code::WallLimit,
    Code::CallTimeout,
    Code::CallDepth,
    Code::NondeterministicRerun,
    Code::DiskFull,
    Code::Suspended,
];

/// Headers of a failed call or write.
pub(super) const ERROR_HEADERS: &[&str] = &["Oprc-Invocation-Id-if-known", "Idempotency-Replayed"];
/// Headers of a call's result.
const RESULT_HEADERS: &[&str] = &[
    "Oprc-Invocation-Id",
    "Idempotency-Replayed",
    "Oprc-Version",
    "Oprc-Class-Version",
    "Oprc-Stale-Ms",
];

/// Headers of the result of a call with GET.
const READ_RESULT_HEADERS: &[&str] = &[
    "ETag-if-result",
    "Oprc-Invocation-Id",
    "Oprc-Version",
    "Oprc-Class-Version",
    "Oprc-Stale-Ms",
];

const READONLY: &str = "Only for methods that the manifest lists in `readonly`. Each parameter of the method is a query \
    parameter; one of a list type occurs once for each item, and records are JSON. Components with the generic handler get no \
    arguments.";

/// The parameter of every request with a deadline.
pub(super) const TIMEOUT: &[&str] = &["X-Request-Timeout-Ms"];

/// The content of a response without a body.
pub(super) fn no_content() -> Value {
    json!({})
}

/// The content of a response with an OpenAPI document.
pub(super) fn openapi_content() -> Value {
    json_content(&json!({ "type": "object", "required": ["openapi", "info", "paths"] }))
}

/// Adds what all calls have: headers, the response to an asynchronous call, and errors.
pub(super) fn call(operation: Operation) -> Operation {
    operation
        .parameters(&["Idempotency-Key", "Prefer", "traceparent"])
        .parameters(TIMEOUT)
        .response(
            202,
            "The asynchronous call is stored durably and will run.",
            json_content(&schema("Invocation")),
            &[
                "Oprc-Invocation-Id",
                "Idempotency-Replayed",
                "Location",
                "Preference-Applied",
            ],
        )
        .errors(&[ANY_REQUEST, FORWARDED, CALL])
        .error_with_status(415, Code::Invalid)
        .error_with_status(431, Code::Invalid)
        .error_headers(ERROR_HEADERS)
}

/// Adds what a call with GET has: arguments, headers, responses and errors.
pub(super) fn readonly_call(operation: Operation) -> Operation {
    operation
        .description(READONLY)
        .own_parameter(method_arguments())
        .parameters(&["consistency", "If-Match", "If-None-Match", "traceparent"])
        .parameters(TIMEOUT)
        .response(200, "The result.", any_payload(), READ_RESULT_HEADERS)
        .response(
            204,
            "The method has no result.",
            no_content(),
            READ_RESULT_HEADERS,
        )
        .response(
            304,
            "The client has this result.",
            no_content(),
            READ_RESULT_HEADERS,
        )
        .errors(&[ANY_REQUEST, FORWARDED, CALL, &[Code::VersionMismatch]])
        .error_with_status(405, Code::Invalid)
        .error_with_status(431, Code::Invalid)
        .error_headers(ERROR_HEADERS)
}

/// The query parameters that stand for those of a method.
fn method_arguments() -> Value {
    json!({
        "name": "arguments",
        "in": "query",
        "description": "The arguments by parameter name.",
        "style": "form",
        "explode": true,
        "schema": { "type": "object", "additionalProperties": { "type": ["string", "array"] } },
    })
}

/// Adds the response of a call with a result.
pub(super) fn with_result(call: Operation, content: Value) -> Operation {
    call.response(200, "The result.", content, RESULT_HEADERS)
}

/// Adds the response of a call without a result.
pub(super) fn without_result(call: Operation) -> Operation {
    call.response(
        204,
        "The method has no result.",
        no_content(),
        RESULT_HEADERS,
    )
}

/// The content of arguments and results whose types are not known.
pub(super) fn any_payload() -> Value {
    either_content(json_content(&json!(true)), &bytes_content())
}
