//! Repairs a quarantined replica of this host: it gets the state of the group's leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use oprc_types::id::NodeId;
use oprc_types::wire::SendState;
use tokio::time::{Instant, timeout};

use crate::peers::PeerClient;
use crate::raft::{Group, end_quarantine};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The replica looks for the state, or for another leader, again after this time.
const RETRY: Duration = Duration::from_secs(2);

/// Takes one step of the repair: asks the leader for its state. A quarantined leader first waits
/// until [`crate::cluster::health`] has transferred its leadership.
pub(super) async fn repair(group: &Arc<Group>, peers: &PeerClient) {
    let me = peers.me();
    if group.members().voters == BTreeSet::from([me.0]) {
        tracing::error!(
            group = group.id().0,
            "no other replica is left to repair this one with: it serves the state that it has"
        );
        // A failed write has poisoned the host.
        let _ = end_quarantine(group.state());
    } else if let Some(leader) = group.leader().map(NodeId).filter(|leader| *leader != me) {
        let operation = SendState { group: group.id() };
        if let Err(problem) = peers
            .request(leader, operation, Instant::now() + REQUEST_TIMEOUT)
            .await
        {
            tracing::warn!(group = group.id().0, %leader, %problem, "cannot get the state for a repair yet");
        }
    }
    let mut quarantine = group.state().watch_quarantine();
    if let Ok(Ok(_)) = timeout(RETRY, quarantine.wait_for(Option::is_none)).await {
        tracing::info!(
            group = group.id().0,
            "the replica is repaired and serves again"
        );
    }
}

/// Ends the quarantine of this host's replica if it leads a majority, and if all others that reply
/// are quarantined too. This happens if the trusted replica of an earlier verification is lost:
/// without this way out, no replica would serve again. Only an operator may decide so, because the
/// state differs from the one that was trusted.
pub(super) fn end_quarantine_of_last_replica(group: &Group, me: NodeId) {
    let is_quarantined = group.check_quarantine().is_err();
    let leads_majority = group.is_leader() && !group.has_lost_quorum();
    if is_quarantined && leads_majority && healthy_voters(group, me).is_empty() {
        tracing::warn!(
            group = group.id().0,
            "an operator trusts this quarantined replica: it serves again"
        );
        // A failed write has poisoned the host.
        let _ = end_quarantine(group.state());
    }
}

/// The other voters that reply and are not quarantined, each with the last index in its log.
fn healthy_voters(group: &Group, me: NodeId) -> BTreeMap<u64, u64> {
    let voters = group.members().voters;
    let mut others = group.responsive_progress();
    others.retain(|node, _| *node != me.0 && voters.contains(node));
    others
}
