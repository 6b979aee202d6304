//! Verifies that the replicas of a group have the same state.
//!
//! 1. The leader of the group proposes an entry that begins a verification: about once a day if the
//!    group has changed, or when an operator demands it.
//! 2. After this entry, each replica computes the checksum of its state (`state_checksum.rs`).
//! 3. The leader collects the checksums of all voters, and proposes another entry with them. If the
//!    leadership changes meanwhile, the next leader does this.
//! 4. Each replica compares its checksum with that of the majority. If it differs, the replica is
//!    quarantined (`replica_verifier.rs`) and repaired ([`super::replica_repair`]).
//!
//! A replica that may have copied its state from another one does not count for the majority; see
//! [`ReplicaChecksum::is_independent`]. Without a majority, nothing tells which replica is right.
//! Then all of them serve as before, until an operator begins another verification and names the
//! host that is right.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::error::Problem;
use oprc_types::id::NodeId;
use oprc_types::wire::{
    ChecksumRead, ReadChecksum, ReplicaChecksum, TrustedReplica, Verification, VerificationResult,
};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::replica_repair::{end_quarantine_of_last_replica, repair};
use super::verification_schedule::{ScheduledGroup, is_due, next_groups};
use crate::partition::group_command::run_command;
use crate::peers::PeerClient;
use crate::raft::{BegunVerification, Command, Group, last_verification};
use crate::records::VerifyReplicas;

/// Interval at which the groups are examined.
const ROUND: Duration = Duration::from_secs(1);
/// A host begins one scheduled verification in this time, so that they do not all run at once.
const BEGIN_INTERVAL: Duration = Duration::from_mins(1);
/// Interval at which the leader reads the missing checksums.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// A replica counts as missing if its host has not replied for this time, or if it is behind and
/// has applied no entry.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// So does a replica that has no checksum after this time, although it advances.
const PENDING_MAX: Duration = Duration::from_hours(12);

/// Verifies and repairs the replicas of `groups` until `stop` is cancelled. A group has one task at
/// a time. `interval` is [`crate::OdgmConfig::verify_interval`].
pub(crate) async fn run(
    groups: impl Fn() -> Vec<Arc<Group>>,
    peers: PeerClient,
    interval: Duration,
    stop: CancellationToken,
) {
    let mut tasks = JoinSet::new();
    let mut running = BTreeMap::new();
    let mut next_scheduled = Instant::now() + BEGIN_INTERVAL;
    while stop.run_until_cancelled(sleep(ROUND)).await.is_some() {
        while tasks.try_join_next().is_some() {}
        running.retain(|_, task: &mut AbortHandle| !task.is_finished());
        let is_scheduled = Instant::now() >= next_scheduled;
        if is_scheduled {
            next_scheduled = Instant::now() + BEGIN_INTERVAL;
        }
        let groups = groups();
        let led = groups.iter().filter(|group| can_verify(group));
        let led = led.map(|group| ScheduledGroup {
            group: group.id(),
            is_running: running.contains_key(&group.id()) || is_unfinished(group),
            is_demanded: !group.has_lost_quorum() && group.verifier().is_demanded(),
            due_since_ms: is_scheduled
                .then(|| due_since_ms(group, interval))
                .flatten(),
        });
        let next = next_groups(&led.collect::<Vec<_>>());
        for group in groups {
            let begins = next.contains(&group.id());
            let has_work = begins || is_unfinished(&group) || group.check_quarantine().is_err();
            if has_work && !running.contains_key(&group.id()) {
                running.insert(group.id(), tasks.spawn(work(group, peers.clone(), begins)));
            }
        }
    }
    tasks.shutdown().await;
}

/// Whether this host has to end a verification, which an earlier leader may have begun.
fn is_unfinished(group: &Group) -> bool {
    group.verifier().unfinished().is_some() && leads(group)
}

/// See [`ScheduledGroup::due_since_ms`].
fn due_since_ms(group: &Group, interval: Duration) -> Option<u64> {
    // If the database cannot be read, the group has other problems.
    let last = last_verification(group.state()).ok()?;
    let applied = group.status().applied_index;
    let is_due = is_due(last.as_ref(), applied, group.now_ms(), interval);
    (is_due && !group.has_lost_quorum()).then(|| last.map_or(0, |last| last.result.at_ms))
}

