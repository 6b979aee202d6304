//! One partition's replica on this host, as its callers see it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oprc_types::error::{Execution, Problem};
use oprc_types::id::{ClassId, ObjectId, PartitionId};
use oprc_types::wire::{Consistency, EventPage, ReplicaStatus};
use parking_lot::{Mutex, RwLock};
use tokio::sync::{SemaphorePermit, watch};
use tokio_util::sync::CancellationToken;

use super::leadership::HostLeaderships;
use super::local_log::LocalLog;
use super::problems::{majority_is_full, no_quorum, not_leader, proposal_failed};
use super::sender_locks::SenderLocks;
use crate::error::OdgmError;
use crate::events::{EventFilter, read_events};
use crate::index::query::QueryReader;
use crate::load_statistics::CallWork;
use crate::objects::CommittedState as _;
use crate::objects::reader::Reader;
use crate::raft::{AwakeGuard, Group, LeaderStatus};
use crate::storage::{EventWaiter, ReplicaState};

/// One partition's replica on this host. It accepts commits while it leads, and reads at any time.
pub struct Partition {
    id: PartitionId,
    state: Arc<ReplicaState>,
    pub(crate) log: Arc<LocalLog>,
    leader: Arc<RwLock<LeaderStatus>>,
    /// Whether the catalog has recorded that the group is founded. Until then, the catalog may
    /// replace the group by another one, so it must not serve requests.
    is_serving: watch::Sender<bool>,
    /// This host may have proposed that the partition moves to another group, which may then have
    /// another leader.
    is_leaving: AtomicBool,
    call_work: Mutex<CallWork>,
    /// Ends [`Self::follow`].
    left: CancellationToken,
    pub(crate) senders: SenderLocks,
    /// For each class, the object and the key of the last large field that has grown.
    pub(super) large_fields: Mutex<BTreeMap<ClassId, (String, String)>>,
}

impl Partition {
    /// Creates a partition that uses a group. The caller must run [`Self::follow`].
    pub(crate) fn new(id: PartitionId, state: Arc<ReplicaState>, log: Arc<LocalLog>) -> Self {
        Self {
            id,
            state,
            log,
            leader: Arc::default(),
            is_serving: watch::Sender::new(false),
            is_leaving: AtomicBool::new(false),
            call_work: Mutex::default(),
            left: CancellationToken::new(),
            senders: SenderLocks::default(),
            large_fields: Mutex::default(),
        }
    }

    /// Keeps [`Self::leader_term`] and `leadership` up to date until the group stops, or the
    /// partition has left the group.
    pub(crate) fn follow(
        &self,
        leadership: Arc<HostLeaderships>,
    ) -> impl Future<Output = ()> + Send + use<> {
        leadership.follow(
            self.id,
            self.log.group.watch_leader_of(self.id),
            self.leader.clone(),
            self.is_serving.subscribe(),
            self.left.clone(),
        )
    }

    /// Ends [`Self::follow`], because the partition has moved to another group.
    pub(super) fn leave_group(&self) {
        self.left.cancel();
    }

    /// Serves no more requests, because the partition is about to move to another group. With
    /// `false`, serves again, because the partition certainly stays.
    pub(crate) fn set_leaving(&self, is_leaving: bool) {
        self.is_leaving.store(is_leaving, Ordering::SeqCst);
        self.raft().conflicts().forget_sessions();
    }

    pub(crate) fn state(&self) -> &Arc<ReplicaState> {
        &self.state
    }

    /// Counts a successful call or read of an object of this partition, with the time of its guest.
    /// A turn also has the time since its arrival. Groups with many of them are split.
    pub fn count_call(&self, processor_time: Duration, turn_time: Option<Duration>) {
        self.call_work.lock().add(CallWork {
            runs: 1,
            processor_time,
            turns: turn_time.is_some().into(),
            turn_time: turn_time.unwrap_or_default(),
            ..CallWork::default()
        });
    }

    /// Counts commits that take effect together in this partition and in others. Groups with many
    /// of them are not split by load.
    pub(super) fn count_cross_partition_commits(&self, commits: usize) {
        self.call_work.lock().add(CallWork {
            cross_partition_commits: commits as u32,
            ..CallWork::default()
        });
    }

    /// The work that was counted since the last time.
    pub fn take_call_work(&self) -> CallWork {
        std::mem::take(&mut self.call_work.lock())
    }

