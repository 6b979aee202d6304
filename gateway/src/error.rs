//! Errors as HTTP responses. Every error leaves the gateway as `application/problem+json` (RFC
//! 9457), with the status that `oprc_types::error` assigns to its code. Errors that exist only in
//! HTTP, such as an unsupported method or media type, set their own status and use the nearest
//! code.

use axum::Extension;
use axum::http::header::{
    ALLOW, CACHE_CONTROL, CONTENT_TYPE, RETRY_AFTER, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use axum::http::{HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::IdError;
use serde::Serialize;
use serde_json::value::RawValue;
use utoipa::ToSchema;
use utoipa::openapi::{Object, ObjectBuilder, Type};

/// Default `Retry-After` of overloaded responses.
const RETRY_AFTER_MS: u64 = 1_000;

/// Identifies the call in every response, also in failed ones. It equals the request's
/// `Idempotency-Key`, if there was one.
pub(crate) const INVOCATION_ID: HeaderName = HeaderName::from_static("oprc-invocation-id");

/// The response repeats the stored outcome of an earlier request; the call did not run again.
pub(crate) const IDEMPOTENCY_REPLAYED: HeaderName = HeaderName::from_static("idempotency-replayed");

/// The result of a request, or of a step of it.
pub(crate) type Result<T, E = ApiError> = std::result::Result<T, E>;

/// A failed request. Boxed, so that results with this error stay small.
#[derive(Debug, Clone)]
pub(crate) struct ApiError(Box<ErrorParts>);

#[derive(Debug, Clone)]
struct ErrorParts {
    problem: Problem,
    /// Replaces the status of the code.
    status: Option<StatusCode>,
    allow: Option<String>,
    invocation: Option<HeaderValue>,
    /// The last lines that the method printed before it trapped.
    output: Vec<String>,
    /// The texts are already those for an end user.
    is_redacted: bool,
    /// What only the log gets.
    cause: Option<String>,
}

impl From<Problem> for ApiError {
    fn from(problem: Problem) -> Self {
        Self(Box::new(ErrorParts {
            problem,
            status: None,
            allow: None,
            invocation: None,
            output: Vec::new(),
            is_redacted: false,
            cause: None,
        }))
    }
}

impl From<IdError> for ApiError {
    fn from(error: IdError) -> Self {
        Problem::from(error)
            .public()
            .hint("correct the name in the path or body")
            .into()
    }
}

/// The response only carries the error. The layer [`crate::layers::observe`] knows the operation
/// and the protocol, and renders it.
impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        (self.status_code(), Extension(self)).into_response()
    }
}

impl ApiError {
    /// An error that occurred in the gateway. End users can read it, unless it is `internal`.
    pub(crate) fn new(code: Code, detail: impl Into<String>) -> Self {
        Self::from(Problem {
            is_public: code != Code::Internal,
            ..Problem::new(code, detail)
        })
    }

    /// The request is malformed.
    pub(crate) fn invalid(detail: impl Into<String>) -> Self {
        Self::new(Code::Invalid, detail)
    }

    /// A limit does not admit the request, which has not run.
    pub(crate) fn overloaded(detail: impl Into<String>) -> Self {
        Self::new(Code::Overloaded, detail).execution(Execution::NotRun)
    }

