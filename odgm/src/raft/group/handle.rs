//! One running Raft group: its start, leases and reads.

use std::collections::BTreeSet;
use std::fmt::Display;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::metrics::{RaftDataMetrics, RaftServerMetrics};
use openraft::type_config::alias::WatchReceiverOf;
use openraft::{Raft, ReadPolicy};
use oprc_types::id::{GroupId, PartitionId};
use oprc_types::wire::ReplicaStatus;
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::context::GroupContext;
use crate::clock::PartitionClock;
use crate::conflicts::ConflictTable;
use crate::error::OdgmError;
use crate::raft::apply::{EntryApplier, GroupKind, ReplicaVerifier, StatesByPartition};
use crate::raft::config::{config, lease, quorum_timeout};
use crate::raft::leadership::{
    AwakeGuard, Campaign, ConfirmationRounds, Elections, Hibernation, LeaderWatch, QuorumContact,
    RunningCalls, Staleness, VoterRole, is_sole_voter, leader_lease, role_changes,
};
use crate::raft::log::{GroupLog, LogStore, split_log_start};
use crate::raft::network::{Network, RaftRpc, RequestHandler};
use crate::raft::rpc::{PartBuffer, PeerStates};
use crate::raft::snapshots::SnapshotReceiver;
use crate::raft::types::{ProposalError, TypeConfig};
use crate::storage::ReplicaState;
use crate::storage::failure_latch::Poison;

/// How long a new replica waits for its leader before it counts as started without one.
const STARTING: Duration = Duration::from_secs(5);

/// This host's replica of a group.
pub(crate) struct Group {
    id: GroupId,
    node: u64,
    raft: Raft<TypeConfig, EntryApplier>,
    state: Arc<ReplicaState>,
    log: Arc<GroupLog>,
    poison: Poison,
    rpc: Arc<RaftRpc>,
    applied_term: watch::Receiver<u64>,
    clock: PartitionClock,
    server: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    /// See [`role_changes`].
    roles: WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>,
    data: WatchReceiverOf<TypeConfig, RaftDataMetrics<TypeConfig>>,
    /// The last term in which this leader has started to transfer its leadership. The other replica
    /// may lead from then on, so no lease of that term is valid.
    transferred_term: AtomicU64,
    confirmations: ConfirmationRounds<Result<(), ProposalError>>,
    quorum_contact: QuorumContact,
    staleness: Arc<Staleness>,
    started: Instant,
    elections: Arc<Elections>,
    hibernation: Arc<Hibernation>,
    peers: PeerStates,
    verifier: Arc<ReplicaVerifier>,
    conflicts: Arc<ConflictTable>,
    partitions: watch::Receiver<StatesByPartition>,
    pub(crate) running_calls: RunningCalls,
    _tasks: DropGuard,
}

/// The position of this host's replica of a group.
#[derive(Clone, Copy)]
pub(crate) struct GroupStatus {
    pub(crate) term: u64,
    /// 0 if it is unknown.
    pub(crate) leader: u64,
    pub(crate) last_index: u64,
    pub(crate) applied_index: u64,
}

impl GroupStatus {
    /// The status of one of the group's partitions, without its load and size.
    pub(crate) fn of_partition(self, partition: PartitionId) -> ReplicaStatus {
        ReplicaStatus {
            partition,
            term: self.term,
            leader: self.leader,
            last_index: self.last_index,
            applied_index: self.applied_index,
            commits_per_minute: 0,
            size_bytes: None,
        }
    }
}