/// Repairs a quarantined replica. Otherwise ends a verification, which is a new one if it `begins`.
async fn work(group: Arc<Group>, peers: PeerClient, begins: bool) {
    if group.check_quarantine().is_err() {
        repair(&group, &peers).await;
    } else if begins && let Err(problem) = propose(&group, None, None).await {
        tracing::debug!(group = group.id().0, %problem, "a verification begins later");
    } else if let Some(begun) = group.verifier().unfinished() {
        finish(&group, &peers, begun).await;
    }
}

/// Demands a verification of all groups in `groups` that have several replicas. Each leader begins
/// a few at a time. Returns the groups that this host leads with a majority, each with the least
/// index of the entry that begins its verification.
///
/// With `trusted`, only this replica's group is verified, at once, and the replica decides if there
/// is no majority. `me` is this host.
///
/// # Errors
/// A verification with a trusted replica cannot begin.
pub(crate) async fn begin_verification(
    groups: Vec<Arc<Group>>,
    trusted: Option<TrustedReplica>,
    me: NodeId,
) -> Result<Vec<ReadChecksum>, Problem> {
    let mut items = Vec::new();
    for group in groups {
        let verifier = group.verifier();
        let index = match trusted {
            Some(trusted) if trusted.group == group.id() => {
                if trusted.node == me.0 {
                    end_quarantine_of_last_replica(&group, me);
                }
                if !can_verify(&group) {
                    continue;
                }
                if verifier.unfinished().and_then(|begun| begun.trusted) != Some(trusted.node) {
                    propose(&group, None, Some(trusted.node)).await?;
                }
                // Another verification may have begun since, which is as good.
                verifier.latest()
            }
            None if has_several_replicas(&group) => {
                // Followers record the demand too, because one of them may lead soon.
                let index = verifier.demand(group.last_index());
                (leads(&group) && !group.has_lost_quorum()).then_some(index)
            }
            _ => None,
        };
        let group = group.id();
        items.extend(index.map(|index| ReadChecksum { group, index }));
    }
    items.sort_by_key(|item| item.group);
    Ok(items)
}

/// Whether this host leads the group and may serve.
fn leads(group: &Group) -> bool {
    group.watch_leader().status().leading_term.is_some()
}

fn has_several_replicas(group: &Group) -> bool {
    group.members().voters.len() > 1
}

/// Whether this host leads the group, and there are replicas to compare.
fn can_verify(group: &Group) -> bool {
    has_several_replicas(group) && leads(group)
}

/// Commits the entry that ends a verification with its `result`, or else begins one.
async fn propose(
    group: &Arc<Group>,
    result: Option<Verification>,
    trusted: Option<u64>,
) -> Result<(), Problem> {
    let command = Command::Verify(Arc::new(VerifyReplicas { result, trusted }));
    run_command(group, command).await.map(drop)
}

/// Ends a verification.
async fn finish(group: &Arc<Group>, peers: &PeerClient, begun: BegunVerification) {
    let BegunVerification { index, trusted } = begun;
    let Some(replicas) = collect(group, peers, index).await else {
        return;
    };
    let result = Verification {
        group: group.id(),
        index,
        at_ms: group.now_ms(),
        replicas,
        trusted,
    };
    match propose(group, Some(result.clone()), None).await {
        Ok(()) => report(&result),
        Err(problem) => {
            tracing::debug!(group = group.id().0, %problem, "a verification ends later");
        }
    }
}

fn report(result: &Verification) {
    let list = |nodes: Vec<NodeId>| {
        let names: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
        names.join(" ")
    };
    let differing = list(result.differing());
    let silent = list(result.silent());
    let Verification { group, index, .. } = result;
    match result.result() {
        VerificationResult::Equal => {
            tracing::info!(group = group.0, index, "all replicas have the same state");
        }
        VerificationResult::Incomplete => {
            tracing::warn!(group = group.0, index, %silent, "replicas have the same state, but some did not report theirs");
        }
        VerificationResult::Differs => {
            tracing::error!(group = group.0, index, %differing, "replicas differ from the others and are rebuilt");
        }
        VerificationResult::Undecided => tracing::error!(
            group = group.0,
            index,
            %differing,
            %silent,
            "replicas differ, and no majority has the same state: nothing is rebuilt; see `oprc status`"
        ),
    }
}

