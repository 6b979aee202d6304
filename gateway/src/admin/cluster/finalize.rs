//! `/cluster/finalize`: ends an upgrade by raising the active cluster version.

use oprc_mesh::cluster_client::Idempotency;
use oprc_types::wire::Finalize;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::audit::change_catalog;
use crate::context::Context;
use crate::error::Result;
use crate::http::Json;

/// The result of finalising an upgrade.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Finalized)]
pub struct FinalizedDocument {
    /// The active cluster version.
    pub cluster_version: u32,
    /// The one that was active before; the same if nothing has changed.
    pub previous_version: u32,
}

/// Make the newest cluster version of the hosts the active one
///
/// Afterwards, no host can go back to a release without it. Fails with `conflict` while a host or
/// a connected gateway lacks it.
#[utoipa::path(post, path = "/api/v1/cluster/finalize", operation_id = "finalizeCluster",
    responses((status = 200, description = "The version is active.", body = FinalizedDocument)))]
pub(crate) async fn finalize(context: Context) -> Result<Json<FinalizedDocument>> {
    let finalized = change_catalog(&context, Finalize {}, Idempotency::Idempotent).await?;
    Ok(Json(FinalizedDocument {
        cluster_version: finalized.active,
        previous_version: finalized.previous,
    }))
}
