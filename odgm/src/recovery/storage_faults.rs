//! Recovery from a full disk and from damaged files. Both end with a restart of the host
//! ([`OdgmError::Restart`]), because neither `RocksDB` nor openraft continues after such an error.
//!
//! | state | the host | next |
//! | --- | --- | --- |
//! | a write found no space | is offline for Raft, and answers `disk-full` | restart, when there is space |
//! | a read found damage | hands over its groups, and goes on as a follower | rebuild |
//! | a write, a compaction or the start found damage | is offline for Raft | rebuild; a host that is alone stops |
//! | another write failed | stops | |
//!
//! A file has records of many groups, and no compaction can remove a damaged one. So a **rebuild**
//! replaces both databases:
//! 1. The host goes offline.
//! 2. The leader of each group commits a new entry without it, and names this entry in a permit.
//! 3. With permits for all its groups, the host restarts with empty databases, which the leaders
//!    fill. Otherwise it keeps its data, and tries again later.
//!
//! The host may forget its log and votes, as in the recovery of Viewstamped Replication (Liskov and
//! Cowling 2012, section 4.3). A majority without it has the new entry, and so all entries that
//! were committed with its help. A candidate that it has voted for in a later term lacks the new
//! entry, so this majority rejects it. The permit becomes the vote and the tombstone of the new
//! replica (`raft/offline/destroy_replica.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use oprc_mesh::PeerNetwork;
use oprc_types::Backoff;
use oprc_types::catalog::CATALOG_GROUP;
use oprc_types::id::{GroupId, NodeId};
use oprc_types::limits::MIB_U64;
use oprc_types::wire::{Operation as _, PeerOperation, PeerRequest, RebuildPermit, RequestRebuild};
use tokio::time::{Instant, sleep};

use crate::error::{OdgmError, StorageFault, blocking};
use crate::raft::GroupContext;
use crate::storage::failure_latch::Poison;
use crate::storage::{DataDir, random_id};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Pause before a host tries to write to a full disk again.
pub(crate) const SPACE_RETRY: Duration = Duration::from_secs(1);
/// The space that a start needs besides that for the write buffers.
const START_BYTES: u64 = 32 * MIB_U64;
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// The pauses between requests for permits grow, because each request wakes all groups.
const PERMIT_BACKOFF: Backoff = Backoff::new(CHECK_INTERVAL, Duration::from_secs(8));
/// How long a host that was started without others waits for one to connect.
const CONTACT_MAX: Duration = Duration::from_secs(3);

/// How a storage fault ends.
#[derive(Debug, Clone)]
pub(crate) enum Outcome {
    Restart(&'static str),
    /// The host cannot recover from this failure.
    Stop(String),
}

impl Outcome {
    pub(crate) fn into_error(self) -> OdgmError {
        match self {
            Self::Restart(reason) => OdgmError::Restart { reason },
            Self::Stop(reason) => OdgmError::Poisoned {
                reason,
                can_others_write: false,
            },
        }
    }
}

/// The recovery of one host.
pub(crate) struct FaultRecovery {
    pub(crate) node: NodeId,
    pub(crate) dir: DataDir,
    pub(crate) poison: Poison,
    pub(crate) peers: Arc<dyn PeerNetwork>,
    /// The settings of the host name no other hosts.
    pub(crate) may_be_alone: bool,
    /// `None` if the host has failed to start.
    pub(crate) running: Option<GroupContext>,
}

impl FaultRecovery {
    /// Waits for a fault, and then until the host must restart or stop.
    pub(crate) async fn run(self) -> Outcome {
        tokio::select! {
            biased;
            outcome = self.rebuild_when_damaged() => outcome,
            outcome = self.handle_failure() => outcome,
        }
    }