/// The wait for the checksum of one replica.
#[derive(Default)]
struct ChecksumWait {
    /// When the replica last advanced, since the begin of the wait.
    advanced_at: Duration,
    applied: Option<u64>,
}

impl ChecksumWait {
    /// Whether the checksum may still come. `reply` is `None` if the host has not replied.
    fn continues(&mut self, reply: Option<ChecksumRead>, elapsed: Duration) -> bool {
        match reply {
            Some(reply) if !reply.is_pending => return false,
            // The replica computes its checksum, or has applied further entries.
            Some(reply) if reply.applied_index.is_none() || reply.applied_index > self.applied => {
                self.applied = self.applied.max(reply.applied_index);
                self.advanced_at = elapsed;
            }
            _ => {}
        }
        elapsed < PENDING_MAX && elapsed < self.advanced_at + SILENCE_MAX
    }
}

/// Collects the checksums of all voters. `None` if this host no longer leads the group, or if
/// another verification has begun.
async fn collect(group: &Group, peers: &PeerClient, index: u64) -> Option<Vec<ReplicaChecksum>> {
    let start = Instant::now();
    let mut collected: BTreeMap<u64, ReplicaChecksum> = BTreeMap::new();
    let mut waits: BTreeMap<u64, ChecksumWait> = BTreeMap::new();
    while leads(group) && group.verifier().latest() == Some(index) {
        let voters = group.members().voters;
        let missing = voters.iter().filter(|node| !collected.contains_key(*node));
        let reads =
            missing.map(|node| async move { (*node, read(group, peers, *node, index).await) });
        for (node, reply) in join_all(reads).await {
            let wait = waits.entry(node).or_default();
            if !wait.continues(reply, start.elapsed()) {
                let reply = reply.unwrap_or_default();
                let replica = ReplicaChecksum {
                    node,
                    checksum: reply.checksum,
                    is_independent: reply.is_independent && reply.checksum.is_some(),
                };
                collected.insert(node, replica);
            }
        }
        collected.retain(|node, _| voters.contains(node));
        if collected.len() == voters.len() {
            return Some(collected.into_values().collect());
        }
        sleep(POLL_INTERVAL).await;
    }
    None
}

/// Reads the checksum of one replica. `None` if its host does not reply.
async fn read(group: &Group, peers: &PeerClient, node: u64, index: u64) -> Option<ChecksumRead> {
    if node == peers.me().0 {
        return Some(group.checksum_after(index));
    }
    let group = group.id();
    let operation = ReadChecksum { group, index };
    let deadline = Instant::now() + READ_TIMEOUT;
    peers.request(NodeId(node), operation, deadline).await.ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::pending;

    const MOMENT: Duration = Duration::from_millis(1);

    #[test]
    fn wait_ends_if_the_replica_does_not_reply_or_does_not_advance() {
        let behind = Some(pending(Some(5)));
        for reply in [None, behind] {
            let mut wait = ChecksumWait::default();
            assert!(wait.continues(behind, MOMENT));
            assert!(wait.continues(reply, SILENCE_MAX));
            assert!(!wait.continues(reply, SILENCE_MAX + MOMENT));
        }
    }

    #[test]
    fn wait_continues_while_the_replica_applies_entries_or_computes() {
        let mut wait = ChecksumWait::default();
        for round in 1..4 {
            let applied = u64::from(round);
            let reply = Some(pending(Some(applied)));
            assert!(wait.continues(reply, SILENCE_MAX * round));
        }
        let computing = Some(pending(None));
        assert!(wait.continues(computing, PENDING_MAX.saturating_sub(MOMENT)));
        assert!(!wait.continues(computing, PENDING_MAX));
    }
}
