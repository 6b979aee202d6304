//! Verifies that the replicas of a group have the same state.
//!
//! 1. The leader of the group proposes an entry that begins a verification: about once a day if the group has changed,
//!    or when an operator demands it.
//! 2. After this entry, each replica computes the checksum of its state (`raft/state_checksum.rs`).
//! 3. The leader collects the checksums of all voters, and proposes another entry with them. If the leadership changes
//!    meanwhile, the next leader does this.
//! 4. Each replica compares its checksum with that of the majority. If it differs, the replica is quarantined
//!    (`raft/replica_verifier.rs`) and repaired ([`super::replica_repair`]).
//!
//! A replica that may have copied its state from another one does not count for the majority; see
//! [`ReplicaChecksum::is_independent`]. Without a majority, nothing tells which replica is right. Then all of them serve
//! as before, until an operator begins another verification and names the host that is right.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_types::error::{Code, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{
    ChecksumRead, PeerOperation, PeerResult, ReadChecksum, ReplicaChecksum, TrustedReplica,
    Verification, VerificationResult,
};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::replica_repair::{end_quarantine_of_last_replica, repair};
use super::replica_verifier::{BegunVerification, ChecksumState};
use super::verification_schedule::{ScheduledGroup, is_due, next_groups};
use crate::cluster::peers::peer_client::{PeerClient, unexpected_reply};
use crate::partition::group_command::run_command;
use crate::raft::{Command, Group};
use crate::storage::records::VerifyReplicas;

/// Interval at which the groups are examined.
const ROUND: Duration = Duration::from_secs(1);
/// A host begins one scheduled verification in this time, so that they do not all run at once.
const BEGIN_INTERVAL: Duration = Duration::from_mins(1);
/// Interval at which the leader reads the missing checksums.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
/// A replica counts as missing if its host has not replied for this time, or if it is behind and has applied no entry.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// So does a replica that has no checksum after this time, although it advances.
const PENDING_MAX: Duration = Duration::from_hours(12);

/// The verifications of one host.
pub(crate) struct ReplicaVerification<G> {
    /// Lists the running groups on this host, including the catalog's.
    pub(crate) groups: G,
    pub(crate) peers: PeerClient,
    /// See [`crate::OdgmConfig::verify_interval`].
    pub(crate) interval: Duration,
}

impl<G: Fn() -> Vec<Arc<Group>>> ReplicaVerification<G> {
    /// Verifies and repairs replicas until `stop` is cancelled.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut tasks = JoinSet::new();
        let mut running = BTreeMap::new();
        let mut next_scheduled = Instant::now() + BEGIN_INTERVAL;
        while stop.run_until_cancelled(sleep(ROUND)).await.is_some() {
            while tasks.try_join_next().is_some() {}
            running.retain(|_, task: &mut AbortHandle| !task.is_finished());
            let groups = (self.groups)();
            for group in &groups {
                if !running.contains_key(&group.id())
                    && let Some(task) = self.start(group, &mut tasks)
                {
                    running.insert(group.id(), task);
                }
            }
            let is_scheduled = Instant::now() >= next_scheduled;
            if is_scheduled {
                next_scheduled = Instant::now() + BEGIN_INTERVAL;
            }
            for group in self.next(groups, &running, is_scheduled) {
                let peers = self.peers.clone();
                running.insert(
                    group.id(),
                    tasks.spawn(async move { verify(&group, &peers).await }),
                );
            }
        }
        tasks.shutdown().await;
    }

    /// Starts the task that a group needs now, if any.
    fn start(&self, group: &Arc<Group>, tasks: &mut JoinSet<()>) -> Option<AbortHandle> {
        let peers = self.peers.clone();
        let group = group.clone();
        if group.check_quarantine().is_err() {
            return Some(tasks.spawn(async move { repair(&group, &peers).await }));
        }
        let begun = group.unfinished_verification().filter(|_| leads(&group))?;
        Some(tasks.spawn(async move { finish(&group, &peers, begun).await }))
    }

    /// Chooses the groups whose verifications begin now. `running` contains the groups with a task.
    fn next(
        &self,
        groups: Vec<Arc<Group>>,
        running: &BTreeMap<u64, AbortHandle>,
        is_scheduled: bool,
    ) -> Vec<Arc<Group>> {
        let led: Vec<_> = groups
            .into_iter()
            .filter(|group| can_verify(group))
            .collect();
        let state = |group: &Arc<Group>| {
            let can_begin = !group.has_lost_quorum();
            ScheduledGroup {
                group: group.id(),
                is_running: running.contains_key(&group.id())
                    || group.unfinished_verification().is_some(),
                is_demanded: can_begin && group.is_verification_demanded(),
                due_since_ms: if can_begin && is_scheduled {
                    self.due_since_ms(group)
                } else {
                    None
                },
            }
        };
        let next = next_groups(&led.iter().map(state).collect::<Vec<_>>());
        led.into_iter()
            .filter(|group| next.contains(&group.id()))
            .collect()
    }

    /// See [`ScheduledGroup::due_since_ms`].
    fn due_since_ms(&self, group: &Group) -> Option<u64> {
        // If the database cannot be read, the group has other problems.
        let last = group.state().last_verification().ok()?;
        let is_due = is_due(
            last.as_ref(),
            group.status().applied_index,
            group.now_ms(),
            self.interval,
        );
        is_due.then(|| last.map_or(0, |last| last.result.at_ms))
    }
}