    /// The partition's id.
    pub fn id(&self) -> PartitionId {
        self.id
    }

    /// The term in which this host leads the partition, as far as it knows. This is cheap: it
    /// checks neither the lease nor a majority.
    ///
    /// # Errors
    /// `not-leader`, with the leader if it is known; `unavailable` if storage has failed.
    pub fn leader_term(&self) -> Result<u64, Problem> {
        self.log.poison.check().map_err(not_run)?;
        let leader = *self.leader.read();
        // After `leader`: if another host has proposed the split, the entry was applied here before
        // this host could lead the group.
        if self.has_left() || self.is_leaving.load(Ordering::SeqCst) {
            return Err(not_leader(None));
        }
        leader
            .leading_term
            .filter(|_| *self.is_serving.borrow())
            .ok_or_else(|| not_leader(leader.leader))
    }

    /// Whether the partition has moved to another group.
    fn has_left(&self) -> bool {
        !self.log.group.partitions().contains_key(&self.id)
    }

    /// Like [`Self::leader_term`], but fails if the leader cannot commit at the moment.
    ///
    /// # Errors
    /// Those of [`Self::leader_term`]; `no-quorum` if the leader has lost contact to the majority.
    pub fn serving_term(&self) -> Result<u64, Problem> {
        let term = self.leader_term()?;
        if self.log.group.has_lost_quorum() {
            Err(no_quorum())
        } else {
            Ok(term)
        }
    }

    /// Keeps the partition's group from hibernating until the guard is dropped. For work that may
    /// take long and commits or confirms its reads at its end.
    pub fn keep_awake(&self) -> AwakeGuard {
        self.log.group.keep_awake()
    }

    /// Makes sure that readers created from now on see everything that was acknowledged before this
    /// call. Returns the term in which this host leads.
    ///
    /// With [`Consistency::Lease`], a valid lease suffices; without one, and with
    /// [`Consistency::Linearizable`], a majority must confirm the leadership, unless this replica
    /// is the only voter.
    /// [`Consistency::Stale`] requires nothing, and the term is 0 if this host does not lead.
    ///
    /// # Errors
    /// `not-leader`; `no-quorum`; `unavailable` if storage has failed or the replica is being
    /// rebuilt.
    pub async fn confirm_leadership(&self, consistency: Consistency) -> Result<u64, Problem> {
        if consistency == Consistency::Stale {
            self.check_replica()?;
            return Ok(self.leader_term().unwrap_or(0));
        }
        // Read the term before the lease. The lease is checked for this term, so no other host can
        // have led since the entry that began the term was applied here.
        let term = self.leader_term()?;
        let needs_no_round = if consistency == Consistency::Lease {
            self.log.group.holds_lease(term)
        } else {
            self.log.group.leads_alone(term)
        };
        if needs_no_round {
            return Ok(term);
        }
        // Boxed, because it would make the future of the usual case larger.
        let confirmed = Box::pin(self.log.group.confirm_leadership()).await;
        confirmed.map_err(|error| proposal_failed(error, &self.log.poison))?;
        // The majority may have confirmed a later term, which is as good.
        self.leader_term()
    }

    /// Fails if this replica must not serve: storage has failed, the group has halted here, or the
    /// replica is quarantined.
    pub(super) fn check_replica(&self) -> Result<(), Problem> {
        self.log
            .poison
            .check()
            .and_then(|()| self.log.group.check_quarantine())
            .map_err(not_run)
    }

    /// Milliseconds since this replica certainly had everything that was acknowledged; 0 on a
    /// leader with a lease. `None` if it has had no contact to a leader since its start. Call this
    /// before the read that it describes.
    pub fn stale_ms(&self) -> Option<u64> {
        self.log.group.staleness_ms()
    }

    /// Whether this replica has started recently and does not know yet how old its data is.
    pub fn is_starting(&self) -> bool {
        self.log.group.is_starting()
    }

    /// Returns a reader that sees the newest committed state at each call.
    pub fn reader(&self) -> Reader {
        Reader::newest(self.state.clone())
    }

    /// Returns a reader of a snapshot. Drop it soon: deleted data stays on the disk while it
    /// exists.
    pub fn snapshot(&self) -> Reader {
        Reader::snapshot(&self.state)
    }

