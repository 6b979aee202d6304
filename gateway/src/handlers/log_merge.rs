//! `POST /cluster/merge`: replaces the logs of partitions by one new log.

use std::collections::BTreeSet;

use hyper::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::error::Code;
use oprc_types::limits::MIB_U64;
use oprc_types::wire::{Answer, MergeLogs, Op};
use schemars::JsonSchema;
use serde::Serialize;

use crate::handlers::audit::change_catalog;
use crate::handlers::host_reports::{log_sizes, read_statuses};
use crate::handlers::log_split::find_partition;
use crate::http::api_error::ApiError;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, json};

/// A merged log may have this part of the size at which hosts split it. The rest is room for growth and for estimates that vary.
const MERGED_SIZE_PERCENT_MAX: u64 = 75;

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
    check_size(context, &view, &logs).await?;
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

/// Fails if a host of these logs would soon split the merged one by its size. Hosts that do not respond are left out.
async fn check_size(
    context: &RequestContext<'_>,
    view: &CatalogView,
    logs: &[u64],
) -> Result<(), ApiError> {
    let alive = context.state.live_hosts();
    let placements = logs.iter().filter_map(|log| view.log(*log));
    let mut hosts: BTreeSet<_> = placements.flat_map(PartitionInfo::desired_hosts).collect();
    hosts.retain(|host| alive.contains(host));
    let reported = read_statuses(context, &hosts).await;
    let sizes = log_sizes(view, &reported);
    let bytes: u64 = logs.iter().filter_map(|log| sizes.get(log)).sum();
    let limits = reported
        .values()
        .filter_map(|status| status.split_log_bytes);
    let Some(split_bytes) = limits.min().filter(|limit| is_too_large(bytes, *limit)) else {
        return Ok(());
    };
    let detail = format!(
        "the merged log would have {} MiB, and hosts split a log beyond {} MiB; a merge may reach {MERGED_SIZE_PERCENT_MAX} % of that",
        bytes.div_ceil(MIB_U64),
        split_bytes / MIB_U64
    );
    Err(ApiError::new(Code::Conflict, detail).hint(
        "merge smaller logs (`oprc status` shows their sizes), or start all hosts with a larger --split-log-mib or with --split-logs false",
    ))
}

fn is_too_large(merged_bytes: u64, split_bytes: u64) -> bool {
    merged_bytes.saturating_mul(100) > split_bytes.saturating_mul(MERGED_SIZE_PERCENT_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_log_is_too_large_one_byte_past_three_quarters_of_the_limit() {
        assert!(!is_too_large(3 * MIB_U64, 4 * MIB_U64));
        assert!(is_too_large(3 * MIB_U64 + 1, 4 * MIB_U64));
    }
}