/// Demands a verification of all groups in `groups` that have several replicas. Each leader begins a few at a time.
/// Returns the groups that this host leads with a majority, each with the least index of the entry that begins its verification.
///
/// With `trusted`, only this replica's group is verified, at once, and the replica decides if there is no majority. `me`
/// is this host.
///
/// # Errors
/// A verification with a trusted replica cannot begin.
pub(crate) async fn begin_verification(
    groups: Vec<Arc<Group>>,
    trusted: Option<TrustedReplica>,
    me: NodeId,
) -> Result<Vec<ReadChecksum>, Problem> {
    let mut items = Vec::new();
    if let Some(TrustedReplica { group, node }) = trusted {
        if let Some(group) = groups.iter().find(|running| running.id() == group) {
            if node == me.0 {
                end_quarantine_of_last_replica(group, me);
            }
            if can_verify(group) {
                items.push(ReadChecksum {
                    group: group.id(),
                    index: begin_with_trust(group, node).await?,
                });
            }
        }
        return Ok(items);
    }
    // Followers record the demand too, because one of them may lead soon.
    for group in groups.iter().filter(|group| has_several_replicas(group)) {
        let index = group.demand_verification();
        if leads(group) && !group.has_lost_quorum() {
            items.push(ReadChecksum {
                group: group.id(),
                index,
            });
        }
    }
    items.sort_by_key(|item| item.group);
    Ok(items)
}

