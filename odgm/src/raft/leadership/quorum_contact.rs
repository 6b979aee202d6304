//! When a leader last had contact to a majority of its voters.

use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Instant as _, Raft};
use tokio::time::Instant;

use crate::raft::apply::EntryApplier;
use crate::raft::config::quorum_timeout;
use crate::raft::rpc::{HostHeartbeats, PeerStates, is_majority};
use crate::raft::types::{StoredMembership, TypeConfig};

/// A leader's contact to the majority, from openraft's metrics and the replies of the other
/// replicas.
#[derive(Clone)]
pub(crate) struct QuorumContact {
    node: u64,
    server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    data: WatchReceiverOf<TypeConfig, RaftDataMetrics<TypeConfig>>,
    peers: PeerStates,
}

/// A replica's part in the votes of its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum VoterRole {
    /// It has no vote.
    NonVoter,
    /// It is a majority by itself.
    SoleVoter,
    OneOfSeveral,
}

impl VoterRole {
    /// The role of `node`. Does not allocate, because each read calls it.
    pub(crate) fn of(membership: &StoredMembership, node: u64) -> Self {
        let sets = membership.membership().get_joint_config();
        if !sets.iter().any(|set| set.contains(&node)) {
            Self::NonVoter
        } else if sets.iter().all(|set| set.len() == 1) {
            Self::SoleVoter
        } else {
            Self::OneOfSeveral
        }
    }
}

impl QuorumContact {
    pub(crate) fn new(node: u64, raft: &Raft<TypeConfig, EntryApplier>, peers: PeerStates) -> Self {
        Self {
            node,
            server: raft.server_metrics(),
            data: raft.data_metrics(),
            peers,
        }
    }

    /// Whether this replica and the others on hosts with space for new data are a majority. If a
    /// host is full, silent ones do not count: without them, the group needs the full one.
    pub(crate) fn majority_has_space(&self, heartbeats: &HostHeartbeats) -> bool {
        let full = self.peers.full_hosts();
        if full.is_empty() {
            return true;
        }
        let now = Instant::now();
        let has_space =
            |node| !full.contains(&node) && heartbeats.silence(node, now) <= quorum_timeout();
        let server = self.server.borrow_watched();
        let voters = server.membership_config.membership().get_joint_config();
        is_majority(voters, self.node, has_space)
    }

    /// Time since a majority last acknowledged this leader. `None` if the replica does not lead, is
    /// the only voter, or has not been acknowledged yet.
    pub(crate) fn since_last_ack(&self) -> Option<Duration> {
        let acked = self.data.borrow_watched().last_quorum_acked?;
        (self.leader_role()? != VoterRole::SoleVoter).then(|| acked.into_inner().elapsed())
    }

    /// When the last request was sent that a majority has acknowledged. No other replica was leader
    /// at that time. `None` if no majority has acknowledged this one as leader.
    pub(crate) fn confirmed_at(&self) -> Option<Instant> {
        let acked = self.data.borrow_watched().last_quorum_acked?;
        // Read before the age: if the thread is interrupted in between, the result is too early.
        let now = Instant::now();
        now.checked_sub(acked.into_inner().elapsed())
    }

    /// The age of [`Self::confirmed_at`] in milliseconds, rounded up. A leader that is the only
    /// voter reports 0, and other replicas than the leader `None`.
    pub(crate) fn unconfirmed_ms(&self) -> Option<u64> {
        if self.leader_role()? == VoterRole::SoleVoter {
            return Some(0);
        }
        Some(self.confirmed_at()?.elapsed().as_millis() as u64 + 1)
    }

    /// `None` if this replica does not lead.
    fn leader_role(&self) -> Option<VoterRole> {
        let server = self.server.borrow_watched();
        let role = || VoterRole::of(&server.membership_config, self.node);
        server.state.is_leader().then(role)
    }
}
