//! Hibernation: an idle group sends no heartbeats and runs no election timers, so a host can hold
//! thousands of groups.
//!
//! If a group was idle for a while and every member has the whole log, its leader asks the other
//! members to hibernate. If all agree, it hibernates too. From then on, heartbeats between hosts
//! replace those of the group: if the leader's host falls silent, the followers wake up and elect a
//! new leader. New work wakes the leader, whose messages wake the others. Leases expire during
//! hibernation, so the first read afterwards contacts a majority.
//!
//! This file stops the timer of heartbeats. The timer of elections follows within one check of the
//! groups (`Elections::follow_hibernation`), which is long before it expires.
//!
//! Hibernation only stops timers and decides nothing. A replica that sleeps or wakes at a wrong
//! time causes an unnecessary election at worst.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::join_all;
use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::type_config::alias::WatchReceiverOf;
use oprc_mesh::Priority;
use oprc_types::id::GroupId;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::raft::apply::EntryApplier;
use crate::raft::config::heartbeat_interval;
use crate::raft::log::log_codec;
use crate::raft::rpc::{Body, Destination, RpcClient, Sleep};
use crate::raft::types::{LogId, TypeConfig};

/// A group hibernates after this time without work.
const IDLE: Duration = Duration::from_secs(10);
/// How long the leader waits for the agreement of the other members.
const AGREEMENT_TIMEOUT: Duration = Duration::from_millis(500);

/// The hibernation of one replica.
pub(crate) struct Hibernation {
    group: GroupId,
    node: u64,
    raft: Raft<TypeConfig, EntryApplier>,
    server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    data: WatchReceiverOf<TypeConfig, RaftDataMetrics<TypeConfig>>,
    is_hibernating: AtomicBool,
    /// When the replica last woke up, or started.
    woke_at: Mutex<Instant>,
    /// There was work since the last idle check.
    was_used: AtomicBool,
    /// Work in progress that needs the group at its end: see [`AwakeGuard`].
    users: AtomicUsize,
    idle: Mutex<IdleSince>,
}

/// The end of the log at the last idle check, and since when it has not moved.
struct IdleSince {
    last: Option<LogId>,
    since: Instant,
}

/// Work in progress, such as a turn that will commit. The group does not hibernate as long as this
/// exists.
///
/// Without it, a turn that takes longer than [`IDLE`] would find its leader without a lease, and
/// the leader would first have to contact a majority.
#[must_use]
pub struct AwakeGuard(Arc<Hibernation>);

impl AwakeGuard {
    pub(crate) fn new(hibernation: &Arc<Hibernation>) -> Self {
        hibernation.users.fetch_add(1, Ordering::SeqCst);
        hibernation.wake();
        Self(hibernation.clone())
    }
}

impl Drop for AwakeGuard {
    fn drop(&mut self) {
        // The idle time begins now.
        self.0.was_used.store(true, Ordering::Relaxed);
        self.0.users.fetch_sub(1, Ordering::SeqCst);
    }
}

/// A leader's proposal to hibernate.
pub(crate) struct SleepProposal {
    request: Sleep,
    /// All members except for the leader.
    others: Vec<u64>,
}

impl Hibernation {
    pub(crate) fn new(group: GroupId, node: u64, raft: &Raft<TypeConfig, EntryApplier>) -> Self {
        Self {
            group,
            node,
            raft: raft.clone(),
            server: raft.server_metrics(),
            data: raft.data_metrics(),
            is_hibernating: AtomicBool::new(false),
            woke_at: Mutex::new(Instant::now()),
            was_used: AtomicBool::new(false),
            users: AtomicUsize::new(0),
            idle: Mutex::new(IdleSince {
                last: None,
                since: Instant::now(),
            }),
        }
    }

    pub(crate) fn is_hibernating(&self) -> bool {
        // `SeqCst` here, in `sleep` and for `users`: either a new user sees that the group
        // hibernates, or the group sees the user.
        self.is_hibernating.load(Ordering::SeqCst)
    }

    /// Records work, and wakes the replica if it hibernates. Returns whether it did. Cheap if the
    /// replica is awake.
    pub(crate) fn wake(&self) -> bool {
        self.was_used.store(true, Ordering::Relaxed);
        if !self.is_hibernating() {
            return false;
        }
        // before `is_hibernating` changes: see `awake_for`
        *self.woke_at.lock() = Instant::now();
        let was_hibernating = self.is_hibernating.swap(false, Ordering::AcqRel);
        if was_hibernating {
            self.raft.runtime_config().tick(true);
        }
        was_hibernating
    }