async fn begin_with_trust(group: &Arc<Group>, node: u64) -> Result<u64, Problem> {
    match group.unfinished_verification() {
        Some(begun) if begun.trusted == Some(node) => Ok(begun.index),
        _ => begin(group, Some(node)).await,
    }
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

/// Begins and ends a verification.
async fn verify(group: &Arc<Group>, peers: &PeerClient) {
    match begin(group, None).await {
        Ok(_) => {
            if let Some(begun) = group.unfinished_verification() {
                finish(group, peers, begun).await;
            }
        }
        Err(problem) => {
            tracing::debug!(group = group.id(), %problem, "a verification begins later");
        }
    }
}

async fn begin(group: &Arc<Group>, trusted: Option<u64>) -> Result<u64, Problem> {
    run_command(
        group,
        Command::Verify(Arc::new(VerifyReplicas {
            result: None,
            trusted,
        })),
    )
    .await?;
    // Another verification may have begun since, which is as good.
    let absent = || {
        Problem::new(
            Code::Internal,
            "the replica has not begun to compute its checksum",
        )
    };
    group.latest_verification().ok_or_else(absent)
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
    let step = VerifyReplicas {
        result: Some(result.clone()),
        trusted: None,
    };
    match run_command(group, Command::Verify(Arc::new(step))).await {
        Ok(_) => report(&result),
        Err(problem) => tracing::debug!(group = group.id(), %problem, "a verification ends later"),
    }
}

fn report(result: &Verification) {
    let list = |nodes: Vec<NodeId>| {
        nodes
            .iter()
            .map(NodeId::to_string)
            .collect::<Vec<_>>()
            .join(" ")
    };
    let differing = list(result.differing());
    let silent = list(result.silent());
    let Verification { group, index, .. } = result;
    match result.result() {
        VerificationResult::Equal => {
            tracing::info!(group, index, "all replicas have the same state");
        }
        VerificationResult::Incomplete => {
            tracing::warn!(group, index, %silent, "replicas have the same state, but some did not report theirs");
        }
        VerificationResult::Differs => {
            tracing::error!(group, index, %differing, "replicas differ from the others and are rebuilt");
        }
        VerificationResult::Undecided => tracing::error!(
            group,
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
    fn continues(&mut self, reply: Option<ChecksumState>, elapsed: Duration) -> bool {
        match reply {
            Some(ChecksumState::Computed { .. } | ChecksumState::Absent) => return false,
            Some(ChecksumState::Pending) => self.advanced_at = elapsed,
            Some(ChecksumState::Unapplied { applied }) if Some(applied) > self.applied => {
                self.applied = Some(applied);
                self.advanced_at = elapsed;
            }
            Some(ChecksumState::Unapplied { .. }) | None => {}
        }
        elapsed < PENDING_MAX && elapsed < self.advanced_at + SILENCE_MAX
    }
}

/// Collects the checksums of all voters. `None` if this host no longer leads the group, or if another verification has
/// begun.
async fn collect(group: &Group, peers: &PeerClient, index: u64) -> Option<Vec<ReplicaChecksum>> {
    let start = Instant::now();
    let mut collected: BTreeMap<u64, ReplicaChecksum> = BTreeMap::new();
    let mut waits: BTreeMap<u64, ChecksumWait> = BTreeMap::new();
    while leads(group) && group.latest_verification() == Some(index) {
        let voters = group.members().voters;
        let missing = voters.iter().filter(|node| !collected.contains_key(*node));
        let reads =
            missing.map(|node| async move { (*node, read(group, peers, *node, index).await) });
        for (node, checksum) in join_all(reads).await {
            let wait = waits.entry(node).or_default();
            let mut replica = ReplicaChecksum {
                node,
                ..ReplicaChecksum::default()
            };
            match checksum.ok() {
                Some(ChecksumState::Computed {
                    checksum,
                    is_independent,
                }) => {
                    replica.checksum = Some(checksum);
                    replica.is_independent = is_independent;
                }
                reply if wait.continues(reply, start.elapsed()) => continue,
                _ => {}
            }
            collected.insert(node, replica);
        }
        if let Some(all) = voters
            .iter()
            .map(|node| collected.get(node).copied())
            .collect()
        {
            return Some(all);
        }
        sleep(POLL_INTERVAL).await;
    }
    None
}

/// Reads the checksum of one replica.
async fn read(
    group: &Group,
    peers: &PeerClient,
    node: u64,
    index: u64,
) -> Result<ChecksumState, Problem> {
    let node = NodeId(node);
    if node == peers.me() {
        return Ok(group.checksum_after(index));
    }
    let operation = PeerOperation::ReadChecksum(ReadChecksum {
        group: group.id(),
        index,
    });
    match peers
        .request(node, operation, Instant::now() + READ_TIMEOUT)
        .await?
    {
        PeerResult::Checksum(ChecksumRead {
            applied_index: Some(applied),
            ..
        }) => Ok(ChecksumState::Unapplied { applied }),
        PeerResult::Checksum(ChecksumRead {
            is_pending: true, ..
        }) => Ok(ChecksumState::Pending),
        PeerResult::Checksum(ChecksumRead {
            checksum: Some(checksum),
            is_independent,
            ..
        }) => Ok(ChecksumState::Computed {
            checksum,
            is_independent,
        }),
        PeerResult::Checksum(_) => Ok(ChecksumState::Absent),
        _ => Err(unexpected_reply(node)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOMENT: Duration = Duration::from_millis(1);

    #[test]
    fn wait_ends_if_the_replica_does_not_reply_or_does_not_advance() {
        let behind = Some(ChecksumState::Unapplied { applied: 5 });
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
            let reply = Some(ChecksumState::Unapplied { applied });
            assert!(wait.continues(reply, SILENCE_MAX * round));
        }
        let computing = Some(ChecksumState::Pending);
        assert!(wait.continues(computing, PENDING_MAX.saturating_sub(MOMENT)));
        assert!(!wait.continues(computing, PENDING_MAX));
    }
}
