//! Backups: `POST /cluster/backup` lets the hosts keep the states of all groups as of one time.
//! `GET /cluster/backup` reads them in pieces, and the components.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::http::{HeaderName, StatusCode};
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use oprc_mesh::Directory;
use oprc_mesh::cluster_client::Attempts;
use oprc_types::catalog::CATALOG_PARTITION;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::{Digest, GroupId, NodeId};
use oprc_types::wire::{
    InBackup, KeepStates, KeptState, KeptStates, Operation, PauseCommits, ReadChunk, ReadPiece,
};
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use utoipa::{IntoParams, ToSchema};

use crate::admin::requests::ask_hosts;
use crate::audit::record;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, OCTETS, Octets, Query, Segment, bytes, header_value};

/// Time for all hosts to take one step. A host commits nothing between the first and the second
/// step, so this is shorter than its longest pause.
pub(super) const STEP_MAX: Duration = Duration::from_millis(800);

/// Attempts to get the states of all groups. A group may have no leader at the moment, or be split.
const ATTEMPTS_MAX: u32 = 5;

/// Mean pause between two attempts. It is random, so that two backups that have blocked each other
/// do not meet again.
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// The `after` of the next piece. Absent if there is no further content.
const PIECE_END: HeaderName = HeaderName::from_static("oprc-piece-end");

/// States that the hosts keep for a backup, until no piece was read for five minutes.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Backup)]
pub struct BackupDocument {
    /// The number of the backup.
    pub backup: u64,
    #[serde(flatten)]
    pub restore_point: RestorePointDocument,
}

/// The states of all groups as of one time.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Mark)]
pub struct RestorePointDocument {
    /// The id of the cluster. A restore or recovery changes it.
    pub cluster: String,
    /// The time, by the clock of the host that leads the catalog, in milliseconds since the Unix
    /// epoch.
    pub time_ms: u64,
    /// The cluster version of the hosts. Only a program with this version can restore the backup.
    pub cluster_version: u32,
    /// One state for each group. All are of the same time.
    pub groups: Vec<GroupStateDocument>,
    /// The SHA-256 digests of all components.
    pub components: Vec<String>,
}

/// The state of one group.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = BackupGroup)]
pub struct GroupStateDocument {
    /// The Raft group; 0 is the catalog.
    #[schema(value_type = u64)]
    pub group: GroupId,
    /// The host that keeps the state.
    pub host: String,
    /// The term of the last entry that the state contains.
    pub term: u64,
    /// The index of this entry.
    pub index: u64,
}

/// Let the hosts keep their states for a backup
///
/// While the hosts take the states, commits wait for some milliseconds.
#[utoipa::path(post, path = "/api/v1/cluster/backup", operation_id = "createBackup",
    responses((status = 201, description = "The states that can be read.", body = BackupDocument)))]
pub(crate) async fn create(context: Context) -> Result<(StatusCode, Json<BackupDocument>)> {
    record(&context, &operation(0, PauseCommits {})).await?;
    let mut attempts = 1;
    loop {
        let backup = u64::from(rand::random::<u32>());
        let pause = operation(backup, PauseCommits {});
        let keep = operation(backup, KeepStates {});
        match take_states(&context, &pause, &keep).await {
            Ok(restore_point) => {
                return Ok((
                    StatusCode::CREATED,
                    Json(BackupDocument {
                        backup,
                        restore_point,
                    }),
                ));
            }
            Err(error) if attempts == ATTEMPTS_MAX => return Err(error),
            Err(_) => attempts += 1,
        }
        sleep(RETRY_PAUSE.mul_f64(0.5 + rand::random::<f64>())).await;
    }
}

pub(super) fn operation<S>(backup: u64, step: S) -> InBackup<S> {
    InBackup { backup, step }
}

/// The leaders of all groups, or all reachable hosts if a leader is unknown. Commits wait for the
/// slowest of these hosts, so mere followers are left out. A wrong guess only fails the attempt,
/// because the state of a group is then missing.
fn hosts_to_pause(directory: &Directory) -> BTreeSet<NodeId> {
    let catalog = directory.catalog();
    let partitions = catalog.partitions().map(|partition| partition.id);
    let leaders: Option<_> = partitions
        .chain([CATALOG_PARTITION])
        .map(|partition_id| directory.leader(partition_id))
        .collect();
    leaders.unwrap_or_else(|| directory.reachable_nodes())
}

/// Lets the leaders pause, and then report their states in the step `report`.
pub(super) async fn take_states(
    context: &Context,
    pause: &impl Operation,
    report: &impl Operation<Answer = KeptStates>,
) -> Result<RestorePointDocument> {
    let hosts = hosts_to_pause(context.state.mesh.directory());
    let mut answers = ask_hosts(context, hosts, pause, STEP_MAX).await;
    // Another host may pause too late. Then its states would be of a later time.
    answers.retain(|(_, answer)| answer.is_ok());
    let paused = answers.into_iter().map(|(host, _)| host).collect();
    let mut groups = BTreeMap::new();
    let mut catalog = None;
    let mut failure = Problem::new(Code::Unavailable, "a group has no leader at the moment");
    for (host, answer) in ask_hosts(context, paused, report, STEP_MAX).await {
        match answer {
            Ok(kept) => {
                let document = |state: &KeptState| GroupStateDocument {
                    group: state.group,
                    host: host.to_string(),
                    term: state.term,
                    index: state.index,
                };
                groups.extend(
                    kept.groups
                        .iter()
                        .map(|state| (state.group, document(state))),
                );
                catalog = catalog.or(kept.catalog);
            }
            Err(problem) => failure = problem,
        }
    }
    let complete = catalog.filter(|catalog| {
        catalog
            .groups
            .iter()
            .all(|group| groups.contains_key(group))
    });
    let hint = "`oprc status` shows the hosts and the leaders of all groups";
    let catalog = complete.ok_or_else(|| failure.hint(hint))?;
    groups.retain(|group, _| catalog.groups.contains(group));
    Ok(RestorePointDocument {
        cluster: format!("{:016x}", catalog.cluster),
        time_ms: catalog.time_ms,
        cluster_version: catalog.cluster_version,
        groups: groups.into_values().collect(),
        components: catalog.components.iter().map(hex::encode).collect(),
    })
}

