//! `/cluster/archive`, for `oprc backup archive`: POST finds a restore point, GET reads the entries
//! up to it, and PUT lets the hosts keep the entries after it.
//!
//! The audit log records none of them. An archiver repeats them every few seconds, which would
//! displace its other records.

use axum::http::StatusCode;
use axum::response::Response;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{GroupId, NodeId};
use oprc_types::wire::{LogPosition, PauseForRestorePoint, PinEntries, ReadEntries, ReportStates};
use serde::Deserialize;
use utoipa::{IntoParams, ToSchema};

use super::backup::{RestorePointDocument, STEP_MAX, operation, piece_response, take_states};
use crate::admin::requests::ask_hosts;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Octets, Query, Segment};

/// Maximum size of a [`PinRequest`]: enough for 20,000 groups.
pub(crate) const BODY_BYTES_MAX: usize = 1024 * 1024;

/// What the archive has already.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct PinRequest {
    /// The last archived entry of each group. The hosts keep all entries of other groups.
    groups: Vec<ArchivedEntry>,
}

/// An entry of a group.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ArchivedEntry {
    /// The Raft group; 0 is the catalog.
    #[schema(value_type = u64)]
    group: GroupId,
    /// The index of the entry.
    index: u64,
}

/// Find the positions of all groups as of one time
///
/// Commits wait for some milliseconds. There is one attempt, because the archiver repeats it
/// anyway.
#[utoipa::path(post, path = "/api/v1/cluster/archive", operation_id = "markGroups",
    responses((status = 200, description = "The restore point.", body = RestorePointDocument)))]
pub(crate) async fn restore_point(context: Context) -> Result<Json<RestorePointDocument>> {
    let number = rand::random();
    let pause = operation(number, PauseForRestorePoint {});
    let report = operation(number, ReportStates {});
    take_states(&context, &pause, &report).await.map(Json)
}

/// Let the hosts keep the entries that are not archived yet
///
/// Succeeds if any host answers: the others matter only if they lead a group later.
#[utoipa::path(put, path = "/api/v1/cluster/archive", operation_id = "pinLogEntries", request_body = PinRequest,
    responses((status = 204, description = "The hosts keep them for ten minutes.")))]
pub(crate) async fn pin(context: Context, Json(request): Json<PinRequest>) -> Result<StatusCode> {
    let position = |ArchivedEntry { group, index }| LogPosition { group, index };
    let archived = request.groups.into_iter().map(position).collect();
    let pin = operation(0, PinEntries { archived });
    let mut failure = Problem::new(Code::Unavailable, "no host is reachable");
    for (_, answer) in ask_hosts(&context, context.state.live_hosts(), &pin, STEP_MAX).await {
        match answer {
            Ok(_) => return Ok(StatusCode::NO_CONTENT),
            Err(problem) => failure = problem,
        }
    }
    Err(failure.into())
}

/// A range of entries.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct EntryRange {
    /// A host with a replica of the group.
    #[param(pattern = "^[0-9A-Fa-f]{1,16}$")]
    host: String,
    /// The group.
    #[param(value_type = u64)]
    group: GroupId,
    /// The index of the first entry.
    first: u64,
    /// The index of the last entry.
    last: u64,
    /// The term that the entry before `first` must have.
    term: Option<u64>,
}

/// Read committed entries of a group
///
/// `Oprc-Piece-End` is the index of the last entry in the response.
#[utoipa::path(get, path = "/api/v1/cluster/archive", operation_id = "readLogEntries", params(EntryRange),
    responses((status = 200, description = "The first entries of the range.", body = Octets, content_type = "application/octet-stream",
        headers(("Oprc-Piece-End")))))]
pub(crate) async fn read(context: Context, Query(range): Query<EntryRange>) -> Result<Response> {
    let host = NodeId::from_text(&range.host)?;
    if range.first > range.last {
        return Err(ApiError::invalid("`first` must be at most `last`"));
    }
    let step = ReadEntries {
        group: range.group,
        first: range.first,
        last: range.last,
        term_before: range.term,
    };
    let mesh = &context.state.mesh;
    let deadline = context.deadline.at;
    let read = mesh.request(host, operation(0, step), deadline).await?;
    piece_response(read.entries, read.last.to_string())
}
