//! When a replica begins an election.
//!
//! openraft waits for the lease of the leader and then for a random timeout, 1.6 to 2 s in total.
//! If the leader's whole host is silent, as after a crash, only the lease is waited for. The
//! heartbeats between hosts show this, whatever the links of the mesh report: a link over QUIC, or
//! to a machine that has lost power, counts as connected for longer than a lease.
//!
//! A wrong suspicion does not depose a leader that a majority still follows, because an election
//! begins with a pre-vote.
//!
//! Two replicas whose pre-votes cross would grant them to each other, and then split the vote. Over
//! a slow link that can happen several times in a row, so [`Campaign`] breaks the tie.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::Fatal;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::Mutex;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::raft::apply::EntryApplier;
use crate::raft::config::{heartbeat_interval, lease};
use crate::raft::log::GroupLog;
use crate::raft::rpc::HostHeartbeats;
use crate::raft::types::TypeConfig;
use crate::records::LogIdRecord;

/// If there is no new leader after this silence, a majority is probably missing. Then only openraft
/// tries again, less often.
const EARLY_SILENCE_MAX: Duration = Duration::from_secs(10);

/// The elections of one replica. They are disabled at first.
pub(crate) struct Elections {
    node: u64,
    raft: Raft<TypeConfig, EntryApplier>,
    server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    campaign: Arc<Campaign>,
    is_enabled: AtomicBool,
    /// Hibernation has stopped openraft's timer. Locked while the timer is switched.
    is_paused: Mutex<bool>,
}

impl Elections {
    pub(crate) fn new(
        node: u64,
        raft: &Raft<TypeConfig, EntryApplier>,
        campaign: Arc<Campaign>,
    ) -> Self {
        Self {
            node,
            raft: raft.clone(),
            server: raft.server_metrics(),
            campaign,
            is_enabled: AtomicBool::new(false),
            is_paused: Mutex::new(false),
        }
    }

    pub(crate) fn set_enabled(&self, is_enabled: bool) {
        let is_paused = self.is_paused.lock();
        self.is_enabled.store(is_enabled, Ordering::Relaxed);
        self.raft.runtime_config().elect(is_enabled && !*is_paused);
    }

    /// Stops openraft's election timer while the replica hibernates, which is when `awake_for` is
    /// zero.
    ///
    /// The lease of the leader expires during hibernation, so the timer fires as soon as it runs
    /// again. It therefore stays stopped for one interval of heartbeats after the replica wakes up,
    /// in which a leader that is alive renews the lease.
    pub(crate) fn follow_hibernation(&self, awake_for: Duration) {
        let mut is_paused = self.is_paused.lock();
        let pauses = awake_for.is_zero() || (*is_paused && awake_for < heartbeat_interval());
        if pauses != *is_paused {
            *is_paused = pauses;
            let is_enabled = self.is_enabled.load(Ordering::Relaxed);
            self.raft.runtime_config().elect(is_enabled && !pauses);
        }
    }

    /// Enables elections after `delay` and up to half a lease more, which depends on the replica.
    /// So replicas that restart together do not all start an election at once. Also waits while the
    /// log is [behind its tombstone](GroupLog::is_behind_tombstone).
    pub(crate) fn enable_after(
        self: &Arc<Self>,
        delay: Duration,
        log: &Arc<GroupLog>,
        stop: &CancellationToken,
    ) {
        if delay.is_zero() && !log.is_behind_tombstone() {
            return self.set_enabled(true);
        }
        let seed = self.node ^ log.group.0;
        let spread = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) % (lease() / 2).as_millis() as u64;
        let elections = self.clone();
        let log = log.clone();
        tokio::spawn(stop.clone().run_until_cancelled_owned(async move {
            tokio::time::sleep(delay + Duration::from_millis(spread)).await;
            while log.is_behind_tombstone() {
                tokio::time::sleep(lease() / 2).await;
            }
            elections.set_enabled(true);
        }));
    }

    /// Whether this replica knows no leader, or follows one whose host has been silent for a lease.
    pub(crate) fn misses_leader(&self, heartbeats: &HostHeartbeats, now: Instant) -> bool {
        let Some(leader) = self.leader() else {
            return true;
        };
        let silence = heartbeats.silence(leader, now);
        // Each follower waits this much longer than the one before it, so that they do not all
        // start an election at once. It is more than the interval at which they look for their
        // leader.
        let stagger = lease() * 3 / 10;
        // The second comparison avoids `rank`: this runs for thousands of groups, several times a
        // second.
        leader != self.node
            && silence >= lease()
            && silence >= lease() + stagger * self.rank(leader)
    }

    /// Whether this replica may replace a missing leader at once, because its host has only just
    /// fallen silent.
    pub(crate) fn may_begin_early(&self, heartbeats: &HostHeartbeats, now: Instant) -> bool {
        let is_recent = |leader| heartbeats.silence(leader, now) < EARLY_SILENCE_MAX;
        self.is_enabled.load(Ordering::Relaxed) && self.leader().is_some_and(is_recent)
    }

    /// Begins an election with a pre-vote. It has no effect while this replica or a majority has
    /// granted a lease.
    pub(crate) async fn begin(self: Arc<Self>) {
        // An error means that the group has stopped.
        let _ = self.raft.trigger().elect(true).await;
    }

    /// Whether this replica refuses a pre-vote, because it wins the tie by its lower id.
    pub(crate) fn outranks(&self, candidate: u64, last: Option<LogIdRecord>) -> bool {
        self.node < candidate && self.campaign.ties_with(last)
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.server.borrow_watched().current_leader
    }

    /// The number of voters with a lower id than this replica, without the leader.
    fn rank(&self, leader: u64) -> u32 {
        let server = self.server.borrow_watched();
        let voters = server.membership_config.voter_ids();
        let is_before = |voter: &u64| *voter < self.node && *voter != leader;
        voters.filter(is_before).count() as u32
    }
}

/// When a replica last asked for pre-votes, and where its log ended.
#[derive(Default)]
pub(crate) struct Campaign(Mutex<Option<(Instant, Option<LogIdRecord>)>>);

impl Campaign {
    pub(crate) fn begin(&self, last: Option<LogIdRecord>) {
        *self.0.lock() = Some((Instant::now(), last));
    }

    /// Whether the pre-vote of a candidate whose log ends at `last` has crossed this replica's own,
    /// and either of the two could win.
    fn ties_with(&self, last: Option<LogIdRecord>) -> bool {
        let own = *self.0.lock();
        own.is_some_and(|(at, own)| own == last && at.elapsed() < lease() / 4)
    }
}

/// Whether the group has no other voter. This asks the running core, because its metrics may not be
/// published yet.
pub(crate) async fn is_sole_voter(
    raft: &Raft<TypeConfig, EntryApplier>,
    node: u64,
) -> Result<bool, Fatal<TypeConfig>> {
    raft.with_raft_state(move |state| state.membership_state.effective().voter_ids().eq([node]))
        .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_crossing_pre_vote_with_an_equal_log_is_a_tie() {
        let end = |index| {
            Some(LogIdRecord {
                index,
                ..LogIdRecord::default()
            })
        };
        let campaign = Campaign::default();
        assert!(!campaign.ties_with(end(7)));

        campaign.begin(end(7));
        assert!(campaign.ties_with(end(7)));
        assert!(!campaign.ties_with(end(8)), "the longer log must win");

        tokio::time::advance(lease() / 4).await;
        assert!(!campaign.ties_with(end(7)), "the own attempt has failed");
    }
}
