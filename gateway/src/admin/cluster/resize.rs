//! `/cluster/split` and `/cluster/merge`: changes which partitions share a log.
//!
//! Both respond once the catalog has recorded the change. The partitions move within moments.

use std::collections::BTreeSet;

use axum::http::StatusCode;
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::catalog::{CatalogView, PartitionInfo};
use oprc_types::error::Code;
use oprc_types::limits::MIB_U64;
use oprc_types::wire::{Answer, MergeLogs, Op, SplitLog};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::hosts::{log_sizes, read_statuses};
use crate::audit::change_catalog;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Query};

/// A merged log may have this part of the size at which hosts split it. The rest is room for growth and for estimates that vary.
const MERGED_SIZE_PERCENT_MAX: u64 = 75;

/// The log to split.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct SplitParams {
    /// One of the partitions that share the log: its grid and number, such as `default/3`.
    partition: String,
}

/// A split that has begun.
#[derive(Serialize, ToSchema)]
#[schema(as = BegunSplit)]
pub(crate) struct BegunSplitDocument {
    /// The number of the log that is split.
    log: u64,
    /// The number of partitions that shared it. Half of them move to a new log.
    partitions: u64,
}

/// Give half of the partitions that share a log a new one
#[utoipa::path(post, path = "/api/v1/cluster/split", operation_id = "splitLog", params(SplitParams),
    responses((status = 202, description = "The partitions move within moments.", body = BegunSplitDocument)))]
pub(crate) async fn split(
    context: Context,
    Query(params): Query<SplitParams>,
) -> Result<(StatusCode, Json<BegunSplitDocument>)> {
    let view = context.state.catalog();
    let log = find_partition(&view, &params.partition)?.log_number();
    let partitions = count_partitions(&view, &[log]);
    let op = Op::SplitLog(SplitLog { log, partitions });
    let Answer::LogSplit(_) = change_catalog(&context, op, Idempotency::Natural).await? else {
        return Err(ApiError::unexpected_answer());
    };
    let begun = BegunSplitDocument { log, partitions };
    Ok((StatusCode::ACCEPTED, Json(begun)))
}

/// The logs to merge.
#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(crate) struct MergeParams {
    /// A partition of each log, such as `default/3`. The name of a grid stands for all its partitions.
    partition: Vec<String>,
}

/// A merge that has begun.
#[derive(Serialize, ToSchema)]
#[schema(as = BegunMerge)]
pub(crate) struct BegunMergeDocument {
    /// The numbers of the logs that are merged.
    logs: Vec<u64>,
    /// The number of partitions that will share the new log.
    partitions: u64,
}

/// Replace the logs of partitions by one new log
#[utoipa::path(post, path = "/api/v1/cluster/merge", operation_id = "mergeLogs", params(MergeParams),
    responses((status = 202, description = "The partitions move within moments.", body = BegunMergeDocument)))]
pub(crate) async fn merge(
    context: Context,
    Query(params): Query<MergeParams>,
) -> Result<(StatusCode, Json<BegunMergeDocument>)> {
    let view = context.state.catalog();
    let mut logs = BTreeSet::new();
    for name in &params.partition {
        match view.grid(name) {
            Some(grid) => logs.extend(grid.partitions.iter().map(PartitionInfo::log_number)),
            None => logs.extend([find_partition(&view, name)?.log_number()]),
        }
    }
    let logs: Vec<u64> = logs.into_iter().collect();
    if let [log] = logs[..] {
        let detail = format!("these partitions have only one log, {log}");
        let hint = "name a partition of each log, such as default/0 and default/8, or a whole grid";
        return Err(ApiError::new(Code::Conflict, detail).hint(hint));
    }
    check_size(&context, &view, &logs).await?;
    let partitions = count_partitions(&view, &logs);
    let op = Op::MergeLogs(MergeLogs { logs: logs.clone() });
    let Answer::LogMerge(_) = change_catalog(&context, op, Idempotency::Natural).await? else {
        return Err(ApiError::unexpected_answer());
    };
    let begun = BegunMergeDocument { logs, partitions };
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

/// The number of partitions in these logs.
fn count_partitions(view: &CatalogView, logs: &[u64]) -> u64 {
    let logs_of_partitions = view.partitions().map(PartitionInfo::log_number);
    logs_of_partitions.filter(|log| logs.contains(log)).count() as u64
}

/// Fails if a host of these logs would soon split the merged one by its size. Hosts that do not respond are left out.
async fn check_size(context: &Context, view: &CatalogView, logs: &[u64]) -> Result<()> {
    let alive = context.state.live_hosts();
    let placements = logs.iter().filter_map(|log| view.log(*log));
    let mut hosts: BTreeSet<_> = placements.flat_map(PartitionInfo::desired_hosts).collect();
    hosts.retain(|host| alive.contains(host));
    let reported = read_statuses(context, hosts).await;
    let sizes = log_sizes(view, &reported);
    let bytes: u64 = logs.iter().filter_map(|log| sizes.get(log)).sum();
    let statuses = reported.values();
    let limits = statuses.filter_map(|status| status.split_log_bytes);
    let Some(split_bytes) = limits.min().filter(|limit| is_too_large(bytes, *limit)) else {
        return Ok(());
    };
    let detail = format!(
        "the merged log would have {} MiB, and hosts split a log beyond {} MiB; a merge may reach {MERGED_SIZE_PERCENT_MAX} % of that",
        bytes.div_ceil(MIB_U64),
        split_bytes / MIB_U64
    );
    let hint = "merge smaller logs (`oprc status` shows their sizes), or start all hosts with a larger --split-log-mib or with \
                --split-logs false";
    Err(ApiError::new(Code::Conflict, detail).hint(hint))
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
