//! `POST /cluster/backup-times`: the commands of `oprc backup` report what they have stored. Only
//! the client knows whether a backup has reached its location.

use axum::http::StatusCode;
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::version::Feature;
use oprc_types::wire::RecordBackup;
use serde::Deserialize;
use utoipa::ToSchema;

use crate::context::Context;
use crate::error::Result;
use crate::http::Json;

/// What a client has stored.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct StoredBackup {
    /// True for a segment of the archive, and false for a complete backup.
    is_archive: bool,
}

/// Record that a backup or a segment of the archive is stored
///
/// The state of the cluster and the metrics show the time of the last report of each kind.
#[utoipa::path(post, path = "/api/v1/cluster/backup-times", operation_id = "recordBackup", request_body = StoredBackup,
    responses((status = 204, description = "The time is recorded.")))]
pub(crate) async fn record(
    context: Context,
    Json(StoredBackup { is_archive }): Json<StoredBackup>,
) -> Result<StatusCode> {
    let active = context.load_catalog().await?.version();
    active.require(Feature::BackupTimes, "recording the time of a backup")?;

    let operation = |_| RecordBackup { is_archive };
    context
        .call(Target::Catalog, Idempotency::Idempotent, operation)
        .await?;
    Ok(StatusCode::NO_CONTENT)
}