    /// The resource does not support the method; `allow` lists the supported ones (RFC 9110,
    /// 15.5.6).
    pub(crate) fn method_not_allowed(method: &axum::http::Method, allow: String) -> Self {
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

    /// The answer of a host lacks a part that it must have, or has an invalid one.
    pub(crate) fn malformed_answer() -> Self {
        Problem::new(Code::Internal, "a host has sent a malformed answer")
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

    /// Adds the last lines that the method printed before it trapped.
    pub(crate) fn output(mut self, lines: Vec<String>) -> Self {
        self.0.output = lines;
        self
    }

    /// Adds a reason that the client must not learn.
    pub(crate) fn cause(mut self, cause: String) -> Self {
        self.0.cause = Some(cause);
        self
    }

    /// The reason for the log.
    pub(crate) fn logged_reason(&self) -> &str {
        self.0.cause.as_ref().unwrap_or(&self.0.problem.detail)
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

    /// Replaces the description of the error.
    pub(crate) fn map_problem(mut self, change: impl FnOnce(Problem) -> Problem) -> Self {
        self.0.problem = change(std::mem::take(&mut self.0.problem));
        self
    }

    /// Whether an end user may get the error as it is.
    pub(crate) fn is_public(&self) -> bool {
        self.0.is_redacted || self.0.problem.is_public
    }

    /// The id that an end user gets in place of the cause.
    pub(crate) fn redacted_id(&self) -> Option<&str> {
        self.invocation_id().filter(|_| self.0.is_redacted)
    }

    /// Replaces all texts that can tell of the code, the data or the hosts of a class. The method's
    /// own error stays, and so does all that a client needs to decide about a retry.
    pub(crate) fn redacted(mut self, detail: String, hint: &str) -> Self {
        self.0.problem = Problem {
            detail,
            hint: hint.to_owned(),
            operation: String::new(),
            subject: String::new(),
            backtrace: String::new(),
            ..std::mem::take(&mut self.0.problem)
        };
        self.0.is_redacted = true;
        self.output(Vec::new())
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

    /// The error as a member of another document.
    pub(crate) fn embedded_document(&self) -> Option<Box<RawValue>> {
        serde_json::value::to_raw_value(&self.members()).ok()
    }

    fn members(&self) -> ProblemDocument<'_> {
        let output = Some(self.0.output.as_slice()).filter(|lines| !lines.is_empty());
        let document = ProblemDocument::of(
            self.problem(),
            public(self.problem().kind()),
            self.status_code(),
        );
        let is_fault = !self.problem().is_public && self.problem().error.is_empty();
        ProblemDocument {
            output,
            invocation_id: self.invocation_id().filter(|_| is_fault),
            ..document
        }
    }

    /// The error as a response with its JSON document.
    pub(crate) fn into_problem_response(self) -> Response {
        let head = [
            (CONTENT_TYPE, "application/problem+json"),
            (X_CONTENT_TYPE_OPTIONS, "nosniff"),
        ];
        let mut response = (self.status_code(), head, self.document()).into_response();
        let ErrorParts {
            problem,
            allow,
            invocation,
            output,
            ..
        } = *self.0;
        let text = |is_set: bool, text| is_set.then(|| HeaderValue::from_static(text));
        let headers = [
            (
                RETRY_AFTER,
                retry_after_ms(&problem).map(|ms| ms.div_ceil(1_000).into()),
            ),
            (
                WWW_AUTHENTICATE,
                text(problem.kind() == Code::Unauthenticated, "Bearer"),
            ),
            (ALLOW, allow.and_then(|allow| allow.try_into().ok())),
            (INVOCATION_ID, invocation),
            (IDEMPOTENCY_REPLAYED, text(problem.replayed, "true")),
            // printed lines may contain secrets
            (CACHE_CONTROL, text(!output.is_empty(), "no-store")),
        ];
        let present = headers
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?)));
        response.headers_mut().extend(present);
        response
    }
}

/// The problem as a member of another document, such as the state of a deployment.
pub(crate) fn problem_document(problem: &Problem) -> Option<Box<RawValue>> {
    ApiError::from(problem.clone()).embedded_document()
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

/// The code that clients see. Codes that hosts use among themselves are mapped to their meaning for
/// clients.
pub(crate) fn public(code: Code) -> Code {
    match code {
        Code::NotLeader => Code::NoQuorum,
        Code::StaleClass | Code::Yield => Code::Unavailable,
        Code::NeedsCaller => Code::Internal,
        code => code,
    }
}

/// RFC 9457 with extension members.
#[derive(Serialize, ToSchema)]
#[schema(as = Problem)]
pub(crate) struct ProblemDocument<'a> {
    /// Short description of the code.
    title: &'a str,
    /// HTTP status
    status: u16,
    /// What went wrong, for people
    detail: &'a str,
    /// Error code for programs; codes are stable
    #[schema(schema_with = code_schema)]
    code: &'static str,
    /// Operation that failed
    operation: &'a str,
    /// Object, class or other resource that the operation was for
    subject: &'a str,
    /// Advice for the client
    hint: &'a str,
    /// Whether the request may have taken effect: `not-run` or `unknown`; absent if the code
    /// implies it
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<&'static str>,
    /// Error value that the method returned
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Value>)]
    error: Option<FunctionErrorDocument<'a>>,
    /// Id under which the logs have the cause; absent for the method's own error, and for a
    /// problem of the request
    #[serde(skip_serializing_if = "Option::is_none")]
    invocation_id: Option<&'a str>,
    /// Backtrace of a trap in the method
    #[serde(skip_serializing_if = "Option::is_none")]
    backtrace: Option<&'a str>,
    /// Last lines that a trapped method printed on standard error, if the caller may read the
    /// logs of the class
    #[serde(skip_serializing_if = "Option::is_none")]
    output: Option<&'a [String]>,
}

