//! Reads the status of hosts, and derives the sizes of logs from it.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::CatalogView;
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Empty, NodeStatus, Op};
use tokio::time::Instant;

use crate::http::request_context::RequestContext;

/// Timeout for the status of a host.
const STATUS_MS: u64 = 1_000;

/// Returns the status of each of these hosts that responds in time.
pub(super) async fn read_statuses(
    context: &RequestContext<'_>,
    hosts: &BTreeSet<NodeId>,
) -> HashMap<NodeId, NodeStatus> {
    let mesh = &context.state.mesh;
    let deadline = context
        .deadline
        .at
        .min(Instant::now() + Duration::from_millis(STATUS_MS));
    let requests = hosts.iter().map(|&node| async move {
        match mesh.call(node, Op::ReadStatus(Empty {}), deadline).await {
            Ok(Answer::Status(status)) => Some((node, status)),
            Ok(_) | Err(_) => None,
        }
    });
    join_all(requests).await.into_iter().flatten().collect()
}

/// The size in bytes of each log that a host has measured. Each partition counts with its largest replica: hosts compact
/// at different times, and any of them can become the leader.
pub(super) fn log_sizes(
    view: &CatalogView,
    reported: &HashMap<NodeId, NodeStatus>,
) -> HashMap<u64, u64> {
    let mut largest: HashMap<u64, Option<u64>> = HashMap::new();
    for replica in reported.values().flat_map(|status| &status.replicas) {
        let bytes = largest.entry(replica.group).or_default();
        *bytes = replica.size_bytes.max(*bytes);
    }
    let mut sizes: HashMap<u64, u64> = HashMap::new();
    for info in view.partitions() {
        if let Some(Some(bytes)) = largest.get(&info.group) {
            *sizes.entry(info.log_number()).or_default() += bytes;
        }
    }
    sizes
}
