//! `POST /cluster/merge`: replaces the logs of partitions by one new log.

use std::collections::BTreeSet;

use hyper::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::catalog::PartitionInfo;
use oprc_types::error::Code;
use oprc_types::wire::{Answer, MergeLogs, Op};
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::audit::change_catalog;
use crate::handlers::log_split::find_partition;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// A merge that has begun.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "BegunMerge")]
pub(crate) struct BegunMergeDocument {
    /// The numbers of the logs that are merged.
    logs: Vec<u64>,
    /// The number of partitions that will share the new log.
    partitions: u64,
}

/// `POST /cluster/merge`. Responds once the catalog has recorded the merge; the partitions move within moments.
pub(crate) async fn merge(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let query = Query::parse(context.query(), &["partition"])?;
    let view = context.state.catalog();
    let mut logs = BTreeSet::new();
    for name in query.all("partition") {
        if let Some(grid) = view.grid(name) {
            logs.extend(grid.partitions.iter().map(PartitionInfo::log_number));
        } else {
            logs.insert(find_partition(&view, name)?.log_number());
        }
    }
    let hint = "name a partition of each log, such as default/0 and default/8, or a whole grid";
    let logs: Vec<u64> = logs.into_iter().collect();
    match logs[..] {
        [] => return Err(ApiError::invalid("the parameter partition is missing").hint(hint)),
        [log] => {
            let detail = format!("these partitions have only one log, {log}");
            return Err(ApiError::new(Code::Conflict, detail).hint(hint));
        }
        _ => {}
    }
    let partitions = view
        .partitions()
        .filter(|info| logs.contains(&info.log_number()))
        .count() as u64;
    let op = Op::MergeLogs(MergeLogs { logs: logs.clone() });
    let answer = change_catalog(context, op, context.deadline.at, Idempotency::Natural).await?;
    let Answer::LogMerge(_) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    Ok(json(
        StatusCode::ACCEPTED,
        &BegunMergeDocument { logs, partitions },
    )?)
}
