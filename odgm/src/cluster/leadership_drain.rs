//! Transfers leaderships to other hosts before this one stops or while it is unhealthy, so that no
//! client waits for an election.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_mesh::PeerNetwork;
use oprc_types::id::NodeId;
use oprc_types::wire::Severity;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::partition::handle::Partition;
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::{CAUGHT_UP_ENTRIES, ClosedGroup, Group, Members};

/// Time for the transfer of a group, after its calls. If this host still leads it then, it will
/// elect a new leader.
const DRAIN_MAX: Duration = Duration::from_secs(5);
/// Time for one replica to take over, before another one is asked.
const TRANSFER_MAX: Duration = Duration::from_millis(1_500);
/// Time for pending commits to complete before a transfer.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// Transfers at the same time.
const CONCURRENT_MAX: usize = 32;
/// How long an unhealthy host keeps a group for its tasks.
const UNHEALTHY_WAIT_MAX: Duration = Duration::from_secs(20);
/// How often a group that waits for its calls checks that it can still serve them.
const QUORUM_INTERVAL: Duration = Duration::from_millis(100);

/// A group that this host may lead.
pub(crate) struct LedGroup {
    pub(crate) group: Arc<Group>,
    /// `None` for the catalog.
    pub(crate) partition: Option<Arc<Partition>>,
}

/// The selected groups on this host, each with one of its partitions, which can pause it.
pub(crate) fn led_groups(local: &LocalPartitions, select: fn(&Group) -> bool) -> Vec<LedGroup> {
    let led = |group: Arc<Group>| LedGroup {
        partition: local.partitions_of(&group).pop(),
        group,
    };
    local
        .all_groups()
        .into_iter()
        .filter(|group| select(group))
        .map(led)
        .collect()
}

/// Transfers all groups that this host (`me`) leads and that have other voters. Returns how many it
/// still leads.
pub(crate) async fn drain(led: Vec<LedGroup>, peers: &Arc<dyn PeerNetwork>, me: NodeId) -> usize {
    let slots = Semaphore::new(CONCURRENT_MAX);
    let led = led.iter().filter(|led| led.group.is_leader());
    let transferred = join_all(led.map(|led| transfer(led, peers, me, &slots))).await;
    transferred.into_iter().filter(|is_done| !is_done).count()
}

/// Transfers one group. Returns `false` if this host still leads it and another host could.
async fn transfer(
    led: &LedGroup,
    peers: &Arc<dyn PeerNetwork>,
    me: NodeId,
    slots: &Semaphore,
) -> bool {
    let group = &led.group;
    if group.members().voters.iter().all(|voter| *voter == me.0) {
        return true;
    }
    let _closed = if group.severity() == Severity::Stopping {
        group.disable_elections();
        finish_calls(group).await
    } else {
        let tasks = timeout(UNHEALTHY_WAIT_MAX, group.running_calls.finish_tasks());
        tokio::select! {
            biased;
            _ = while_calls_succeed(group, tasks) => None,
            // A short alarm is no reason to interrupt tasks.
            () = wait_until_healthy(group) => return false,
        }
    };
    let deadline = Instant::now() + DRAIN_MAX;
    let _slot = slots.acquire().await;
    // Pending commits complete first, so that their callers get a reply. Later ones wait, and go to
    // the new leader.
    let _paused = match &led.partition {
        Some(partition) => timeout(PAUSE_MAX, partition.pause()).await.ok(),
        None => None,
    };
    let mut tried = BTreeSet::new();
    while leads(group) && Instant::now() < deadline {
        let mut alive = peers.watch_live_nodes().borrow().clone();
        alive.retain(|node| group.may_lead(node.0));
        let rank = |(node, index)| {
            let is_caught_up = index + CAUGHT_UP_ENTRIES >= group.last_index();
            let severity = group.severity_of(node);
            (node, (is_caught_up, Reverse(severity), index))
        };
        let ranks = group.responsive_progress().into_iter().map(rank).collect();
        let Some(to) = successor(&group.members(), &ranks, &alive, me, &tried) else {
            if tried.is_empty() {
                return false;
            }
            tried.clear();
            continue;
        };
        tried.insert(to);
        if let Err(error) = group.transfer_leadership(to).await {
            tracing::warn!(group = group.id().0, %error, "cannot transfer the leadership of a group");
            return false;
        }
        let until = deadline.min(Instant::now() + TRANSFER_MAX);
        let has_taken_over = timeout_at(until, wait_until_not_leading(group))
            .await
            .is_ok();
        tracing::debug!(group = group.id().0, to = %NodeId(to), has_taken_over, "transferred a leadership");
    }
    !leads(group)
}

