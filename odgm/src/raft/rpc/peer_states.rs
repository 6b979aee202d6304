//! What the leader of a group knows about the other replicas from their replies.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::messages::Appended;

/// The states of the other replicas of one group. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct PeerStates(Arc<Mutex<HostSets>>);

#[derive(Default)]
struct HostSets {
    /// Hosts with a quarantined replica.
    quarantined: BTreeSet<u64>,
    /// Hosts that accept only deletions, because their disks are almost full.
    full: BTreeSet<u64>,
    /// See [`PeerStates::take_accepting`].
    accepting: BTreeSet<u64>,
    /// The time and index of the last [`PeerStates::interrupt_streams`].
    interruption: Option<(Instant, u64)>,
}

impl PeerStates {
    /// Records what the replica on `node` has replied.
    pub(crate) fn record(&self, node: u64, reply: &Appended) {
        let mut hosts = self.0.lock();
        update(&mut hosts.quarantined, node, reply.is_quarantined);
        update(&mut hosts.full, node, reply.is_full);
        if reply.all {
            hosts.accepting.insert(node);
        }
    }

    /// Makes the running streams of entries fail if they have not reached `index`. openraft purges
    /// nothing while a stream needs one of the entries to be purged. After the failure it purges,
    /// and sends a snapshot if the replica then needs one.
    pub(crate) fn interrupt_streams(&self, index: u64) {
        self.0.lock().interruption = Some((Instant::now(), index));
    }

    /// Whether a stream must fail that has `begun` at this time and has `reached` this index.
    pub(crate) fn is_interrupted(&self, begun: Instant, reached: u64) -> bool {
        let interruption = self.0.lock().interruption;
        interruption.is_some_and(|(at, index)| begun <= at && reached < index)
    }

    /// The hosts whose replicas have accepted entries or a heartbeat since the last call.
    pub(crate) fn take_accepting(&self) -> BTreeSet<u64> {
        std::mem::take(&mut self.0.lock().accepting)
    }

    /// Records that the quarantine of the replica on `node` has ended.
    pub(crate) fn end_quarantine(&self, node: u64) {
        update(&mut self.0.lock().quarantined, node, false);
    }

    pub(crate) fn is_quarantined(&self, node: u64) -> bool {
        self.0.lock().quarantined.contains(&node)
    }

    /// The hosts that accept only deletions.
    pub(crate) fn full_hosts(&self) -> BTreeSet<u64> {
        self.0.lock().full.clone()
    }
}

/// Whether `leader` and the hosts for which `is_able` holds are a majority of each set of `voters`.
pub(crate) fn is_majority(
    voters: &[BTreeSet<u64>],
    leader: u64,
    is_able: impl Fn(u64) -> bool,
) -> bool {
    let counts = |node: &&u64| **node == leader || is_able(**node);
    voters
        .iter()
        .all(|set| set.iter().filter(counts).count() > set.len() / 2)
}

fn update(hosts: &mut BTreeSet<u64>, node: u64, is_member: bool) {
    if is_member {
        hosts.insert(node);
    } else if !hosts.is_empty() {
        hosts.remove(&node);
    }
}
