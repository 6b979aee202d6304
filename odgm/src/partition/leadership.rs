//! Collects which partitions this host leads.

use std::sync::Arc;

use oprc_telemetry::metrics::Counter;
use oprc_types::id::{NodeId, PartitionId};
use oprc_types::wire::Leadership;
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;

use crate::raft::{LeaderStatus, LeaderWatch};

/// The partitions that this host leads.
pub(crate) struct HostLeaderships {
    node: NodeId,
    leads: watch::Sender<Vec<Leadership>>,
    changed: Arc<Notify>,
    /// Changes of the leader of any group.
    leader_changes: Counter,
}

impl HostLeaderships {
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node,
            leads: watch::Sender::new(Vec::new()),
            changed: Arc::default(),
            leader_changes: Counter::default(),
        }
    }

    /// Sets the term in which this host leads `partition`; `None` if it does not.
    fn set(&self, partition: PartitionId, term: Option<u64>) {
        let entry = term.map(|term| Leadership {
            partition,
            term,
            node: self.node.0,
        });
        self.leads.send_if_modified(|leads| {
            let position = leads.binary_search_by_key(&partition, |lead| lead.partition);
            match (position, entry) {
                (Ok(at), Some(entry)) if leads[at] == entry => return false,
                (Ok(at), Some(entry)) => leads[at] = entry,
                (Ok(at), None) => drop(leads.remove(at)),
                (Err(at), Some(entry)) => leads.insert(at, entry),
                (Err(_), None) => return false,
            }
            true
        });
    }

    /// Follows the catalog or a partition until its Raft group stops or `stop` is cancelled, and
    /// copies its status to `status`. It is published as led only while `is_serving` is true.
    pub(crate) async fn follow(
        self: Arc<Self>,
        partition: PartitionId,
        mut leader: LeaderWatch,
        status: Arc<RwLock<LeaderStatus>>,
        mut is_serving: watch::Receiver<bool>,
        stop: CancellationToken,
    ) {
        loop {
            let now = leader.status();
            let may_publish = *is_serving.borrow_and_update();
            let before = std::mem::replace(&mut *status.write(), now);
            self.set(partition, now.leading_term.filter(|_| may_publish));
            if before.leading_term != now.leading_term {
                self.changed.notify_one();
            }
            tokio::select! {
                is_running = leader.changed() => if !is_running { break },
                Ok(()) = is_serving.changed() => {}
                () = stop.cancelled() => break,
            }
        }
        *status.write() = LeaderStatus::default();
        self.set(partition, None);
    }

    /// Follows a group until it stops: counts the changes of its leader, and notifies
    /// [`Self::changed`].
    ///
    /// [`Self::follow`] is not enough for that. A new group gets its partitions only after its
    /// leader has reported to the catalog.
    pub(crate) async fn follow_group(self: Arc<Self>, mut leader: LeaderWatch) {
        let mut before = LeaderStatus::default();
        loop {
            let now = leader.status();
            if now.leader.is_some() && now.leader != before.leader {
                self.leader_changes.increment();
            }
            if now.leading_term != before.leading_term {
                self.changed.notify_one();
            }
            before = now;
            if !leader.changed().await {
                return;
            }
        }
    }

    /// How often the leader of any local group has changed.
    pub(crate) fn leader_changes(&self) -> u64 {
        self.leader_changes.get()
    }

    /// Notified when this host begins or ceases to lead a group, also if the group is not
    /// published.
    pub(crate) fn changed(&self) -> Arc<Notify> {
        self.changed.clone()
    }

    /// Follows the partitions that this host leads, in order of their numbers.
    pub(crate) fn watch(&self) -> watch::Receiver<Vec<Leadership>> {
        self.leads.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn led_partitions_are_listed_once_and_in_order() {
        let leadership = HostLeaderships::new(NodeId(9));
        for (partition, term) in [
            (2, Some(1)),
            (1, Some(1)),
            (2, Some(3)),
            (5, None),
            (1, None),
        ] {
            leadership.set(PartitionId(partition), term);
        }
        assert_eq!(
            *leadership.watch().borrow(),
            vec![Leadership {
                partition: PartitionId(2),
                term: 3,
                node: 9
            }]
        );
    }
}