    /// Returns a reader of one snapshot of this partition, and of those `others` that share its
    /// group. Call it after [`Self::confirm_leadership`] with the same consistency, which then
    /// holds for all partitions of the reader.
    pub fn query_reader(
        &self,
        class: ClassId,
        others: &[Arc<Self>],
        consistency: Consistency,
    ) -> QueryReader {
        let states = self.confirmed_states(others, consistency);
        QueryReader::snapshot(class, &self.state, &states).at(self.now_ms())
    }

    /// The states of those `others` for which a confirmation of this partition's leadership holds.
    pub(super) fn confirmed_states<'a>(
        &self,
        others: &'a [Arc<Self>],
        consistency: Consistency,
    ) -> Vec<&'a ReplicaState> {
        // A partition that this host still serves after the confirmation had no other group, and so
        // no other leader, before it.
        let is_confirmed = |other: &Self| match consistency {
            Consistency::Stale => !other.has_left(),
            Consistency::Lease | Consistency::Linearizable => other.leader_term().is_ok(),
        };
        others
            .iter()
            .filter(|other| Arc::ptr_eq(&self.log, &other.log) && is_confirmed(other))
            .map(|other| &*other.state)
            .collect()
    }

    /// The newest revision of a class that has committed in this partition.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn class_revision(&self, class: ClassId) -> Result<u64, OdgmError> {
        self.state().class_revision(class)
    }

    /// Returns a reader that reads the same state of an object at all calls, like that of
    /// [`Self::snapshot`]. It is cheaper if the object is in memory. It must not be used for other
    /// objects.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn object_snapshot(&self, class: ClassId, object: &ObjectId) -> Result<Reader, OdgmError> {
        Reader::object_snapshot(&self.state, class, object)
    }

    /// Checks that there is disk space for new data on this host, and on a majority of all.
    ///
    /// # Errors
    /// `disk-full`; `not-leader` if a host with space leads or is about to.
    pub(crate) fn check_space(&self) -> Result<(), Problem> {
        let group = &self.log.group;
        if let Err(full) = self.state.db().disk.check() {
            // In this order, because a transfer may end between the two checks. Both ask the group:
            // this partition learns of a new leader a moment later.
            if group.should_hand_over() || !group.is_leader() || group.is_deposed() {
                return Err(not_leader(None));
            }
            return self.leader_term().and(Err(full));
        }
        // If another host leads, it decides.
        if !group.is_leader() || group.majority_has_space() {
            Ok(())
        } else {
            Err(majority_is_full())
        }
    }

    /// Follows the number of the newest event that [`Self::read_events`] returns.
    pub fn follow_events(&self) -> watch::Receiver<u64> {
        self.state.event_notify.follow()
    }

    /// Waits until [`Self::read_events`] has the events of all commits that readers of objects can
    /// see now.
    pub async fn await_stored_events(&self) {
        self.state.event_notify.await_announced().await;
    }

    /// Begins to wait for the next event of `class`. Call this before [`Self::read_events`], so
    /// that no event falls between the two. Unlike with [`Self::follow_events`], events of other
    /// classes cost the reader nothing.
    pub fn event_waiter(&self, class: ClassId) -> EventWaiter<'_> {
        self.state.event_notify.waiter(class)
    }

    /// Returns a page of the events after number `after` that match the filter. A follower may lack
    /// the newest events, but all events that it returns are committed.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn read_events(&self, filter: EventFilter<'_>, after: u64) -> Result<EventPage, OdgmError> {
        read_events(&self.state, filter, after)
    }

    /// The term, leader, log position, commits and size of this replica.
    pub fn status(&self) -> ReplicaStatus {
        ReplicaStatus {
            commits_per_minute: self.state.commit_rate().per_minute(),
            size_bytes: self.state.size_bytes(),
            ..self.log.group.status().of_partition(self.id)
        }
    }

    /// Allows the partition to serve requests, because the catalog has recorded that its group is
    /// founded.
    pub(crate) fn start_serving(&self) {
        self.is_serving
            .send_if_modified(|is_serving| !std::mem::replace(is_serving, true));
    }

    /// The Raft group that the partition uses.
    pub(crate) fn raft(&self) -> &Arc<Group> {
        &self.log.group
    }

    /// Waits until no entry of the log is pending. No further entry is proposed while the returned
    /// permit exists.
    pub(crate) async fn pause(&self) -> Option<SemaphorePermit<'_>> {
        self.log.pacing.pause().await
    }
}

fn not_run(error: OdgmError) -> Problem {
    Problem::from(error).with_execution(Execution::NotRun)
}