impl Group {
    /// Opens the group's log and state and starts the replica.
    ///
    /// A replica without a log waits until the group is founded, or until a leader contacts it. The
    /// only voter of a group elects itself at once.
    ///
    /// # Errors
    /// [`OdgmError::Halted`] if the log of a partition contains an entry that cannot be decoded;
    /// storage fails.
    pub(crate) async fn start(
        context: &GroupContext,
        id: GroupId,
        kind: GroupKind,
    ) -> Result<Self, OdgmError> {
        let node = context.node.0;
        // Without the catalog a host can do nothing, so its group cannot halt alone.
        let poison = match kind {
            GroupKind::SharedLog(_) => context.poison.for_group(id),
            GroupKind::Catalog(_) => context.poison.clone(),
        };
        let state = Arc::new(ReplicaState::open(&context.store.state, id)?);
        let db = &context.store.log;
        let is_new = split_log_start::prepare(context.node, db, &context.writer, &state).await?;
        let log = Arc::new(GroupLog::open(db, &context.writer, &poison, id)?);
        log.check(&state.applied()?)?;
        let applier = EntryApplier::open(&state, kind, &poison, &context.garbage)?;
        let applied_term = applier.applied_term();
        let partitions = applier.watch_partitions();
        let verifier = applier.verifier().clone();
        let conflicts = applier.conflicts().clone();
        let has_vote = log.memory.lock().vote.is_some();
        let is_pristine = !has_vote && log.memory.lock().last.is_none();
        let failed = |operation| move |error: &dyn Display| OdgmError::raft(operation, id, error);
        // the network needs the running group's metrics, and the group needs the network to start
        let quorum_contact = Arc::<OnceLock<QuorumContact>>::default();
        let peers = PeerStates::default();
        let campaign = Arc::<Campaign>::default();
        let tasks = CancellationToken::new();
        let network = Network {
            rpc: context.rpc.clone(),
            group: id,
            quorum_contact: quorum_contact.clone(),
            peers: peers.clone(),
            candidacy: Arc::default(),
            campaign: campaign.clone(),
            dropped: tasks.clone(),
        };
        let store = LogStore(log.clone(), context.store.dir().version().clone());
        let started = Raft::new(node, config(id)?, network, store, applier).await;
        let raft = started.map_err(|error| {
            let cause = poison.check().err();
            cause.unwrap_or_else(|| failed("start the group")(&error))
        })?;
        let is_sole_voter = is_sole_voter(&raft, node).await;
        let is_sole_voter = is_sole_voter.map_err(|error| failed("start the group")(&error))?;
        // After a restart, replicas grant no vote for one lease, because a leader may still rely on
        // it. An earlier election would fail.
        let election_delay = if is_pristine || is_new || is_sole_voter {
            Duration::ZERO
        } else {
            lease()
        };
        let quorum_contact = quorum_contact
            .get_or_init(|| QuorumContact::new(node, &raft, peers.clone()))
            .clone();
        let staleness = Arc::<Staleness>::default();
        let elections = Arc::new(Elections::new(node, &raft, campaign));
        let hibernation = Arc::new(Hibernation::new(id, node, &raft));
        let handler = RequestHandler {
            raft: raft.clone(),
            poison: poison.clone(),
            snapshot_receiver: SnapshotReceiver::new(&state, &context.store.partitions),
            parts: PartBuffer::default(),
            staleness: staleness.clone(),
            heartbeats: context.rpc.client().heartbeats().clone(),
            elections: elections.clone(),
            hibernation: hibernation.clone(),
            state: state.clone(),
            last_destroyed: log.last_destroyed,
        };
        context.rpc.register(id, Arc::new(handler));
        if is_sole_voter && !log.is_behind_tombstone() {
            raft.trigger()
                .elect(false)
                .await
                .map_err(|error| failed("lead the group")(&error))?;
        }
        elections.enable_after(election_delay, &log, &tasks);
        Ok(Self {
            id,
            node,
            server: raft.server_metrics(),
            roles: role_changes(raft.server_metrics()),
            data: raft.data_metrics(),
            raft,
            state,
            log,
            poison,
            rpc: context.rpc.clone(),
            applied_term,
            clock: PartitionClock::default(),
            transferred_term: AtomicU64::new(0),
            confirmations: ConfirmationRounds::new(),
            quorum_contact,
            staleness,
            started: Instant::now(),
            elections,
            hibernation,
            peers,
            verifier,
            conflicts,
            partitions,
            running_calls: RunningCalls::default(),
            _tasks: tasks.drop_guard(),
        })
    }

    /// Founds a group that exists nowhere yet, with these voters. Only the host that the catalog
    /// names as founder may call this: two hosts that found the same group with different voters
    /// would create two groups.
    ///
    /// # Errors
    /// This replica already has a log, or storage fails.
    pub(crate) async fn initialize(&self, voters: BTreeSet<u64>) -> Result<(), OdgmError> {
        let founded = self.raft.initialize(voters).await;
        founded.map_err(|error| OdgmError::raft("found the group", self.id, error))
    }

    /// Whether this replica has neither a vote nor a log.
    pub(crate) async fn is_pristine(&self) -> bool {
        matches!(self.raft.is_initialized().await, Ok(false))
    }

    /// Whether the replica hibernates: it sends no heartbeats and starts no elections until there
    /// is work.
    pub(crate) fn is_hibernating(&self) -> bool {
        self.hibernation.is_hibernating()
    }

    pub(crate) fn wake(&self) {
        self.hibernation.wake();
    }

    /// Keeps the group awake until the guard is dropped.
    pub(crate) fn keep_awake(&self) -> AwakeGuard {
        AwakeGuard::new(&self.hibernation)
    }

