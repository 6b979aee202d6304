//! The cluster that this host belongs to, and before that, the founder that it has voted for.
//!
//! Both are stored durably before any other host hears of them. If a host forgot its bootstrap
//! vote, the same hosts could found two clusters.

use std::sync::Arc;

use oprc_types::catalog::HostStart;
use oprc_types::id::NodeId;
use oprc_types::wire::Greeting;
use parking_lot::Mutex;

use super::data_dir::BootstrapVote;
use super::store::Store;
use crate::error::OdgmError;

/// This host's cluster and bootstrap vote, in memory and in the data directory.
pub(crate) struct ClusterIdentity {
    store: Arc<Store>,
    start: HostStart,
    writes_at_start: u64,
    /// Number of hosts that found the cluster together; 0 if this host never founds one.
    expect: u32,
    // Held during file writes. They are few and small, and happen only before the host has a
    // cluster.
    stored: Mutex<StoredIdentity>,
}

#[derive(Debug, Clone, Copy)]
struct StoredIdentity {
    /// 0 before the host has one.
    cluster: u64,
    vote: Option<BootstrapVote>,
}

impl ClusterIdentity {
    /// Reads the identity from the data directory, and counts this start.
    pub(crate) fn open(store: &Arc<Store>, expect: u32) -> Result<Self, OdgmError> {
        let dir = store.dir();
        let stored = StoredIdentity {
            cluster: dir.cluster()?.unwrap_or(0),
            vote: dir.bootstrap_vote()?,
        };
        let mut writes_at_start = store.log.write_count().at_open();
        if stored.cluster != 0 {
            writes_at_start = dir.pin_writes(writes_at_start)?;
        }
        Ok(Self {
            store: store.clone(),
            writes_at_start,
            start: dir.count_start()?,
            expect,
            stored: Mutex::new(stored),
        })
    }

    /// This start of the host.
    pub(crate) fn start(&self) -> HostStart {
        self.start
    }

    /// See [`super::DataDir::revoke_start`].
    pub(crate) fn revoke_start(&self) -> Result<(), OdgmError> {
        self.store.dir().revoke_start(self.start)
    }

    /// The write count of the log at this start, or at the first of the unconfirmed or refused
    /// starts before it.
    pub(crate) fn writes_at_start(&self) -> u64 {
        self.writes_at_start
    }

    /// Lets the next start report its own write count. Must precede the first message with a higher
    /// count: otherwise the other hosts would refuse this one after a crash.
    pub(crate) fn unpin_writes(&self) -> Result<(), OdgmError> {
        self.store.dir().unpin_writes()
    }

    /// Lets the next start report the same write count as this one, which the cluster has refused.
    pub(crate) fn pin_writes(&self) -> Result<(), OdgmError> {
        self.store.dir().pin_writes(self.writes_at_start).map(drop)
    }

    pub(crate) fn node(&self) -> NodeId {
        self.store.node()
    }

    /// The cluster's id; 0 if this host belongs to none yet.
    pub(crate) fn cluster(&self) -> u64 {
        self.stored.lock().cluster
    }

    /// Whether this host has founded its cluster.
    pub(crate) fn is_founder(&self) -> bool {
        let stored = self.stored.lock();
        stored.cluster != 0
            && stored
                .vote
                .is_some_and(|vote| vote.founder == self.node().0)
    }

    /// The identity as other hosts receive it.
    pub(crate) fn greeting(&self) -> Greeting {
        self.greeting_from(*self.stored.lock())
    }

    fn greeting_from(&self, stored: StoredIdentity) -> Greeting {
        Greeting {
            node: self.node().0,
            cluster: stored.cluster,
            expect: self.expect,
            founder: stored.vote.map_or(0, |vote| vote.founder),
            attempt: stored.vote.map_or(0, |vote| vote.attempt),
        }
    }

    /// Votes for `founder`, unless it has voted for another one or has a cluster. The returned
    /// greeting tells which founder it has voted for now.
    pub(crate) fn vote_for(&self, founder: u64, attempt: u64) -> Result<Greeting, OdgmError> {
        let mut stored = self.stored.lock();
        let vote = Some(BootstrapVote { founder, attempt });
        let is_free = stored.vote.is_none_or(|current| current.founder == founder);
        if stored.cluster == 0 && is_free && stored.vote != vote {
            self.store.dir().store_bootstrap_vote(vote)?;
            stored.vote = vote;
        }
        Ok(self.greeting_from(*stored))
    }

    /// Withdraws the vote for this attempt of `founder`. A vote for a later attempt remains.
    pub(crate) fn withdraw_vote(&self, founder: u64, attempt: u64) -> Result<Greeting, OdgmError> {
        let mut stored = self.stored.lock();
        if stored.cluster == 0 && stored.vote == Some(BootstrapVote { founder, attempt }) {
            self.store.dir().store_bootstrap_vote(None)?;
            stored.vote = None;
        }
        Ok(self.greeting_from(*stored))
    }

    /// Sets the cluster that this host founds. The host must have voted for itself.
    pub(crate) fn found_cluster(&self, cluster: u64) -> Result<(), OdgmError> {
        let mut stored = self.stored.lock();
        debug_assert!(
            stored
                .vote
                .is_some_and(|vote| vote.founder == self.node().0),
            "a host that has voted for another founder must not found a cluster"
        );
        self.store.dir().store_cluster(cluster)?;
        stored.cluster = cluster;
        Ok(())
    }

    /// Joins an existing cluster. The bootstrap vote is deleted, so that this host never counts as
    /// the cluster's founder.
    pub(crate) fn join_cluster(&self, cluster: u64) -> Result<(), OdgmError> {
        let mut stored = self.stored.lock();
        self.store.dir().store_bootstrap_vote(None)?;
        stored.vote = None;
        self.store.dir().store_cluster(cluster)?;
        stored.cluster = cluster;
        Ok(())
    }
}
