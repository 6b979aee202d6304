//! The members of a group, and single steps to change them. [`crate::cluster::controller`] decides
//! which step comes next.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use openraft::ChangeMembers;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{ClientWriteError, RaftError};
use openraft::impls::EmptyNode;
use openraft::metrics::SerdeInstant;
use tokio::time::{Instant, sleep};

use super::handle::Group;
use crate::raft::config::quorum_timeout;
use crate::raft::types::TypeConfig;

/// A replica that lacks no more than this number of entries has caught up.
pub(crate) const CAUGHT_UP_ENTRIES: u64 = 1_024;
/// Interval at which a replica tries to lead a new group, until there is a leader.
const CAMPAIGN_INTERVAL: Duration = Duration::from_millis(50);
/// After this time, the usual elections decide.
const CAMPAIGN_MAX: Duration = Duration::from_secs(3);

/// The newest membership in a replica's log, which may not be committed yet.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Members {
    /// Members with a vote; during a joint change, those of both sets.
    pub(crate) voters: BTreeSet<u64>,
    /// Members without a vote.
    pub(crate) learners: BTreeSet<u64>,
    /// A joint change from one set of voters to another is in progress.
    pub(crate) joint: bool,
    /// The membership is committed and cannot be undone.
    pub(crate) committed: bool,
}

/// Why a change of members has failed.
#[derive(Debug, Clone, thiserror::Error, PartialEq, Eq)]
pub(crate) enum MembershipError {
    /// Another replica leads.
    #[error("this host does not lead the group")]
    NotLeader,
    /// An earlier change is not committed yet, or the change is invalid.
    #[error("{0}")]
    Refused(String),
    /// The group has stopped.
    #[error("the group has stopped")]
    Stopped,
}

impl Group {
    /// The members, as far as this replica knows.
    pub(crate) fn members(&self) -> Members {
        let metrics = self.raft().server_metrics();
        let metrics = metrics.borrow_watched();
        let effective = &metrics.membership_config;
        let membership = effective.membership();
        Members {
            voters: membership.voter_ids().collect(),
            learners: membership.non_write_voter_ids().collect(),
            joint: membership.get_joint_config().len() > 1,
            committed: effective.log_id() == metrics.committed_membership_config.log_id(),
        }
    }

    /// For each member, the last log index that it has. Empty unless this replica leads.
    pub(crate) fn progress(&self) -> BTreeMap<u64, u64> {
        let metrics = self.raft().data_metrics();
        let metrics = metrics.borrow_watched();
        let progress = metrics.replication.iter().flatten();
        progress
            .map(|(node, matched)| (*node, matched.as_ref().map_or(0, |last| last.index)))
            .collect()
    }

    /// The same without the replicas that cannot take over the leadership: those that are
    /// quarantined, and those that no longer reply to the leader, although a majority does. They
    /// may have halted on hosts that are alive.
    pub(crate) fn responsive_progress(&self) -> BTreeMap<u64, u64> {
        let data = self.raft().data_metrics();
        let data = data.borrow_watched().clone();
        let quorum = data.last_quorum_acked.map(SerdeInstant::into_inner);
        let last_replies = data.heartbeat.unwrap_or_default();
        let is_responsive = |node: &u64| {
            let at = last_replies
                .get(node)
                .copied()
                .flatten()
                .map(SerdeInstant::into_inner);
            // while the group hibernates, neither of the two times changes
            let limit = quorum_timeout();
            at.is_some_and(|at| quorum.is_none_or(|quorum| at + limit >= quorum))
        };
        let can_lead = |node: &u64| is_responsive(node) && !self.peers().is_quarantined(*node);
        self.progress()
            .into_iter()
            .filter(|(node, _)| can_lead(node))
            .collect()
    }

