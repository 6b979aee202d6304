//! `/cluster/split`: changes which partitions share a group.
//!
//! It responds once the catalog has recorded the change. The partitions move within moments.

use axum::http::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::error::Code;
use oprc_types::id::GroupId;
use oprc_types::wire::SplitGroup;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::audit::change_catalog;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Query};

/// The group to split.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SplitParams {
    /// One of the partitions that share the group: its grid and number, such as `default/3`.
    partition: String,
}

/// A split that has begun.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = BegunSplit)]
pub struct BegunSplitDocument {
    /// The number of the group that is split.
    #[schema(value_type = u64)]
    pub group: GroupId,
    /// The number of partitions that shared it. Half of them move to a new group.
    pub partitions: u64,
}

/// Give half of the partitions that share a group a new one
#[utoipa::path(post, path = "/api/v1/cluster/split", operation_id = "splitGroup", params(SplitParams),
    responses((status = 202, description = "The partitions move within moments.", body = BegunSplitDocument)))]
pub(crate) async fn split(
    context: Context,
    Query(params): Query<SplitParams>,
) -> Result<(StatusCode, Json<BegunSplitDocument>)> {
    let view = context.load_catalog().await?;
    let group = find_partition(&view, &params.partition)?.group;
    let partitions = view.partitions().filter(|info| info.group == group).count() as u64;
    let op = SplitGroup { group, partitions };
    change_catalog(&context, op, Idempotency::Idempotent).await?;
    let begun = BegunSplitDocument { group, partitions };
    Ok((StatusCode::ACCEPTED, Json(begun)))
}

/// The partition with a name such as `default/3`.
fn find_partition<'v>(view: &'v CatalogView, name: &str) -> Result<&'v PartitionInfo> {
    let find = |(grid, index): (&str, &str)| {
        let index: usize = index.parse().ok()?;
        view.grid(grid)?.partitions.get(index)
    };
    name.split_once('/').and_then(find).ok_or_else(|| {
        ApiError::new(Code::NotFound, format!("there is no partition {name:?}")).hint(
            "name one partition by its grid and index, such as default/3; `oprc status` lists them",
        )
    })
}
