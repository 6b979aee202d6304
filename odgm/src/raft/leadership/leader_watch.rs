//! Who leads a group, as this replica knows it.

use openraft::async_runtime::watch::{WatchReceiver as _, WatchSender as _};
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::TypeConfigExt as _;
use openraft::type_config::alias::WatchReceiverOf;
use oprc_types::id::PartitionId;
use tokio::sync::watch;

use crate::raft::apply::StatesByPartition;
use crate::raft::types::TypeConfig;

/// The leader of a group at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct LeaderStatus {
    /// The term in which this replica leads and may serve requests: it has applied an entry of that
    /// term, and so all earlier ones, and it is not quarantined. `None` otherwise.
    pub(crate) leading_term: Option<u64>,
    /// The node id of the leader, if it is known.
    pub(crate) leader: Option<u64>,
}

type ServerWatch = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// Returns a copy of `server` that changes only with the vote, the role or the leader. A task keeps
/// it up to date until the group stops.
///
/// The original changes with each request that a follower receives, which would wake a task for
/// each of the group's partitions.
pub(crate) fn role_changes(mut server: ServerWatch) -> ServerWatch {
    let role = |of: &RaftServerMetrics<TypeConfig>| (of.vote, of.state, of.current_leader);
    let (sender, receiver) = TypeConfig::watch_channel(server.borrow_watched().clone());

    tokio::spawn(async move {
        while server.changed().await.is_ok() {
            sender.send_if_modified(|copy| {
                let newest = server.borrow_watched();
                let has_changed = role(copy) != role(&newest);
                if has_changed {
                    copy.clone_from(&newest);
                }
                has_changed
            });
        }
    });
    receiver
}

/// Follows the leader of a group.
pub(crate) struct LeaderWatch {
    pub(crate) server: ServerWatch,
    /// See `GroupLog::newest_term`.
    pub(crate) newest_term: watch::Receiver<u64>,
    /// The term of the last applied entry.
    pub(crate) applied_term: watch::Receiver<u64>,
    /// See [`crate::storage::ReplicaState::watch_quarantine`].
    pub(crate) quarantine: watch::Receiver<Option<u64>>,
    pub(crate) partitions: watch::Receiver<StatesByPartition>,
    /// See `Group::watch_leader_of`.
    pub(crate) partition: Option<PartitionId>,
}

impl LeaderWatch {
    /// The current leader.
    pub(crate) fn status(&mut self) -> LeaderStatus {
        let server = self.server.borrow_watched();
        let term = server.vote.leader_id.term;
        let has_applied_own_entry = *self.applied_term.borrow_and_update() == term;
        // After the term: the partitions of an entry are published before the term of the next one.
        let partitions = self.partitions.borrow_and_update().clone();
        if self
            .partition
            .is_some_and(|partition| !partitions.contains_key(&partition))
        {
            return LeaderStatus::default();
        }
        let is_quarantined = self.quarantine.borrow_and_update().is_some();
        let leads = server.state.is_leader();
        if *self.newest_term.borrow_and_update() > term && leads {
            return LeaderStatus::default();
        }
        let may_serve = leads && server.vote.committed && has_applied_own_entry && !is_quarantined;
        // A quarantined leader hands over, so callers must look for another one.
        let leader = server.current_leader.filter(|_| !(leads && is_quarantined));
        LeaderStatus {
            leading_term: may_serve.then_some(term),
            leader,
        }
    }

    /// Waits until the status may have changed. Returns `false` when the group has stopped.
    pub(crate) async fn changed(&mut self) -> bool {
        tokio::select! {
            server = self.server.changed() => server.is_ok(),
            term = self.newest_term.changed() => term.is_ok(),
            applied = self.applied_term.changed() => applied.is_ok(),
            quarantine = self.quarantine.changed() => quarantine.is_ok(),
            partitions = self.partitions.changed() => partitions.is_ok(),
        }
    }
}
