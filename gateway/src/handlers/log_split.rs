//! `POST /cluster/split`: splits the log that a partition shares with others.

use hyper::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::error::Code;
use oprc_types::wire::{Answer, Op, SplitLog};
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::audit::change_catalog;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// A split that has begun.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "BegunSplit")]
pub(crate) struct BegunSplitDocument {
    /// The number of the log that is split.
    log: u64,
    /// The number of partitions that shared it. Half of them move to a new log.
    partitions: u64,
}

/// `POST /cluster/split`. Responds once the catalog has recorded the split; the partitions move within moments.
pub(crate) async fn split(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), &["partition"])?;
    let name = query.one("partition")?.unwrap_or_default();
    let view = context.state.catalog();
    let log = find_partition(&view, name)?.log_number();
    let partitions = view
        .partitions()
        .filter(|info| info.log_number() == log)
        .count() as u64;
    let op = Op::SplitLog(SplitLog { log, partitions });
    let answer = change_catalog(context, op, context.deadline.at, Idempotency::Natural).await?;
    let Answer::LogSplit(_) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    Ok(json(
        StatusCode::ACCEPTED,
        &BegunSplitDocument { log, partitions },
    )?)
}

/// The partition with a name such as `default/3`.
///
/// # Errors
/// `not-found`
pub(super) fn find_partition<'v>(
    view: &'v CatalogView,
    name: &str,
) -> Result<&'v PartitionInfo, ApiError> {
    let found = name.split_once('/').and_then(|(grid, index)| {
        view.grid(grid)?
            .partitions
            .get(index.parse::<usize>().ok()?)
    });
    found.ok_or_else(|| {
        ApiError::new(Code::NotFound, format!("there is no partition {name:?}")).hint(
            "name one partition by its grid and index, such as default/3; `oprc status` lists them",
        )
    })
}