    #[cfg(test)]
    pub(crate) fn hibernation(&self) -> &Arc<Hibernation> {
        &self.hibernation
    }

    pub(crate) fn raft(&self) -> &Raft<TypeConfig, EntryApplier> {
        &self.raft
    }

    pub(crate) fn log(&self) -> &GroupLog {
        &self.log
    }

    pub(crate) fn rpc(&self) -> &Arc<RaftRpc> {
        &self.rpc
    }

    pub(crate) fn peers(&self) -> &PeerStates {
        &self.peers
    }

    pub(crate) fn verifier(&self) -> &Arc<ReplicaVerifier> {
        &self.verifier
    }

    pub(crate) fn conflicts(&self) -> &Arc<ConflictTable> {
        &self.conflicts
    }

    pub(crate) fn clock(&self) -> &PartitionClock {
        &self.clock
    }

    /// The term of the last entry that was applied since the start; 0 if there was none.
    pub(crate) fn applied_term(&self) -> u64 {
        *self.applied_term.borrow()
    }

    /// See [`QuorumContact::since_last_ack`].
    pub(super) fn since_quorum_ack(&self) -> Option<Duration> {
        self.quorum_contact.since_last_ack()
    }

    pub(crate) fn node(&self) -> u64 {
        self.node
    }

    pub(crate) fn id(&self) -> GroupId {
        self.id
    }

    pub(crate) fn state(&self) -> &Arc<ReplicaState> {
        &self.state
    }

    /// The partitions whose states this group changes.
    pub(crate) fn partitions(&self) -> StatesByPartition {
        self.partitions.borrow().clone()
    }

    /// Follows [`Self::partitions`].
    pub(crate) fn watch_partitions(&self) -> watch::Receiver<StatesByPartition> {
        self.partitions.clone()
    }

    /// Follows the leader of the group.
    pub(crate) fn watch_leader(&self) -> LeaderWatch {
        LeaderWatch {
            server: self.raft.server_metrics(),
            newest_term: self.log.newest_term.subscribe(),
            applied_term: self.applied_term.clone(),
            quarantine: self.state.watch_quarantine(),
            partitions: self.partitions.clone(),
            partition: None,
        }
    }

    /// Follows the leader of one of the group's partitions, which has none here after it has left
    /// the group. It learns of a change a moment after [`Self::watch_leader`].
    ///
    /// Gateways remember the highest term of a partition. After a later term of the old group, they
    /// would ignore the leader of the new one.
    pub(crate) fn watch_leader_of(&self, partition: PartitionId) -> LeaderWatch {
        LeaderWatch {
            server: self.roles.clone(),
            partition: Some(partition),
            ..self.watch_leader()
        }
    }

    /// Whether this leader holds a lease in `term`. If so, no other replica was leader at the time
    /// of this call, and reads need no contact to a majority.
    pub(crate) fn holds_lease(&self, term: u64) -> bool {
        self.hibernation.wake();
        // This must be read before the term. openraft publishes acknowledgements before the term
        // that they belong to, so an acknowledgement of a later term, before which others may have
        // led, is never attributed to `term`.
        let confirmed_at = self.quorum_contact.confirmed_at();
        let server = self.server.borrow_watched();
        if server.vote.leader_id.term != term
            || self.transferred_term.load(Ordering::Acquire) == term
        {
            return false;
        }
        match VoterRole::of(&server.membership_config, self.node) {
            // openraft transfers the leadership by itself when the leader leaves the group
            VoterRole::NonVoter => false,
            VoterRole::SoleVoter => true,
            VoterRole::OneOfSeveral => {
                confirmed_at.is_some_and(|at| leader_lease::holds(|| at.elapsed()))
            }
        }
    }

    /// Whether this replica is the only voter, and leads in `term`. No other replica can then be
    /// elected without its vote, so reads need neither a clock nor contact to other replicas.
    pub(crate) fn leads_alone(&self, term: u64) -> bool {
        let role = VoterRole::of(&self.server.borrow_watched().membership_config, self.node);
        role == VoterRole::SoleVoter && self.holds_lease(term)
    }

    /// Whether this leader has lost contact to the majority, so that it cannot commit entries.
    pub(crate) fn has_lost_quorum(&self) -> bool {
        let limit = quorum_timeout();
        // a hibernating leader has no contact, and one that has just woken had no time for it
        self.quorum_contact
            .since_last_ack()
            .is_some_and(|elapsed| elapsed > limit)
            && self.hibernation.awake_for() > limit
    }