/// Whether a transfer is incomplete. A host that stops also waits until its vote is stored, because
/// the successor may need it.
fn leads(group: &Group) -> bool {
    group.is_leader() && (!group.is_deposed() || group.severity() == Severity::Stopping)
}

async fn wait_until_healthy(group: &Group) {
    while group.severity() != Severity::Healthy {
        sleep(QUORUM_INTERVAL).await;
    }
}

/// Lets the running calls of a group finish before a planned handover. Returns `None` if this host
/// can no longer serve them.
pub(super) async fn finish_calls(group: &Group) -> Option<ClosedGroup> {
    while_calls_succeed(group, group.running_calls.finish()).await
}

/// Ends the calls of the groups that no other host has taken over, before this host stops.
pub(crate) async fn stop_calls(led: Vec<LedGroup>) {
    let groups = led.iter().map(|led| &led.group);
    join_all(groups.map(|group| while_calls_succeed(group, group.running_calls.stop()))).await;
}

/// Awaits `wait` as long as this host can serve the calls of a group. Calls that cannot commit, for
/// example because the whole cluster stops, are not worth an outage.
async fn while_calls_succeed<T>(group: &Group, wait: impl Future<Output = T>) -> Option<T> {
    let calls_fail = async {
        while group.is_leader()
            && !group.has_lost_quorum()
            && group.poison().damage().is_none()
            && !matches!(group.severity(), Severity::ReadOnly | Severity::Unavailable)
        {
            sleep(QUORUM_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        output = wait => Some(output),
        () = calls_fail => None,
    }
}

pub(super) async fn wait_until_not_leading(group: &Group) {
    let mut leader = group.watch_leader();
    while leads(group) && leader.changed().await {}
}

/// The next leader: of the other live voters that were not tried yet, the one with the highest
/// rank.
fn successor(
    members: &Members,
    ranks: &BTreeMap<u64, impl Ord>,
    alive: &BTreeSet<NodeId>,
    me: NodeId,
    tried: &BTreeSet<u64>,
) -> Option<u64> {
    let others = members
        .voters
        .iter()
        .filter(|voter| **voter != me.0 && alive.contains(&NodeId(**voter)));
    others
        .filter(|voter| !tried.contains(voter))
        .max_by_key(|voter| ranks.get(voter))
        .copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn successor_is_the_live_voter_with_the_longest_log() {
        let members = Members {
            voters: [1, 2, 3, 4].into(),
            learners: [5].into(),
            ..Members::default()
        };
        let progress = BTreeMap::from([(1, 90), (2, 70), (3, 80), (4, 85), (5, 90)]);
        let alive = BTreeSet::from([NodeId(1), NodeId(2), NodeId(3), NodeId(5)]);
        let next = |tried: &[u64]| {
            successor(
                &members,
                &progress,
                &alive,
                NodeId(1),
                &tried.iter().copied().collect(),
            )
        };
        assert_eq!(
            next(&[]),
            Some(3),
            "host 4 is not alive, and host 5 has no vote"
        );
        assert_eq!(next(&[3]), Some(2));
        assert_eq!(next(&[2, 3]), None);
    }
}