    /// Waits until the failure latch is set, and then until there is nothing more to wait for.
    async fn handle_failure(&self) -> Outcome {
        let mut failure = self.poison.watch();
        drop(failure.wait_for(Option::is_some).await); // `self.poison` has the sender.
        self.set_offline(true);
        let stop = Outcome::Stop(failure.borrow().clone().unwrap_or_default());
        match stop.clone().into_error().fault() {
            Some(StorageFault::DiskFull) => loop {
                sleep(SPACE_RETRY).await;
                let store = self.running.as_ref().map(|running| &running.store);
                let dir = self.dir.clone();
                if store.is_none_or(|it| it.state.can_flush(it.log.buffered_bytes() + START_BYTES))
                    && matches!(blocking(move || dir.is_writable()).await, Ok(true))
                {
                    return Outcome::Restart("its disk was full");
                }
            },
            Some(StorageFault::Damage) => loop {
                sleep(CONTACT_MAX).await;
                if self.may_be_alone && self.others().is_empty() {
                    return stop;
                }
            },
            None => stop,
        }
    }

    /// Waits for damage, and then until a rebuild is scheduled.
    async fn rebuild_when_damaged(&self) -> Outcome {
        while self.poison.damage().is_none() {
            sleep(CHECK_INTERVAL).await;
        }
        let mut backoff = PERMIT_BACKOFF;
        let permits = loop {
            let pause = backoff.next_delay();
            // At random, because two hosts that go offline together may both get no permit.
            sleep(pause + pause * (random_id() % 100) as u32 / 100).await;
            match self.go_offline_with_permits().await {
                Ok(permits) => break permits,
                Err(groups) if pause == backoff.max() / 2 => tracing::error!(
                    ?groups,
                    "this host keeps its damaged files until these groups have a leader and a majority without it"
                ),
                Err(_) => {}
            }
        };
        let dir = self.dir.clone();
        if let Err(error) = blocking(move || dir.schedule_rebuild(&permits))
            .await
            .flatten()
        {
            tracing::error!(%error, "cannot schedule the rebuild");
        }
        Outcome::Restart("its damaged databases are rebuilt from the other hosts")
    }

    async fn go_offline_with_permits(&self) -> Result<Vec<RebuildPermit>, BTreeSet<GroupId>> {
        // A dry run, so that the host stays in groups that need it.
        self.request_permits().await?;
        self.set_offline(true);
        let permits = self.request_permits().await;
        self.set_offline(permits.is_ok() || self.poison.watch().borrow().is_some());
        permits
    }

    /// Asks all hosts for permits. Fails with the groups of this host that have given none.
    async fn request_permits(&self) -> Result<Vec<RebuildPermit>, BTreeSet<GroupId>> {
        let mut missing = BTreeSet::from([CATALOG_GROUP]);
        // Without this id, the hosts of any cluster would answer.
        let Ok(Some(cluster)) = self.dir.cluster() else {
            return Err(missing);
        };
        let request = PeerRequest {
            from: self.node.0,
            cluster,
            operation: Some(PeerOperation::Rebuild(RequestRebuild {})),
            ..PeerRequest::default()
        };
        let deadline = Instant::now() + REQUEST_TIMEOUT;
        let ask = |host| self.peers.request(host, request.clone(), deadline);
        let mut permits = BTreeMap::new();
        for answer in join_all(self.others().into_iter().map(ask)).await {
            if let Ok(response) = answer
                && let Ok(reply) = RequestRebuild::parse_answer(response.result)
            {
                missing.extend(reply.assigned_groups);
                permits.extend(reply.permits.into_iter().map(|it| (it.group, it)));
            }
        }
        missing.retain(|group| !permits.contains_key(group));
        if missing.is_empty() {
            Ok(permits.into_values().collect())
        } else {
            Err(missing)
        }
    }

    fn others(&self) -> BTreeSet<NodeId> {
        let mut hosts = self.peers.watch_live_nodes().borrow().clone();
        hosts.remove(&self.node);
        hosts
    }

    fn set_offline(&self, is_offline: bool) {
        if let Some(running) = &self.running {
            running.rpc.client().set_offline(is_offline);
        }
    }
}
