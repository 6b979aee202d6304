//! Finds detours: live hosts that forward calls to members to which this process has no link.
//!
//! The process reads the catalog of each such member through one live host after another. An answer
//! proves the detour, and names the partitions that the member leads. Calls use only proven
//! detours: one that was forwarded to a dead host would end with an unknown outcome.

use std::collections::BTreeSet;
use std::sync::Weak;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::catalog::NodeState;
use oprc_types::id::NodeId;
use tokio::time::{Instant, timeout};

use super::mesh_node::{CatalogSource, MeshNode};

/// The pause between two rounds, unless the live hosts change.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long a member may take to answer through another host.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

/// Keeps the detours of the directory up to date, until the process leaves the mesh.
pub(crate) async fn run(own: Weak<MeshNode>) {
    let Some(mut live_nodes) = own.upgrade().map(|own| own.directory.watch_live_nodes()) else {
        return;
    };
    for round in 0..usize::MAX {
        let _ = timeout(INTERVAL, live_nodes.changed()).await;
        let Some(own) = own.upgrade() else { return };
        let mut others = live_nodes.borrow_and_update().clone();
        others.retain(|node| Some(*node) != own.id);
        let catalog = own.directory.catalog();
        let unlinked = catalog
            .nodes
            .iter()
            .filter(|node| node.state() != NodeState::Removed)
            .map(|node| NodeId(node.id))
            .filter(|node| Some(*node) != own.id && !others.contains(node));
        let found = join_all(unlinked.map(|node| probe(&own, node, &others, round))).await;
        own.directory
            .set_detours(found.into_iter().flatten().collect());
    }
}

/// Tries the present detour to `node`, or else the host of `others` whose turn it is. Returns
/// `node` and that host if it works.
async fn probe(
    own: &MeshNode,
    node: NodeId,
    others: &BTreeSet<NodeId>,
    round: usize,
) -> Option<(NodeId, NodeId)> {
    let present = own.directory.detour(node);
    let via = present.or_else(|| others.iter().nth(round.checked_rem(others.len())?).copied())?;
    let source = own
        .read_catalog_from(node, Some(via), Instant::now() + ANSWER_TIMEOUT)
        .await;
    matches!(
        source,
        CatalogSource::OwnCluster | CatalogSource::CatchingUp
    )
    .then_some((node, via))
}