/// The piece of a state or component to read.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct PieceParams {
    /// The number of the backup.
    backup: Option<u64>,
    /// The host that keeps the state of the group.
    #[param(pattern = "^[0-9A-Fa-f]{1,16}$")]
    host: Option<String>,
    /// The group.
    #[param(value_type = Option<u64>)]
    group: Option<GroupId>,
    /// The digest of a component.
    #[param(pattern = "^[0-9a-f]{64}$")]
    component: Option<String>,
    /// `Oprc-Piece-End` of the piece before.
    after: Option<String>,
    /// The SHA-256 of a piece that the client has already. If this is the piece, the body is empty.
    #[param(pattern = "^[0-9a-f]{64}$")]
    known: Option<String>,
}

/// Read a piece of a backup
///
/// The query has either `component`, or `backup`, `host` and `group`, as in the response of
/// `createBackup`.
#[utoipa::path(get, path = "/api/v1/cluster/backup", operation_id = "readBackup", params(PieceParams),
    responses((status = 200, description = "A part of the state or component.", body = Octets, content_type = "application/octet-stream",
        headers(("Oprc-Piece-End")))))]
pub(crate) async fn read(context: Context, Query(params): Query<PieceParams>) -> Result<Response> {
    let Some(digest) = &params.component else {
        return read_state(&context, params).await;
    };
    let offset = params.after.map_or(Ok(0), |after| after.parse());
    let offset = offset.map_err(|_| invalid_after())?;
    read_component(&context, digest.parse()?, offset).await
}

fn invalid_after() -> ApiError {
    ApiError::invalid("`after` is not the end of a piece")
}

/// A piece, and where it ends. `end` is empty if there is no further content.
pub(super) fn piece_response(content: Bytes, end: String) -> Result<Response> {
    let mut response = bytes(OCTETS, content);
    if !end.is_empty() {
        response.headers_mut().insert(PIECE_END, header_value(end)?);
    }
    Ok(response)
}

async fn read_state(context: &Context, params: PieceParams) -> Result<Response> {
    let (Some(backup), Some(host), Some(group)) = (params.backup, params.host, params.group) else {
        let detail = "the query needs `backup`, `host` and `group`, or `component`";
        return Err(ApiError::invalid(detail));
    };
    let host = NodeId::from_text(&host)?;
    let after = URL_SAFE_NO_PAD.decode(params.after.unwrap_or_default());
    let after = after.map_err(|_| invalid_after())?.into();
    let known = match params.known {
        Some(digest) => Bytes::copy_from_slice(digest.parse::<Digest>()?.as_bytes()),
        None => Bytes::new(),
    };
    let step = ReadPiece {
        group,
        after,
        known,
    };
    let mesh = &context.state.mesh;
    let deadline = context.deadline.at;
    let piece = mesh
        .request(host, operation(backup, step), deadline)
        .await?;
    piece_response(piece.records, URL_SAFE_NO_PAD.encode(&piece.last_key))
}

async fn read_component(context: &Context, digest: Digest, offset: u64) -> Result<Response> {
    let op = ReadChunk {
        digest: Bytes::copy_from_slice(digest.as_bytes()),
        offset,
    };
    // A host may not have fetched the component yet, or its file may be damaged or unreadable.
    let mesh = &context.state.mesh;
    let deadline = context.deadline.at;
    let hosts = context.state.cluster.catalog_hosts(deadline).await?;
    let ask = |host, until| mesh.request(host, op.clone(), until);
    let answer = Attempts::new(mesh)
        .first_success(hosts, deadline, ask)
        .await;
    let chunk = answer.map_err(|problem| {
        if !matches!(problem.kind(), Code::NotFound | Code::Internal) {
            return ApiError::from(problem).execution(Execution::NotRun);
        }
        let detail = format!("no live host provides component {digest}");
        ApiError::new(Code::NotFound, detail)
            .hint("start the stopped hosts, deploy the component again with --dry-run, or purge the class that has used it")
    })?;
    let end = (!chunk.data.is_empty()).then(|| (offset + chunk.data.len() as u64).to_string());
    piece_response(chunk.data, end.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use oprc_types::catalog::{CatalogView, Grid, PartitionInfo};
    use oprc_types::id::PartitionId;

    use super::*;

    #[test]
    fn followers_pause_only_while_a_leader_is_unknown() {
        let directory = Directory::default();
        let partitions = vec![PartitionInfo {
            id: PartitionId(7),
            ..PartitionInfo::default()
        }];
        directory.update_catalog(Arc::new(CatalogView {
            revision: 1,
            grids: vec![Grid {
                partitions,
                ..Grid::default()
            }],
            ..CatalogView::default()
        }));
        (1..=3).for_each(|node| directory.add_live_node(NodeId(node)));
        directory.record_success(PartitionId(7), NodeId(1));
        assert_eq!(hosts_to_pause(&directory), [1, 2, 3].map(NodeId).into());
        directory.record_success(CATALOG_PARTITION, NodeId(2));
        assert_eq!(hosts_to_pause(&directory), [1, 2].map(NodeId).into());
    }
}