    /// How long the replica has been awake; zero while it hibernates.
    pub(crate) fn awake_for(&self) -> Duration {
        // In this order: otherwise a replica that wakes up in between would seem to have been awake
        // all the time.
        if self.is_hibernating() {
            Duration::ZERO
        } else {
            self.woke_at.lock().elapsed()
        }
    }

    fn sleep(&self) {
        self.is_hibernating.store(true, Ordering::SeqCst);
        self.raft.runtime_config().tick(false);
    }

    /// Hibernates at a leader's request.
    ///
    /// # Errors
    /// The replica does not follow this leader, or has not applied the leader's whole log.
    pub(crate) fn sleep_if_current(&self, request: &Sleep) -> Result<(), String> {
        let vote = log_codec::vote(request.vote);
        let leader_last = request.last.map(log_codec::log_id);
        let follows = self.server.borrow_watched().vote == vote && vote.committed;
        let data = self.data.borrow_watched();
        let is_current = data.last_log == leader_last && data.last_applied == leader_last;
        drop(data);
        if !follows || !is_current {
            return Err("the replica is behind the leader, or follows another one".to_owned());
        }
        self.sleep();
        Ok(())
    }

    /// Returns a proposal to hibernate if this replica leads, the group is idle, and every member
    /// has the whole log.
    pub(crate) fn propose_sleep(&self, now: Instant) -> Option<SleepProposal> {
        let data = self.data.borrow_watched();
        let last = data.last_log;
        let applied = data.last_applied;
        let replication = data.replication.clone();
        drop(data);
        if !self.is_idle(last, now) || self.is_hibernating() || applied != last {
            return None;
        }
        let server = self.server.borrow_watched();
        let membership = server.membership_config.membership();
        let is_changing = membership.get_joint_config().len() > 1
            || server.membership_config.log_id() != server.committed_membership_config.log_id();
        if !server.state.is_leader() || !server.vote.committed || is_changing {
            return None;
        }
        let others: Vec<u64> = membership
            .nodes()
            .map(|(node, _)| *node)
            .filter(|node| *node != self.node)
            .collect();
        let has_all = |node: &u64| {
            replication
                .as_ref()
                .is_some_and(|all| all.get(node).is_some_and(|matched| *matched == last))
        };
        if !others.iter().all(has_all) {
            return None;
        }
        let vote = log_codec::vote_record(&server.vote);
        let request = Sleep {
            vote,
            last: last.as_ref().map(log_codec::log_id_record),
        };
        Some(SleepProposal { request, others })
    }

    /// Whether there is work in progress, or was since the last idle check.
    fn is_used(&self) -> bool {
        self.users.load(Ordering::SeqCst) > 0 || self.was_used.load(Ordering::Relaxed)
    }

    /// Whether there was no work, and no new log entry, for [`IDLE`].
    fn is_idle(&self, last: Option<LogId>, now: Instant) -> bool {
        let mut idle = self.idle.lock();
        if self.is_used() || idle.last != last {
            self.was_used.store(false, Ordering::Relaxed);
            *idle = IdleSince { last, since: now };
        }
        now.saturating_duration_since(idle.since) >= IDLE
    }

    /// Asks the other members to hibernate, and hibernates if all agree. If one does not, the next
    /// heartbeat wakes those that did.
    pub(crate) async fn hibernate_group(
        self: Arc<Self>,
        rpc: Arc<RpcClient>,
        proposal: SleepProposal,
    ) {
        if !self.ask_others(&rpc, &proposal).await || self.is_used() {
            return;
        }
        self.sleep();
        // work that came before `sleep` found the replica awake, and woke nothing
        let last = self.data.borrow_watched().last_log;
        if self.is_used() || last.as_ref().map(log_codec::log_id_record) != proposal.request.last {
            self.wake();
            return;
        }
        // A heartbeat that was sent during the round trip has woken its receiver again, which would
        // soon miss its leader. So the request is repeated after the last heartbeat, which may
        // still wait for the reply to the one before.
        tokio::time::sleep(2 * heartbeat_interval()).await;
        if self.is_hibernating() && !self.ask_others(&rpc, &proposal).await {
            self.wake();
        }
    }

    /// Asks the other members to hibernate. Returns whether all have agreed in time.
    async fn ask_others(&self, rpc: &Arc<RpcClient>, proposal: &SleepProposal) -> bool {
        let deadline = Instant::now() + AGREEMENT_TIMEOUT;
        let replies = proposal.others.iter().map(|&node| {
            let to = Destination {
                node,
                group: self.group,
                priority: Priority::Urgent,
            };
            let mut pending = rpc.request(to, Body::Sleep(proposal.request.clone()));
            async move { pending.reply(deadline).await }
        });
        let replies = join_all(replies).await;
        replies
            .iter()
            .all(|reply| matches!(reply, Ok(Body::Done(()))))
    }
}
