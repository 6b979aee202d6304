//! The hosts: drains one, returns it to service or removes it from the cluster, and reads what they
//! report.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use oprc_mesh::cluster_client::Idempotency;
use oprc_types::catalog::{CatalogView, Node, NodeState};
use oprc_types::id::{GroupId, NodeId, PartitionId};
use oprc_types::wire::{NodeStatus, ReadStatus, SetHost};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::admin::requests::{ask_hosts, await_revision};
use crate::audit::change_catalog;
use crate::context::Context;
use crate::error::Result;
use crate::http::{Json, Path};

/// Timeout for the status of a host.
const STATUS_TIMEOUT: Duration = Duration::from_secs(1);

type HostResult = Result<Json<HostStateDocument>>;
/// The status of each host that has responded.
pub(super) type Reports = HashMap<NodeId, NodeStatus>;

/// The new state of a host.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = HostChange)]
pub struct HostStateDocument {
    pub id: String,
    /// The state in the catalog. `GET /api/v1/cluster` shows the progress, such as moved
    /// partitions.
    #[schema(pattern = "^(draining|live|removed)$")]
    pub state: String,
    /// False if the host had this state before the request.
    pub changed: bool,
}

/// Move all partitions of a host to other hosts
#[utoipa::path(post, path = "/api/v1/cluster/hosts/{host}/drain", operation_id = "drainHost",
    responses((status = 200, description = "The new state of the host.", body = HostStateDocument)))]
pub(crate) async fn drain(context: Context, Path(host): Path<NodeId>) -> HostResult {
    change(&context, host, NodeState::Draining, "draining").await
}

/// Return a drained host to service
#[utoipa::path(post, path = "/api/v1/cluster/hosts/{host}/undrain", operation_id = "undrainHost",
    responses((status = 200, description = "The new state of the host.", body = HostStateDocument)))]
pub(crate) async fn undrain(context: Context, Path(host): Path<NodeId>) -> HostResult {
    change(&context, host, NodeState::Live, "live").await
}

/// Remove a host permanently
#[utoipa::path(post, path = "/api/v1/cluster/hosts/{host}/remove", operation_id = "removeHost",
    responses((status = 200, description = "The new state of the host.", body = HostStateDocument)))]
pub(crate) async fn remove(context: Context, Path(host): Path<NodeId>) -> HostResult {
    change(&context, host, NodeState::Removed, "removed").await
}

/// Responds once the catalog has the `wanted` state, which has this `name`. The partitions move
/// later.
async fn change(
    context: &Context,
    host: NodeId,
    wanted: NodeState,
    name: &'static str,
) -> HostResult {
    // The reply of the catalog cannot tell this: an earlier attempt of this request may have made
    // the change.
    let before = context.state.catalog().node(host).map(Node::state);
    let op = SetHost {
        node: host.0,
        state: wanted as i32,
    };
    let set = change_catalog(context, op, Idempotency::Idempotent).await?;
    await_revision(context, set.revision, None).await;
    Ok(Json(HostStateDocument {
        id: host.to_string(),
        state: name.to_owned(),
        changed: before != Some(wanted),
    }))
}

/// Returns the status of each of these hosts that responds in time.
pub(super) async fn read_statuses(context: &Context, hosts: BTreeSet<NodeId>) -> Reports {
    let answers = ask_hosts(context, hosts, &ReadStatus {}, STATUS_TIMEOUT).await;
    answers
        .into_iter()
        .filter_map(|(host, status)| Some((host, status.ok()?)))
        .collect()
}

/// The size in bytes of each group that a host has measured. Each partition counts with its largest
/// replica: hosts compact at different times, and any of them can become the leader.
pub(super) fn group_sizes(view: &CatalogView, reported: &Reports) -> HashMap<GroupId, u64> {
    let mut largest: HashMap<PartitionId, Option<u64>> = HashMap::new();
    for replica in reported.values().flat_map(|status| &status.replicas) {
        let bytes = largest.entry(replica.partition).or_default();
        *bytes = replica.size_bytes.max(*bytes);
    }
    let mut sizes = HashMap::new();
    for info in view.partitions() {
        if let Some(Some(bytes)) = largest.get(&info.id) {
            *sizes.entry(info.group).or_default() += bytes;
        }
    }
    sizes
}