    /// Whether a majority of the replicas has disk space for new data, as far as this leader knows.
    pub(crate) fn majority_has_space(&self) -> bool {
        self.wake(); // While the group hibernates, it does not notice that others have space again.
        self.quorum_contact
            .majority_has_space(self.rpc.client().heartbeats())
    }

    /// The latch that is set when this replica can no longer serve.
    pub(crate) fn poison(&self) -> &Poison {
        &self.poison
    }

    /// Whether this replica considers itself the leader.
    pub(crate) fn is_leader(&self) -> bool {
        // openraft's metrics keep their last values when the group halts
        !self.poison.is_halted() && self.server.borrow_watched().state.is_leader()
    }

    /// The node id of the leader, if this replica knows it.
    pub(crate) fn leader(&self) -> Option<u64> {
        let leader = self.server.borrow_watched().current_leader;
        leader.filter(|_| !self.poison.is_halted() && !self.is_deposed())
    }

    /// Whether this replica has seen a later term, and is still the leader only until it has stored
    /// that.
    pub(crate) fn is_deposed(&self) -> bool {
        let server = self.server.borrow_watched();
        server.state.is_leader() && *self.log.newest_term.borrow() > server.vote.leader_id.term
    }

    /// Disables elections by this replica, because its host stops.
    pub(crate) fn disable_elections(&self) {
        self.elections.set_enabled(false);
    }

    /// Makes sure that this replica still leads, and that it has applied all entries that were
    /// committed before the call. Contacts a majority, in one round for all concurrent callers.
    ///
    /// # Errors
    /// It does not lead, or does not reach a majority.
    pub(crate) async fn confirm_leadership(&self) -> Result<(), ProposalError> {
        self.confirmations.join(self.ask_majority()).await
    }

    /// Runs one round of [`Self::confirm_leadership`].
    async fn ask_majority(&self) -> Result<(), ProposalError> {
        self.hibernation.wake();
        let term = self.server.borrow_watched().vote.leader_id.term;
        let mut newest_term = self.log.newest_term.subscribe();
        let confirmed = tokio::select! {
            biased;
            _ = newest_term.wait_for(|newest| *newest > term) => return Err(ProposalError::NotLeader { leader: None }),
            confirmed = self.raft.ensure_linearizable(ReadPolicy::ReadIndex) => confirmed,
        };
        match confirmed {
            Ok(_) => Ok(()),
            Err(RaftError::Fatal(_)) => Err(ProposalError::Stopped),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ProposalError::NotLeader {
                    leader: forward.leader_id,
                })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ProposalError::NoQuorum)
            }
        }
    }

    /// Milliseconds since this replica had certainly applied all committed entries. `None` if it
    /// has not since it started.
    pub(crate) fn staleness_ms(&self) -> Option<u64> {
        let server = self.server.borrow_watched();
        let term = server.vote.leader_id.term;
        let leads = server.state.is_leader();
        drop(server);
        if leads && *self.applied_term.borrow() == term {
            // when a majority last acknowledged this leader, no other replica had committed an
            // entry
            return if self.holds_lease(term) {
                Some(0)
            } else {
                self.quorum_contact.unconfirmed_ms()
            };
        }
        let applied = self
            .data
            .borrow_watched()
            .last_applied
            .map_or(0, |applied| applied.index);
        self.staleness
            .up_to_date_at(applied)
            .map(|at| millis(at.elapsed()))
    }

    /// Whether this replica has started recently and does not know yet how far it is behind. A
    /// leader tells it within moments. After [`STARTING`] this is `false` in any case, because
    /// without a leader the replica will not get newer.
    pub(crate) fn is_starting(&self) -> bool {
        self.started.elapsed() < STARTING && self.staleness_ms().is_none()
    }

    /// Invalidates the lease of this term, because another replica is about to take over.
    pub(super) fn revoke_lease(&self) {
        let term = self.server.borrow_watched().vote.leader_id.term;
        self.transferred_term.fetch_max(term, Ordering::AcqRel);
    }

    pub(crate) fn status(&self) -> GroupStatus {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        GroupStatus {
            term: metrics.current_term,
            leader: self.leader().unwrap_or(0),
            last_index: metrics.last_log_index.unwrap_or(0),
            applied_index: metrics.last_applied.map_or(0, |applied| applied.index),
        }
    }

    /// Stops the replica. Callbacks of entries without an outcome are dropped.
    pub(crate) async fn shutdown(&self) {
        self.rpc.unregister(self.id);
        if let Err(error) = self.raft.shutdown().await {
            tracing::warn!(group = self.id.0, %error, "a raft group did not stop cleanly");
        }
        self.verifier.stop().await;
    }
}

fn millis(duration: Duration) -> u64 {
    duration.as_millis() as u64
}
