//! Backups: `POST /cluster/backup` lets the hosts keep the states of all logs as of one time. `GET /cluster/backup` reads
//! them in pieces, and the components.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures::future::{join_all, ready};
use futures::stream::{FuturesUnordered, StreamExt as _};
use hyper::StatusCode;
use hyper::header::{HeaderName, HeaderValue};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{Digest, NodeId};
use oprc_types::wire::{
    Answer, BackupRequest, BackupResult, BackupStep, BackupStepResult, Empty, KeptState, Op,
    ReadChunk, ReadPiece,
};
use schemars::JsonSchema;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::handlers::audit::record;
use crate::http::api_error::ApiError;
use crate::http::request::path_params::parse_node;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, OCTETS, bytes, json};

/// Time for all hosts to take one step. A host commits nothing between the first and the second step, so this is shorter
/// than its longest pause.
const STEP_MAX: Duration = Duration::from_millis(800);
/// Attempts to get the states of all logs. A log may have no leader at the moment, or be split.
const ATTEMPTS_MAX: u32 = 5;
/// Pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The `after` of the next piece. Absent if there is no further content.
pub(super) const PIECE_END: HeaderName = HeaderName::from_static("oprc-piece-end");

/// States that the hosts keep for a backup, until no piece was read for five minutes or another backup begins.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Backup")]
pub(crate) struct BackupDocument {
    /// The number of the backup.
    backup: u64,
    #[serde(flatten)]
    mark: MarkDocument,
}

/// The states of all logs as of one time.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Mark")]
pub(crate) struct MarkDocument {
    /// The id of the cluster. A restore or recovery changes it.
    cluster: String,
    /// The time, by the clock of the host that leads the catalog, in milliseconds since the Unix epoch.
    time_ms: u64,
    /// The version of log entries that the hosts know. An older build cannot restore the backup.
    log_version: u32,
    /// One state for each log. All are of the same time.
    logs: Vec<LogDocument>,
    /// The SHA-256 digests of all components.
    components: Vec<String>,
}

/// The state of one log.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "BackupLog")]
struct LogDocument {
    /// The Raft group; 0 is the catalog.
    log: u64,
    /// The host that keeps the state.
    host: String,
    /// The term of the last entry that the state contains.
    term: u64,
    /// The index of this entry.
    index: u64,
    /// Whether several partitions can share the log.
    shared: bool,
}

impl LogDocument {
    fn new(host: NodeId, state: &KeptState) -> Self {
        let KeptState {
            log,
            term,
            index,
            is_shared: shared,
        } = *state;
        Self {
            log,
            host: host.to_string(),
            term,
            index,
            shared,
        }
    }
}

/// `POST /cluster/backup`. While the hosts take the states, commits wait for some milliseconds.
pub(crate) async fn create(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    record(context, &operation(0, BackupStep::Pause(Empty {}))).await?;
    let mut attempts = 1;
    loop {
        let backup = u64::from(rand::random::<u32>());
        let pause = operation(backup, BackupStep::Pause(Empty {}));
        let keep = operation(backup, BackupStep::KeepStates(Empty {}));
        match take_states(context, pause, keep).await {
            Ok(mark) => return Ok(json(StatusCode::CREATED, &BackupDocument { backup, mark })?),
            Err(error) if attempts == ATTEMPTS_MAX => return Err(error),
            Err(_) => attempts += 1,
        }
        sleep(RETRY_PAUSE).await;
    }
}

pub(super) fn operation(backup: u64, step: BackupStep) -> Op {
    Op::Backup(BackupRequest {
        backup,
        step: Some(step),
    })
}

/// Lets all hosts pause, and then report their states in the step `report`.
pub(super) async fn take_states(
    context: &RequestContext<'_>,
    pause: Op,
    report: Op,
) -> Result<MarkDocument, ApiError> {
    let paused = run_step(context, context.state.live_hosts(), pause).await;
    // Another host may pause too late. Then its states would be of a later time.
    let paused = paused
        .into_iter()
        .filter(|(_, answer)| answer.is_ok())
        .map(|(host, _)| host)
        .collect();
    let mut logs = BTreeMap::new();
    let mut catalog = None;
    let mut failure = None;
    for (host, answer) in run_step(context, paused, report).await {
        match answer {
            Ok(Answer::Backup(BackupResult {
                result: Some(BackupStepResult::Kept(kept)),
            })) => {
                logs.extend(
                    kept.logs
                        .iter()
                        .map(|state| (state.log, LogDocument::new(host, state))),
                );
                catalog = catalog.or(kept.catalog);
            }
            Ok(_) => return Err(ApiError::unexpected_answer()),
            Err(problem) => failure = Some(problem),
        }
    }
    let Some(catalog) =
        catalog.filter(|catalog| catalog.logs.iter().all(|log| logs.contains_key(log)))
    else {
        let no_leader = || Problem::new(Code::Unavailable, "a log has no leader at the moment");
        let problem = failure.unwrap_or_else(no_leader);
        return Err(problem
            .hint("`oprc status` shows the hosts and the leaders of all logs")
            .into());
    };
    logs.retain(|log, _| catalog.logs.contains(log));
    let digest = |bytes: &Bytes| Digest::from_bytes(bytes).map(|digest| digest.to_string());
    Ok(MarkDocument {
        cluster: format!("{:016x}", catalog.cluster),
        time_ms: catalog.time_ms,
        log_version: catalog.log_version,
        logs: logs.into_values().collect(),
        components: catalog
            .components
            .iter()
            .map(digest)
            .collect::<Result<_, _>>()?,
    })
}

