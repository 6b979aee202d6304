//! Errors as HTTP responses. Every error leaves the gateway as `application/problem+json` (RFC 9457), with
//! the status that `oprc_types::error` assigns to its code. Errors that exist only in HTTP, such as an
//! unsupported method or media type, set their own status and use the nearest code.

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{
    ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE,
};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::IdError;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::http::response::{ApiResponse, InvalidResponse, bytes};

/// Default `Retry-After` of overloaded responses.
const RETRY_AFTER_MS: u64 = 1_000;

/// Identifies the call in every response, also in failed ones. It equals the request's `Idempotency-Key`, if
/// there was one.
pub(crate) const INVOCATION_ID: HeaderName = HeaderName::from_static("oprc-invocation-id");

/// The response repeats the stored outcome of an earlier request; the call did not run again.
pub(crate) const IDEMPOTENCY_REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");

/// A failed request. Boxed, so that results with this error stay small.
#[derive(Debug)]
pub(crate) struct ApiError(Box<ErrorParts>);

#[derive(Debug)]
struct ErrorParts {
    problem: Problem,
    /// Replaces the status of the code.
    status: Option<StatusCode>,
    allow: Option<String>,
    invocation: Option<HeaderValue>,
    /// The last lines that the function printed before it trapped.
    output: Vec<String>,
}

impl From<Problem> for ApiError {
    fn from(problem: Problem) -> Self {
        Self(Box::new(ErrorParts {
            problem,
            status: None,
            allow: None,
            invocation: None,
            output: Vec::new(),
        }))
    }
}

impl From<IdError> for ApiError {
    fn from(error: IdError) -> Self {
        Problem::from(error)
            .hint("correct the name in the path or body")
            .into()
    }
}

impl From<InvalidResponse> for ApiError {
    fn from(error: InvalidResponse) -> Self {
        Self::new(Code::Internal, error.to_string()).execution(Execution::Unknown)
    }
}

impl ApiError {
    /// An error that occurred in the gateway.
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Self {
        Problem::new(code, detail).into()
    }

    /// The request is malformed.
    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Code::Invalid, detail)
    }

    /// The resource does not support the method; `allow` lists the supported ones (RFC 9110, 15.5.6).
    pub(crate) fn method_not_allowed(method: &hyper::Method, allow: String) -> Self {
        let mut error = Self::invalid(format!("this resource does not support {method}"))
            .hint(format!("use one of: {allow}"))
            .status(StatusCode::METHOD_NOT_ALLOWED);
        error.0.allow = Some(allow);
        error
    }

    /// The resource does not accept the media type of the body.
    pub(crate) fn unsupported_media_type(given: &str, supported: &str) -> Self {
        Self::invalid(format!(
            "this resource does not accept a body of type {given:?}"
        ))
        .hint(format!("send one of: {supported}"))
        .status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
    }

    /// A host answered with the result of another operation.
    pub(crate) fn unexpected_answer() -> Self {
        Problem::new(
            Code::Internal,
            "a host answered with the result of another operation",
        )
        .with_execution(Execution::Unknown)
        .hint("check that gateway and hosts run compatible versions")
        .into()
    }

    /// Sets a status that differs from that of the code.
    pub(crate) fn status(mut self, status: StatusCode) -> Self {
        self.0.status = Some(status);
        self
    }

    /// Adds the id of the failed call, by which users find it in the hosts' logs.
    pub(crate) fn invocation(mut self, id: &str) -> Self {
        self.0.invocation = HeaderValue::try_from(id).ok();
        self
    }

    /// Adds the last lines that the function printed before it trapped.
    pub(crate) fn output(mut self, lines: Vec<String>) -> Self {
        self.0.output = lines;
        self
    }

    /// Sets the advice for the client.
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        self.0.problem.hint = hint.into();
        self
    }

    /// Sets whether the request may have taken effect.
    pub(crate) fn execution(mut self, effect: Execution) -> Self {
        self.0.problem.execution = effect as i32;
        self
    }

    /// Sets the time after which the client may retry.
    pub(crate) fn retry_after_ms(mut self, ms: u64) -> Self {
        self.0.problem.retry_after_ms = ms;
        self
    }

    /// Sets the operation and its subject, unless they are set already.
    pub(crate) fn on(mut self, operation: &str, subject: impl std::fmt::Display) -> Self {
        self.0.problem = std::mem::take(&mut self.0.problem).on(operation, subject);
        self
    }

    /// The description of the error.
    pub(crate) fn problem(&self) -> &Problem {
        &self.0.problem
    }

    /// The id of the failed call, if there was one.
    pub(crate) fn invocation_id(&self) -> Option<&str> {
        self.0.invocation.as_ref().and_then(|id| id.to_str().ok())
    }

    fn status_code(&self) -> StatusCode {
        let status_of_code =
            || StatusCode::from_u16(public(self.0.problem.kind()).http_status()).ok();
        self.0
            .status
            .or_else(status_of_code)
            .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }

    /// The error as a JSON document.
    pub(crate) fn document(&self) -> Vec<u8> {
        serde_json::to_vec(&self.members()).unwrap_or_default()
    }

    fn members(&self) -> ProblemDocument<'_> {
        let output = Some(self.0.output.as_slice()).filter(|lines| !lines.is_empty());
        let document = ProblemDocument::of(
            self.problem(),
            public(self.problem().kind()),
            self.status_code(),
        );
        ProblemDocument { output, ..document }
    }

    /// Converts the error to a response.
    pub(crate) fn into_response(self) -> ApiResponse {
        let status = self.status_code();
        let body = self.document();
        let ErrorParts {
            problem,
            allow,
            invocation,
            output,
            ..
        } = *self.0;
        let code = public(problem.kind());
        let mut response = bytes(
            status,
            HeaderValue::from_static("application/problem+json"),
            Bytes::from(body),
        );
        if let Some(ms) = retry_after_ms(&problem) {
            response
                .headers_mut()
                .insert(RETRY_AFTER, HeaderValue::from(ms.div_ceil(1_000)));
        }
        if code == Code::Unauthenticated {
            response
                .headers_mut()
                .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        if let Some(allow) = allow.and_then(|allow| HeaderValue::try_from(allow).ok()) {
            response.headers_mut().insert(ALLOW, allow);
        }
        if let Some(invocation) = invocation {
            response.headers_mut().insert(INVOCATION_ID, invocation);
        }
        if !output.is_empty() {
            // printed lines may contain secrets
            response
                .headers_mut()
                .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        }
        if problem.replayed {
            response
                .headers_mut()
                .insert(IDEMPOTENCY_REPLAYED, HeaderValue::from_static("true"));
        }
        response.extensions_mut().insert(code); // for `request_spans`
        debug_assert!(response.headers().contains_key(CONTENT_TYPE));
        response
    }
}

