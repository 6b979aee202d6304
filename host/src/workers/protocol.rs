//! The keys and JSON documents of `host/src/workers/README.md`. Pure.
//!
//! Values stay JSON text, so that no number loses digits on its way.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use oprc_mesh::ClientReply;
use oprc_types::access::user_id;
use oprc_types::error::{Code, Problem, excerpt};
use oprc_types::id::{NodeId, ObjectId};
use oprc_types::json::write_value;
use oprc_types::text::truncated;
use oprc_types::wire::PayloadForm;
use oprc_wasm::value::is_json;
use oprc_wasm::{CallContext, CallOutcome, CallOutput, Callee, TaskContext, check_result_size};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The version of the protocol. It changes only if a worker of the one before would go wrong.
const VERSION: u32 = 1;
/// The reply that says nothing.
pub(super) const EMPTY: &[u8] = b"{}";
/// Size of the backtrace of a crash. The rest is dropped.
const BACKTRACE_BYTES_MAX: usize = 8 * 1024;

/// Identifies a run. The worker chooses both parts, so it can repeat a `take` whose reply is lost.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct RunKey {
    pub(super) worker: String,
    pub(super) run: String,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Verb {
    Take,
    Heartbeat,
    Report,
}

/// The key expression of all requests to a host.
pub(super) fn requests_key(host: NodeId) -> String {
    format!("oprc/runs/{host}/**")
}

/// Parses the key of a request.
///
/// # Errors
/// `invalid`
pub(super) fn parse_key(key: &str) -> Result<(RunKey, Verb), Problem> {
    let parts: Vec<_> = key.split('/').collect();
    let (worker, run, verb) = match parts[..] {
        [_, _, _, worker, run, "take"] => (worker, run, Verb::Take),
        [_, _, _, worker, run, "heartbeat"] => (worker, run, Verb::Heartbeat),
        [_, _, _, worker, run, "report"] => (worker, run, Verb::Report),
        _ => {
            let detail = format!(
                "{} is not oprc/runs/HOST/WORKER/RUN/ with take, heartbeat or report",
                excerpt(key)
            );
            return Err(Problem::not_run(Code::Invalid, detail));
        }
    };
    let worker = worker.to_owned();
    let run = run.to_owned();
    Ok((RunKey { worker, run }, verb))
}

/// The payload of a `take`. Other members are ignored, so that a worker of any version learns why
/// it is refused.
#[derive(Deserialize)]
struct Take {
    protocol: u32,
}

/// Checks that the worker which has sent this `take` speaks the protocol of this host.
///
/// # Errors
/// `invalid`, with the remedy in the detail, because a worker gets no hint.
pub(super) fn check_version(payload: &[u8]) -> Result<(), Problem> {
    let reason = match serde_json::from_slice(payload) {
        Ok(Take { protocol: VERSION }) => return Ok(()),
        Ok(Take { protocol }) => format!("the worker speaks version {protocol}"),
        Err(_) => "`take` has no member `protocol` with a number".to_owned(),
    };
    let detail = format!(
        "this host speaks version {VERSION} of the worker protocol, but {reason}; give the worker \
         the SDK of the hosts' release, or upgrade the hosts"
    );
    Err(Problem::not_run(Code::Invalid, detail))
}

#[derive(Serialize)]
struct Taken<'a> {
    more: bool,
    run: RunDocument<'a>,
}

#[derive(Serialize)]
struct RunDocument<'a> {
    class: &'a str,
    function: &'a str,
    arguments: Option<&'a RawValue>,
    invocation: &'a str,
    user: Option<Cow<'a, str>>,
    claims: Option<&'a RawValue>,
    calling_class: Option<&'a str>,
    headers: BTreeMap<&'a str, &'a str>,
    timeout_ms: u64,
    may_write: bool,
    task: Option<TaskDocument<'a>>,
}

#[derive(Serialize)]
struct TaskDocument<'a> {
    id: &'a str,
    object: &'a str,
    key: &'a str,
    attempt: u32,
}

