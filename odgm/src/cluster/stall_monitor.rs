//! Finds the replicas that do not catch up, in the groups that this host leads.
//!
//! The cause does not matter: a full or slow disk, a halted replica, a broken link to the leader. A
//! stalled replica does not help to commit, so it does not count when `oprc status` says how many
//! hosts can be lost. A replica whose health keeps it from storing new data counts at once, because
//! gateways compute their metrics from this list.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use oprc_types::id::NodeId;
use oprc_types::wire::{Severity, StalledReplica};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::raft::Group;

/// Interval at which the groups are examined.
const ROUND: Duration = Duration::from_secs(1);
/// Rounds that a replica may need to store the entries that its leader had. Rounds are counted
/// instead of time, so that a pause of this process stalls no replica.
const CATCH_UP_ROUNDS_MAX: u32 = 10;

/// The progress of one replica towards an entry that was the last one of its leader.
#[derive(Debug, Clone, Copy)]
struct CatchUp {
    target: u64,
    rounds: u32,
    is_stalled: bool,
}

impl CatchUp {
    fn towards(target: u64) -> Self {
        Self {
            target,
            rounds: 0,
            is_stalled: false,
        }
    }

    /// The state after another round. `stored` is the replica's last entry if it has replied, and
    /// `last` the leader's.
    fn after_round(self, stored: Option<u64>, last: u64) -> Self {
        let rounds = self.rounds.saturating_add(1);
        let is_late = rounds > CATCH_UP_ROUNDS_MAX;
        if stored.is_some_and(|stored| stored >= self.target) {
            // A replica that was late must reach the next target in time: it may be falling further
            // behind.
            return Self {
                is_stalled: is_late && stored < Some(last),
                ..Self::towards(last)
            };
        }
        Self {
            rounds,
            is_stalled: self.is_stalled || is_late,
            ..self
        }
    }
}

/// Keeps `stalled` up to date until it is dropped. `groups` lists the running groups of this host.
pub(crate) async fn monitor_stalls(
    groups: impl Fn() -> Vec<Arc<Group>>,
    stalled: watch::Sender<Vec<StalledReplica>>,
) {
    let mut replicas: BTreeMap<StalledReplica, CatchUp> = BTreeMap::new();
    loop {
        sleep(ROUND).await;
        let before = std::mem::take(&mut replicas);
        let mut unhealthy = BTreeSet::new();
        for group in groups().into_iter().filter(|group| group.is_leader()) {
            unhealthy.extend(unhealthy_voters(&group));
            let last = group.last_index();
            let progress = if group.is_hibernating() {
                hibernating_progress(group.voter_silences(), last)
            } else {
                group.take_confirmed_progress()
            };
            for (node, stored) in progress {
                let group = group.id();
                let replica = StalledReplica { group, node };
                let state = before.get(&replica).copied();
                let state = state.unwrap_or(CatchUp::towards(last));
                replicas.insert(replica, state.after_round(stored, last));
            }
        }
        let now = replicas.iter().filter(|(_, state)| state.is_stalled);
        unhealthy.extend(now.map(|(replica, _)| *replica));
        let now: Vec<StalledReplica> = unhealthy.into_iter().collect();
        if now != *stalled.borrow() {
            log_changes(&stalled.borrow(), &now);
            stalled.send_replace(now);
        }
    }
}

/// The voters of a group that this host leads which cannot store new data, by their own reports.
fn unhealthy_voters(group: &Group) -> impl Iterator<Item = StalledReplica> {
    let is_unhealthy = |node: &u64| {
        matches!(
            group.severity_of(*node),
            Severity::ReadOnly | Severity::Unavailable
        )
    };
    let voters = group.members().voters.into_iter().filter(is_unhealthy);
    voters.map(|node| StalledReplica {
        group: group.id(),
        node,
    })
}

/// The progress of the replicas of a hibernating group. They all have the whole log, and get no
/// requests. So a message of a replica's host in this round counts as its reply.
fn hibernating_progress(
    silences: BTreeMap<u64, Duration>,
    last: u64,
) -> BTreeMap<u64, Option<u64>> {
    silences
        .into_iter()
        .map(|(node, silence)| (node, (silence <= ROUND).then_some(last)))
        .collect()
}

/// Logs one line for each host, however many of its replicas are concerned.
fn log_changes(before: &[StalledReplica], now: &[StalledReplica]) {
    let hosts = |replicas: &[StalledReplica]| -> BTreeSet<NodeId> {
        let nodes = replicas.iter().map(|replica| NodeId(replica.node));
        nodes.collect()
    };
    let before = hosts(before);
    let now = hosts(now);
    for node in now.difference(&before) {
        tracing::warn!(host = %node, "replicas of a host are unhealthy or do not catch up; see `oprc status`");
    }
    for node in before.difference(&now) {
        tracing::info!(host = %node, "a host has no stalled replicas in the groups that this host leads");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(start: CatchUp, rounds: u32, stored: Option<u64>, last: u64) -> CatchUp {
        (0..rounds).fold(start, |state, _| state.after_round(stored, last))
    }

    #[test]
    fn replica_that_does_not_advance_or_does_not_reply_stalls() {
        for stored in [Some(8), None] {
            let at_limit = after(CatchUp::towards(9), CATCH_UP_ROUNDS_MAX, stored, 9);
            assert!(!at_limit.is_stalled);
            let stalled = at_limit.after_round(stored, 9);
            assert!(stalled.is_stalled);
            assert!(!stalled.after_round(Some(9), 9).is_stalled);
        }
    }

    #[test]
    fn hibernating_replica_stalls_if_its_host_is_silent() {
        let silences = BTreeMap::from([(2, ROUND), (3, ROUND + Duration::from_nanos(1))]);
        let progress = hibernating_progress(silences, 9);
        let state = |node: u64| {
            after(
                CatchUp::towards(9),
                CATCH_UP_ROUNDS_MAX + 1,
                progress[&node],
                9,
            )
        };
        assert!(!state(2).is_stalled);
        assert!(state(3).is_stalled);
    }

    #[test]
    fn replica_with_a_steady_lag_does_not_stall() {
        let mut state = CatchUp::towards(0);
        for round in 0..100 {
            state = state.after_round(Some(round * 1_000), (round + 3) * 1_000);
            assert!(!state.is_stalled, "round {round}");
        }
    }

    #[test]
    fn replica_that_falls_behind_is_stalled_until_it_reaches_a_target_in_time() {
        let stalled = after(CatchUp::towards(9), CATCH_UP_ROUNDS_MAX + 1, Some(8), 50);
        let late = stalled.after_round(Some(9), 60);
        assert!(late.is_stalled);
        let behind = late.after_round(Some(59), 70);
        assert!(behind.is_stalled);
        assert!(!behind.after_round(Some(60), 80).is_stalled);
    }
}