/// The error as a member of another document, such as the state of an asynchronous call.
pub(crate) fn problem_document(problem: &Problem) -> Option<Box<RawValue>> {
    let code = public(problem.kind());
    let status =
        StatusCode::from_u16(code.http_status()).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    serde_json::value::to_raw_value(&ProblemDocument::of(problem, code, status)).ok()
}

/// The value of `Retry-After`, if the response has this header.
pub(crate) fn retry_after_ms(problem: &Problem) -> Option<u64> {
    match problem.retry_after_ms {
        0 => (public(problem.kind()) == Code::Overloaded).then_some(RETRY_AFTER_MS),
        ms => Some(ms),
    }
}

/// The advice of the problem, or the default advice for its code.
pub(crate) fn hint(problem: &Problem) -> &str {
    if problem.hint.is_empty() {
        default_hint(public(problem.kind()))
    } else {
        &problem.hint
    }
}

/// The code that clients see. Codes that hosts use among themselves are mapped to their meaning for clients.
pub(crate) fn public(code: Code) -> Code {
    match code {
        Code::NotLeader => Code::NoQuorum,
        Code::StaleClass | Code::Yield => Code::Unavailable,
        code => code,
    }
}

/// RFC 9457 with extension members.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub(crate) struct ProblemDocument<'a> {
    /// Short description of the code.
    title: &'a str,
    /// HTTP status
    #[schemars(range(min = 400, max = 599))]
    status: u16,
    /// What went wrong, for people
    detail: &'a str,
    /// Error code for programs; codes are stable
    #[schemars(extend("enum" = codes()))]
    code: &'static str,
    /// Operation that failed
    operation: &'a str,
    /// Object, class or other resource that the operation was for
    subject: &'a str,
    /// Advice for the client
    hint: &'a str,
    /// Whether the request may have taken effect; absent if the code implies it
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "&str", extend("enum" = ["not-run", "unknown"]))]
    outcome: Option<&'static str>,
    /// Error value that the function returned
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "serde_json::Value")]
    error: Option<FunctionErrorDocument<'a>>,
    /// Backtrace of a trap in the function
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "&str")]
    backtrace: Option<&'a str>,
    /// Last lines that a trapped function printed on standard error, if the caller may read the logs of the class
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<String>")]
    output: Option<&'a [String]>,
}