/// Sends a step to hosts at the same time.
pub(super) async fn run_step(
    context: &RequestContext<'_>,
    hosts: BTreeSet<NodeId>,
    step: Op,
) -> Vec<(NodeId, Result<Answer, Problem>)> {
    let deadline = context.deadline.at.min(Instant::now() + STEP_MAX);
    let calls = hosts.into_iter().map(|host| {
        let call = context.state.mesh.call(host, step.clone(), deadline);
        async move { (host, call.await) }
    });
    join_all(calls).await
}

/// A part of a state or component.
struct Piece {
    content: Bytes,
    /// See [`PIECE_END`]; empty if it is absent.
    end: String,
}

/// `GET /cluster/backup`: returns the piece of a state or component that begins at `after`.
pub(crate) async fn read(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(
        context.query(),
        &["backup", "host", "log", "known", "component", "after"],
    )?;
    let piece = match query.one("component")? {
        Some(digest) => {
            read_component(
                context,
                &digest.parse()?,
                query.number("after")?.unwrap_or(0),
            )
            .await?
        }
        None => read_state(context, &query).await?,
    };
    let mut response = bytes(StatusCode::OK, OCTETS, piece.content);
    if !piece.end.is_empty()
        && let Ok(end) = HeaderValue::try_from(piece.end)
    {
        response.headers_mut().insert(PIECE_END, end);
    }
    Ok(response)
}

async fn read_state(context: &RequestContext<'_>, query: &Query<'_>) -> Result<Piece, ApiError> {
    let missing =
        || ApiError::invalid("the query needs `backup`, `host` and `log`, or `component`");
    let backup = query.number("backup")?.ok_or_else(missing)?;
    let host = parse_node(query.one("host")?.ok_or_else(missing)?)?;
    let log = query.number("log")?.ok_or_else(missing)?;
    let after = URL_SAFE_NO_PAD.decode(query.one("after")?.unwrap_or_default());
    let after = after.map_err(|_| ApiError::invalid("`after` is not the end of a piece"))?;
    let known = query.one("known")?.map(str::parse::<Digest>).transpose()?;
    let known = known
        .map(|digest| Bytes::copy_from_slice(digest.as_bytes()))
        .unwrap_or_default();
    let step = BackupStep::ReadPiece(ReadPiece {
        log,
        after: after.into(),
        known,
    });
    let answer = context
        .state
        .mesh
        .call(host, operation(backup, step), context.deadline.at)
        .await?;
    let Answer::Backup(BackupResult {
        result: Some(BackupStepResult::Piece(piece)),
    }) = answer
    else {
        return Err(ApiError::unexpected_answer());
    };
    Ok(Piece {
        content: piece.records,
        end: URL_SAFE_NO_PAD.encode(&piece.last_key),
    })
}

/// Asks all hosts at once, so that a stalled one does not hide the others.
async fn read_from_any_host(context: &RequestContext<'_>, read: &ReadChunk) -> Option<Answer> {
    let mesh = &context.state.mesh;
    let ask = |host| mesh.call(host, Op::ReadChunk(read.clone()), context.deadline.at);
    let answers: FuturesUnordered<_> = context.state.live_hosts().into_iter().map(ask).collect();
    answers.filter_map(|answer| ready(answer.ok())).next().await
}

async fn read_component(
    context: &RequestContext<'_>,
    digest: &Digest,
    offset: u64,
) -> Result<Piece, ApiError> {
    let read = ReadChunk {
        digest: Bytes::copy_from_slice(digest.as_bytes()),
        offset,
    };
    let op = |_| Op::ReadChunk(read.clone());
    let mut answer = context
        .state
        .call_admitted(
            Target::Catalog,
            context.deadline.at,
            Idempotency::Natural,
            op,
        )
        .await;
    // The leader may not have fetched the component yet.
    if matches!(&answer, Err(error) if error.problem().kind() == Code::NotFound) {
        answer = read_from_any_host(context, &read).await.ok_or_else(|| {
            let detail = format!("no live host provides component {digest}");
            ApiError::new(Code::NotFound, detail).hint(
                "start the stopped hosts, deploy the component again with --dry-run, or purge the class that has used it",
            )
        });
    }
    let Answer::ChunkRead(chunk) = answer? else {
        return Err(ApiError::unexpected_answer());
    };
    let length = chunk.data.len() as u64;
    let end = if length == 0 {
        String::new()
    } else {
        (offset + length).to_string()
    };
    Ok(Piece {
        content: chunk.data,
        end,
    })
}