/// The schema of the codes that clients can see.
fn code_schema() -> Object {
    let codes = Code::ALL.iter().filter(|code| public(**code) == **code);
    ObjectBuilder::new()
        .schema_type(Type::String)
        .description(Some("Error code for programs; codes are stable"))
        .enum_values(Some(codes.map(|code| code.as_str())))
        .build()
}

/// Error value of a method: JSON if it parses as such, otherwise a string.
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
            StatusCode::BAD_GATEWAY if code != Code::WorkerLost => {
                "the response of the class is not allowed"
            }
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
            invocation_id: None,
        }
    }
}

/// Default advice for problems without their own.
const fn default_hint(code: Code) -> &'static str {
    match code {
        Code::Internal | Code::NeedsCaller => {
            "see the server's log; if it happens again, report it with the log"
        }
        Code::Invalid => "correct the request; the same request will fail again",
        Code::Unauthenticated => "send credentials",
        Code::Denied => "use credentials with this permission",
        Code::NotFound => "check the name; GET the parent path for a list of existing names",
        Code::Conflict => "read the current state, then decide whether to retry",
        Code::UniqueViolation => "use a value that no other object has",
        Code::MissingIndex => "declare the index in the manifest; the class's log has the lines",
        Code::ReentrantCall => {
            "break the cycle of calls between objects, or send a message instead"
        }
        Code::VersionMismatch => {
            "read the object again, apply the change to it, and send its new ETag in If-Match"
        }
        Code::PayloadTooLarge => "send a smaller body",
        Code::ObjectTooLarge => "list the fields instead: GET .../fields?limit=100",
        Code::FunctionError => "see member error for the error that the method returned",
        Code::IdempotencyMismatch => "use a new Idempotency-Key for another call",
        Code::KeyExpired => "read the state, and repeat the call under a new Idempotency-Key",
        Code::InvalidComponent => {
            "build a WebAssembly component that imports only interfaces of the platform"
        }
        Code::Overloaded => "retry after the time in Retry-After, with fewer concurrent requests",
        Code::Trap => "see member backtrace for where the method failed",
        Code::CpuLimit => "reduce the method's computation, or raise cpu_ms in the manifest",
        Code::MemoryLimit => "use less memory, or raise memory_mib in the manifest",
        Code::WriteLimit => "write less per call, or raise the limit in the manifest",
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
            "reduce the time that the method waits, or raise wall_ms in the manifest"
        }
        Code::CallTimeout => {
            "retry with the same Idempotency-Key; check why the called method did not answer in time"
        }
        Code::CallDepth => {
            "nest fewer calls, send a message instead, or raise call_depth in the manifest"
        }
        Code::DiskFull => "delete data, give the host more space, or add a host",
        Code::Suspended => "retry when an administrator has ended this",
        Code::NoWorker => "start a worker for the function, and retry",
        Code::WorkerLost => "see the worker's log, and read the state before you retry",
        Code::NondeterministicReplay => {
            "let a method's calls depend only on its arguments and the object's state, not on time or random numbers"
        }
    }
}

#[cfg(test)]
#[path = "error_tests.rs"]
mod tests;