/// All codes that clients can see.
pub(crate) fn codes() -> Vec<&'static str> {
    Code::ALL
        .iter()
        .filter(|code| public(**code) == **code)
        .map(|code| code.as_str())
        .collect()
}

/// Error value of a function: JSON if it parses as such, otherwise a string.
#[derive(Serialize)]
#[serde(untagged)]
enum FunctionErrorDocument<'a> {
    Json(&'a RawValue),
    Text(&'a str),
}

impl<'a> ProblemDocument<'a> {
    fn of(problem: &'a Problem, code: Code, status: StatusCode) -> Self {
        let title = match status {
            StatusCode::METHOD_NOT_ALLOWED => "the method is not allowed",
            StatusCode::UNSUPPORTED_MEDIA_TYPE => "the media type is not supported",
            StatusCode::URI_TOO_LONG => "the path is too long",
            StatusCode::MISDIRECTED_REQUEST => "the gateway does not serve this host",
            StatusCode::BAD_GATEWAY => "the response of the class is not allowed",
            _ => code.title(),
        };
        let outcome = match Execution::try_from(problem.execution) {
            Ok(Execution::NotRun) => Some("not-run"),
            Ok(Execution::Unknown) => Some("unknown"),
            Ok(Execution::Unspecified) | Err(_) => None,
        };
        let function_error = |text: &'a str| {
            serde_json::from_str(text).map_or(
                FunctionErrorDocument::Text(text),
                FunctionErrorDocument::Json,
            )
        };
        Self {
            title,
            status: status.as_u16(),
            detail: &problem.detail,
            code: code.as_str(),
            operation: &problem.operation,
            subject: &problem.subject,
            hint: hint(problem),
            outcome,
            error: Some(problem.error.as_str())
                .filter(|error| !error.is_empty())
                .map(function_error),
            backtrace: Some(problem.backtrace.as_str()).filter(|backtrace| !backtrace.is_empty()),
            output: None,
        }
    }
}

/// Default advice for problems without their own.
const fn default_hint(code: Code) -> &'static str {
    match code {
        Code::Internal => "see the server's log; if it happens again, report it with the log",
        Code::Invalid => "correct the request; the same request will fail again",
        Code::Unauthenticated => "send credentials",
        Code::Denied => "use credentials with this permission",
        Code::NotFound => "check the name; GET the parent path for a list of existing names",
        Code::Conflict => "read the current state, then decide whether to retry",
        Code::ReentrantCall => {
            "break the cycle of calls between objects, or send a message instead"
        }
        Code::VersionMismatch => {
            "read the object again, apply the change to it, and send its new ETag in If-Match"
        }
        Code::PayloadTooLarge => "send a smaller body",
        Code::ObjectTooLarge => "list the fields instead: GET .../fields?limit=100",
        Code::FunctionError => "see member error for the error that the function returned",
        Code::IdempotencyMismatch => "use a new Idempotency-Key for another call",
        Code::InvalidComponent => {
            "build a WebAssembly component that imports only interfaces of the platform"
        }
        Code::Overloaded => "retry after the time in Retry-After, with fewer concurrent requests",
        Code::Trap => "see member backtrace for where the function failed; nothing was written",
        Code::CpuLimit => {
            "reduce the function's computation, or raise cpu_ms in the manifest; nothing was written"
        }
        Code::MemoryLimit => {
            "use less memory, or raise memory_mib in the manifest; nothing was written"
        }
        Code::WriteLimit => {
            "write less per call, or raise the limit in the manifest; nothing was written"
        }
        Code::NoQuorum | Code::NotLeader => {
            "retry when a majority of the partition's hosts is available"
        }
        Code::Unavailable | Code::StaleClass | Code::Yield => {
            "retry; see GET /api/v1/cluster for the state of the hosts"
        }
        Code::Deadline => {
            "allow more time with X-Request-Timeout-Ms, and read the state before you retry"
        }
        Code::WallLimit => {
            "reduce the time that the function waits, or raise wall_ms in the manifest; nothing was written"
        }
        Code::CallTimeout => {
            "retry with the same Idempotency-Key; check why the called method did not answer in time"
        }
        Code::CallDepth => {
            "nest fewer calls, send a message instead, or raise call_depth in the manifest"
        }
        Code::DiskFull => "delete data, give the host more space, or add a host",
        Code::Suspended => "retry when an administrator has ended this",
        Code::NondeterministicRerun => {
            "let a method's calls depend only on its arguments and the object's state, not on time or random numbers"
        }
    }
}

#[cfg(test)]
#[path = "api_error_tests.rs"]
mod tests;