    /// For each other voter, the last log index that it has. `None` if it has accepted no request
    /// of this leader since the last call: then its log may be complete, but it does not help to
    /// commit.
    pub(crate) fn take_confirmed_progress(&self) -> BTreeMap<u64, Option<u64>> {
        let accepting = self.peers().take_accepting();
        let mut progress = self.progress();
        progress.retain(|node, _| accepting.contains(node));
        let leader = self.leader();
        let voters = self.members().voters.into_iter();
        voters
            .filter(|node| Some(*node) != leader)
            .map(|node| (node, progress.get(&node).copied()))
            .collect()
    }

    /// For each other voter, the time since the last message of its host.
    pub(crate) fn voter_silences(&self) -> BTreeMap<u64, Duration> {
        let now = Instant::now();
        let heartbeats = self.rpc().client().heartbeats();
        let leader = self.leader();
        let voters = self.members().voters.into_iter();
        voters
            .filter(|node| Some(*node) != leader)
            .map(|node| (node, heartbeats.silence(node, now)))
            .collect()
    }

    /// The index of the last entry in this replica's log.
    pub(crate) fn last_index(&self) -> u64 {
        let metrics = self.raft().data_metrics();
        let metrics = metrics.borrow_watched();
        metrics.last_log.as_ref().map_or(0, |last| last.index)
    }

    /// Adds a member without a vote. Returns when the change is committed.
    #[allow(
        clippy::zero_sized_map_values,
        reason = "openraft's own type; the group stores nothing about a node"
    )]
    pub(crate) async fn add_learner(&self, node: u64) -> Result<(), MembershipError> {
        if self.would_replay_split() {
            return Err(MembershipError::Refused(
                "the group was split, and its start is not purged yet".to_owned(),
            ));
        }
        self.change(
            ChangeMembers::AddNodes(BTreeMap::from([(node, EmptyNode {})])),
            true,
        )
        .await
    }

    /// Replaces the voters by a joint change. Earlier voters that are not in `voters` leave the
    /// group. All new voters must already be members. Returns when the change is committed.
    pub(crate) async fn change_voters(&self, voters: BTreeSet<u64>) -> Result<(), MembershipError> {
        self.change(ChangeMembers::ReplaceAllVoters(voters), false)
            .await
    }

    /// Removes members without a vote. Returns when the change is committed.
    pub(crate) async fn remove_learners(
        &self,
        nodes: BTreeSet<u64>,
    ) -> Result<(), MembershipError> {
        self.change(ChangeMembers::RemoveNodes(nodes), false).await
    }

    /// Tries to lead a new group at once, so that its partitions do not wait for an election
    /// timeout. One replica should do this: the one that led the group before the split.
    pub(crate) async fn campaign(&self) {
        let end = Instant::now() + CAMPAIGN_MAX;
        while self
            .raft()
            .server_metrics()
            .borrow_watched()
            .current_leader
            .is_none()
            && Instant::now() < end
        {
            // An error means that the group has stopped. The pre-vote makes an attempt without a
            // majority harmless.
            if self.raft().trigger().elect(true).await.is_err() {
                return;
            }
            sleep(CAMPAIGN_INTERVAL).await;
        }
    }

    async fn change(
        &self,
        change: ChangeMembers<u64, EmptyNode>,
        retain: bool,
    ) -> Result<(), MembershipError> {
        self.wake();
        match self.raft().change_membership(change, retain).await {
            Ok(_) => Ok(()),
            Err(error) => Err(member_error(error)),
        }
    }

    /// Asks another voter to take over the leadership. [`Group::watch_leader`] shows whether it
    /// does.
    pub(crate) async fn transfer_leadership(&self, to: u64) -> Result<(), MembershipError> {
        self.wake();
        self.revoke_lease();
        self.raft()
            .trigger()
            .transfer_leader(to)
            .await
            .map_err(|_| MembershipError::Stopped)
    }
}

fn member_error(error: RaftError<TypeConfig, ClientWriteError<TypeConfig>>) -> MembershipError {
    match error {
        RaftError::Fatal(_) => MembershipError::Stopped,
        RaftError::APIError(
            ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_),
        ) => MembershipError::NotLeader,
        RaftError::APIError(other) => MembershipError::Refused(other.to_string()),
    }
}
