//! `/cluster/archive`, for `oprc backup archive`: POST finds a mark, GET reads the entries up to it, and PUT lets the hosts keep
//! the entries after it.
//!
//! The audit log records none of them. An archiver repeats them every few seconds, which would displace its other records.

use hyper::StatusCode;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{
    Answer, BackupResult, BackupStep, BackupStepResult, Empty, LogPosition, PinEntries, ReadEntries,
};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::handlers::backup::{PIECE_END, operation, run_step, take_states};
use crate::http::api_error::ApiError;
use crate::http::request::body::RequestBody;
use crate::http::request::path_params::parse_node;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, OCTETS, bytes, empty, json};

/// Maximum size of a [`PinRequest`]: enough for 20,000 logs.
const BODY_BYTES_MAX: usize = 1024 * 1024;

/// What the archive has already.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PinRequest {
    /// The last archived entry of each log. The hosts keep all entries of other logs.
    logs: Vec<ArchivedEntry>,
}

/// An entry of a log.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ArchivedEntry {
    /// The Raft group; 0 is the catalog.
    log: u64,
    /// The index of the entry.
    index: u64,
}

/// `POST /cluster/archive`. Commits wait for some milliseconds. There is one attempt, because the archiver repeats it anyway.
pub(crate) async fn mark(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let number = rand::random();
    let pause = operation(number, BackupStep::PauseForMark(Empty {}));
    let report = operation(number, BackupStep::Mark(Empty {}));
    Ok(json(
        StatusCode::OK,
        &take_states(context, pause, report).await?,
    )?)
}

/// `PUT /cluster/archive`. Succeeds if any host answers: the others matter only if they lead a log later.
pub(crate) async fn pin(
    context: &RequestContext<'_>,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let body = context.read_json(body, BODY_BYTES_MAX).await?;
    let request: PinRequest = serde_json::from_slice(&body.bytes).map_err(|error| {
        ApiError::invalid(format!("invalid request body: {error}"))
            .hint("send {\"logs\": [{\"log\": LOG, \"index\": INDEX}]}")
    })?;
    let position = |ArchivedEntry { log, index }| LogPosition { log, index };
    let archived = request.logs.into_iter().map(position).collect();
    let pin = operation(0, BackupStep::PinEntries(PinEntries { archived }));
    let mut failure = Problem::new(Code::Unavailable, "no host is reachable");
    for (_, answer) in run_step(context, context.state.live_hosts(), pin).await {
        match answer {
            Ok(_) => return Ok(empty(StatusCode::NO_CONTENT)),
            Err(problem) => failure = problem,
        }
    }
    Err(failure.into())
}

/// `GET /cluster/archive`: returns the first entries of a range.
pub(crate) async fn read(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), &["host", "log", "first", "last", "term"])?;
    let missing = || ApiError::invalid("the query needs `host`, `log`, `first` and `last`");
    let host = parse_node(query.one("host")?.ok_or_else(missing)?)?;
    let read = ReadEntries {
        log: query.number("log")?.ok_or_else(missing)?,
        first: query.number("first")?.ok_or_else(missing)?,
        last: query.number("last")?.ok_or_else(missing)?,
        term_before: query.number("term")?,
    };
    if read.first > read.last {
        return Err(ApiError::invalid("`first` must be at most `last`"));
    }
    let read = operation(0, BackupStep::ReadEntries(read));
    let answer = context
        .state
        .mesh
        .call(host, read, context.deadline.at)
        .await?;
    let Answer::Backup(BackupResult {
        result: Some(BackupStepResult::Entries(read)),
    }) = answer
    else {
        return Err(ApiError::unexpected_answer());
    };
    let mut response = bytes(StatusCode::OK, OCTETS, read.entries);
    response.headers_mut().insert(PIECE_END, read.last.into());
    Ok(response)
}