/// The reply to a `take`. `more` says whether further runs wait for the worker.
pub(super) fn taken(
    call: &CallContext,
    task: Option<&TaskContext>,
    time_left: Duration,
    more: bool,
) -> Bytes {
    let headers = call.headers.iter();
    let run = RunDocument {
        class: call.class.as_str(),
        function: call.method.as_str(),
        arguments: serde_json::from_slice(&call.payload).ok(),
        invocation: &call.invocation,
        user: (!call.caller.is_empty()).then(|| user_id(&call.caller)),
        claims: serde_json::from_slice(&call.claims).ok(),
        calling_class: call.calling_class.as_deref(),
        headers: headers
            .map(|header| (header.name.as_str(), header.value.as_str()))
            .collect(),
        timeout_ms: time_left.as_millis() as u64,
        // A write could wait for the method's object, and would remain if its turn fails.
        may_write: call.chain.iter().all(|caller| caller.object.is_none()),
        task: task.map(|task| TaskDocument {
            id: &task.id,
            object: task.owner.as_str(),
            key: &task.run.key,
            attempt: task.run.attempt,
        }),
    };
    let document = serde_json::to_vec(&Taken { more, run });
    document.unwrap_or_default().into()
}

/// What a worker has to say of a run, in the order of the members.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Report {
    pub(super) seq: u64,
    #[serde(default)]
    pub(super) logs: Vec<Line>,
    #[serde(default)]
    pub(super) output: Vec<Piece>,
    pub(super) call: Option<Call>,
    pub(super) end: Option<End>,
}

#[derive(Deserialize)]
pub(super) struct Line {
    pub(super) stream: Stream,
    pub(super) text: String,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Stream {
    Stdout,
    Stderr,
}

#[derive(Deserialize)]
pub(super) struct Piece {
    pub(super) topic: String,
    pub(super) payload: Box<RawValue>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Call {
    class: String,
    object: Option<String>,
    method: String,
    arguments: Option<Box<RawValue>>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum End {
    Value(Box<RawValue>),
    Error(Box<RawValue>),
    Invalid(String),
    Crash {
        message: String,
        #[serde(default)]
        backtrace: String,
    },
}

impl Call {
    /// Parses the names.
    ///
    /// # Errors
    /// `invalid`
    pub(super) fn into_callee(self) -> Result<Callee, Problem> {
        Ok(Callee {
            class: self.class.parse()?,
            object: self.object.as_deref().map(ObjectId::parse).transpose()?,
            method: self.method.parse()?,
            payload: self.arguments.map(into_text).unwrap_or_default().into(),
            is_as_caller: false,
        })
    }
}

impl End {
    /// The result of the run, as a guest would have it.
    pub(super) fn into_result(self, call: &CallContext) -> Result<CallOutput, Problem> {
        match self {
            Self::Value(value) => {
                check_result_size("the result", value.get().len(), call)?;
                Ok(CallOutput {
                    payload: Some(into_text(value).into()),
                    form: PayloadForm::Json,
                })
            }
            Self::Error(error) => {
                check_result_size("the function's error", error.get().len(), call)?;
                Err(Problem {
                    error: into_text(error),
                    ..Problem::new(Code::FunctionError, "the function returned an error")
                })
            }
            Self::Invalid(detail) => Err(Problem::new(Code::Invalid, detail).public()),
            Self::Crash { message, backtrace } => Err(Problem {
                backtrace: truncated(&backtrace, BACKTRACE_BYTES_MAX),
                ..Problem::new(Code::Trap, message)
            }),
        }
    }
}

pub(super) fn into_text(value: Box<RawValue>) -> String {
    Box::<str>::from(value).into_string()
}

/// The reply to a report with a call.
pub(super) fn called(outcome: &CallOutcome) -> Bytes {
    let mut json = Vec::new();
    match outcome {
        CallOutcome::Returned(value) => {
            let value: &[u8] = if value.is_empty() { b"null" } else { value };
            json.extend_from_slice(b"{\"value\":");
            // The generic handler returns any bytes.
            if str::from_utf8(value).is_ok_and(is_json) {
                json.extend_from_slice(value);
            } else {
                write_value(&mut json, value);
            }
        }
        CallOutcome::Failed(problem) => {
            json.extend_from_slice(b"{\"failure\":");
            json.extend(failure(problem));
        }
    }
    json.push(b'}');
    json.into()
}

#[derive(Serialize)]
struct FailureDocument<'a> {
    code: &'a str,
    detail: &'a str,
    error: Option<&'a RawValue>,
}

/// The document of a refused request, or of a failed call.
fn failure(problem: &Problem) -> Vec<u8> {
    let document = FailureDocument {
        code: problem.kind().as_str(),
        detail: &problem.detail,
        error: serde_json::from_str(&problem.error).ok(),
    };
    serde_json::to_vec(&document).unwrap_or_default()
}

pub(super) fn reply(result: Result<Bytes, Problem>) -> ClientReply {
    match result {
        Ok(payload) => ClientReply::Success {
            payload,
            encoding: Some("application/json"),
            attachment: Vec::new(),
        },
        Err(problem) => ClientReply::Error(failure(&problem)),
    }
}
