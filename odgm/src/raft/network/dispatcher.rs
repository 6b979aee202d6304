//! Raft messages between hosts: hands incoming requests to their groups, and sends this host's
//! heartbeats.
//!
//! There is one [`RaftRpc`] in each host. Receiving never blocks, so the mesh may deliver from its
//! own threads. Requests of one host to one group are processed in the order in which they were
//! sent.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use oprc_mesh::{DatagramReceiver, PeerNetwork, Priority};
use oprc_types::id::{GroupId, NodeId};
use oprc_types::version::ClusterVersion;
use parking_lot::RwLock;
use prost::Message as _;
use tokio::runtime::Handle;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock as AsyncRwLock, RwLockReadGuard};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::request_handler::RequestHandler;
use crate::clock::HostClock;
use crate::raft::config::lease;
use crate::raft::log::ArchivePin;
use crate::raft::rpc::{
    AppendFlowControl, Body, Destination, GroupMessage, HELD_BACK, HealthReports, RollbackDetector,
    RpcClient, UNKNOWN_REQUEST,
};
use crate::raft::snapshots::SnapshotSenders;
use crate::storage::ActiveVersion;

/// A host sends each other host this many heartbeats in one lease.
const HEARTBEATS_PER_LEASE: u32 = 4;
/// Idle groups are looked for once in this many heartbeats.
const HEARTBEATS_PER_IDLE_CHECK: u32 = 4;
/// The group number of messages between hosts that concern no group.
const NO_GROUP: GroupId = GroupId(u64::MAX);

/// The Raft messages of all groups of a host.
pub(crate) struct RaftRpc {
    client: Arc<RpcClient>,
    runtime: Handle,
    tasks: TaskTracker,
    snapshot_senders: SnapshotSenders,
    archive_pin: ArchivePin,
    flow_control: AppendFlowControl,
    groups: RwLock<HashMap<GroupId, Arc<RequestHandler>>>,
    /// Locked for reading while an entry is proposed, and for writing while this host must propose
    /// none.
    proposals: Arc<AsyncRwLock<()>>,
}

impl RaftRpc {
    /// Must be called within a tokio runtime.
    pub(crate) fn new(peers: Arc<dyn PeerNetwork>, version: Arc<ActiveVersion>) -> Arc<Self> {
        Arc::new(Self {
            client: Arc::new(RpcClient::new(peers, version)),
            runtime: Handle::current(),
            tasks: TaskTracker::new(),
            snapshot_senders: SnapshotSenders::default(),
            archive_pin: ArchivePin::default(),
            flow_control: AppendFlowControl::default(),
            groups: RwLock::default(),
            proposals: Arc::default(),
        })
    }

    /// Sets the cluster that this host belongs to. From then on, messages of other clusters are
    /// rejected: their group numbers have another meaning.
    pub(crate) fn set_cluster(&self, cluster: u64) {
        self.client.set_cluster(cluster);
    }

    /// Whether [`Self::set_cluster`] was called.
    pub(crate) fn has_cluster(&self) -> bool {
        self.client.cluster() != 0
    }

    /// Keeps this host out of all groups of several hosts, because its data may be rolled back: it
    /// may have forgotten votes and entries that it had acknowledged. [`Self::release`] ends this.
    pub(crate) fn hold_back(&self) {
        self.client.hold_back(true);
    }

    /// See [`Self::hold_back`].
    pub(crate) fn release(&self) {
        self.client.hold_back(false);
    }

    pub(crate) fn rollback_detector(&self) -> &RollbackDetector {
        self.client.rollback_detector()
    }

    /// Returns `false` if a message must be dropped, because its sender or this host is rolled
    /// back.
    fn accept(&self, from: NodeId, message: &GroupMessage) -> bool {
        let is_own_cluster = message.cluster != 0 && message.cluster == self.client.cluster();
        let Some(report) = message.writes.filter(|_| is_own_cluster) else {
            return true;
        };
        let was_rolled_back = self.rollback_detector().is_rolled_back();
        let is_accepted = self.rollback_detector().accept(from.0, report);
        if !was_rolled_back && self.rollback_detector().is_rolled_back() {
            // So the sender can name the reason, even if this process ends before its next
            // heartbeat.
            self.send_heartbeat(from);
        }
        is_accepted
    }

    fn send_heartbeat(&self, to: NodeId) {
        let to = Destination {
            node: to.0,
            group: NO_GROUP,
            priority: Priority::Urgent,
        };
        let mut heartbeat = self.client.heartbeats().own();
        heartbeat.health = Some(self.health().report_for(to.node));
        // if it is lost, the next one follows soon
        let _ = self.client.send(to, 0, Body::Alive(heartbeat));
    }

    pub(crate) fn peers(&self) -> &Arc<dyn PeerNetwork> {
        self.client.peers()
    }

    pub(crate) fn client(&self) -> &Arc<RpcClient> {
        &self.client
    }

    /// The health of this host and the others, as heartbeats carry it.
    pub(crate) fn health(&self) -> &HealthReports {
        &self.client.heartbeats().health
    }

    /// The clock of this host.
    pub(crate) fn clock(&self) -> &HostClock {
        self.client.heartbeats().clock()
    }

    pub(crate) fn snapshot_senders(&self) -> &SnapshotSenders {
        &self.snapshot_senders
    }

    pub(crate) fn archive_pin(&self) -> &ArchivePin {
        &self.archive_pin
    }

    /// Waits until this host may propose entries. It may do so at least until the permit is
    /// dropped.
    pub(crate) async fn permit_proposal(&self) -> RwLockReadGuard<'_, ()> {
        self.proposals.read().await
    }

    /// Proposes no entries to any group while the returned guard exists.
    pub(crate) async fn pause_proposals(&self) -> OwnedRwLockWriteGuard<()> {
        self.proposals.clone().write_owned().await
    }

    /// How many snapshots other hosts have installed from this one.
    pub(crate) fn snapshots_sent(&self) -> u64 {
        self.snapshot_senders.sent.get()
    }

    pub(super) fn flow_control(&self) -> &AppendFlowControl {
        &self.flow_control
    }

    /// Starts to deliver requests to a group.
    pub(crate) fn register(&self, group: GroupId, handler: Arc<RequestHandler>) {
        self.groups.write().insert(group, handler);
    }

    /// Stops to deliver requests to a group.
    pub(crate) fn unregister(&self, group: GroupId) {
        self.groups.write().remove(&group);
    }

    /// Starts to process a request. The first part, up to where it must wait, is done before this
    /// returns. So requests to one group keep their order.
    fn serve(self: &Arc<Self>, from: NodeId, priority: Priority, message: GroupMessage) {
        let to = Destination {
            node: from.0,
            group: message.group,
            priority,
        };
        let own_cluster = self.client.cluster();
        let is_foreign = own_cluster != 0 && message.cluster != 0 && message.cluster != own_cluster;
        let handler = self.groups.read().get(&message.group).cloned();
        let version = ClusterVersion(message.version);
        let reason = match (handler, message.body) {
            _ if is_foreign => "it belongs to another cluster",
            _ if self.client.is_held_back() => HELD_BACK,
            // Before the request can store anything of that version.
            (Some(_), _) if self.client.version.raise(version).is_err() => {
                "this host does not support its cluster version, or cannot record it"
            }
            (None, _) => "this host has no replica of the group",
            (_, None) => UNKNOWN_REQUEST,
            (Some(handler), Some(body)) => {
                let rpc = self.clone();
                return self.start(async move {
                    let response = handler.handle(from.0, body).await;
                    rpc.reply(to, message.number, response.unwrap_or_else(Body::Refused));
                });
            }
        };
        let reason = format!("the request of host {from} is rejected: {reason}");
        self.reply(to, message.number, Body::Refused(reason));
    }

    fn reply(&self, to: Destination, number: u64, body: Body) {
        if number != 0
            && let Err(error) = self.client.send(to, number, body)
        {
            tracing::debug!(to = %NodeId(to.node), group = to.group.0, %error, "a reply was lost");
        }
    }

    /// Polls a future once at once. If it is not ready, a task continues it.
    fn start(&self, work: impl Future<Output = ()> + Send + 'static) {
        let mut work = Box::pin(work);
        let _entered = self.runtime.enter();
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        if work.as_mut().poll(&mut context).is_pending() {
            // the task polls it again, this time with a real waker
            self.tasks.spawn_on(work, &self.runtime);
        }
    }

    /// Runs a task of a group. [`Self::drain`] waits for it.
    pub(crate) fn spawn(&self, work: impl Future<Output = ()> + Send + 'static) {
        self.tasks.spawn_on(work, &self.runtime);
    }

    /// Sends heartbeats to the other hosts and looks after the groups, until `stop` is cancelled.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut nodes = self.peers().watch_live_nodes();
        let mut count: u32 = 0;
        while stop
            .run_until_cancelled(tokio::time::sleep(lease() / HEARTBEATS_PER_LEASE))
            .await
            .is_some()
        {
            count = count.wrapping_add(1);
            self.clock().update();
            let live = nodes.borrow_and_update().clone();
            for other in &live {
                self.send_heartbeat(*other);
            }
            self.check_groups(count.is_multiple_of(HEARTBEATS_PER_IDLE_CHECK));
        }
    }

    /// Wakes the groups that miss their leader, and begins their elections. With `hibernate`, lets
    /// idle groups hibernate.
    fn check_groups(&self, hibernate: bool) {
        let now = Instant::now();
        let heartbeats = self.client.heartbeats();
        let groups: Vec<Arc<RequestHandler>> = self.groups.read().values().cloned().collect();
        for group in groups.iter().filter(|group| !group.poison.is_halted()) {
            let awake_for = group.hibernation.awake_for();
            group.elections.follow_hibernation(awake_for);
            if group.elections.misses_leader(heartbeats, now) {
                group.hibernation.wake();
                if group.elections.may_begin_early(heartbeats, now) {
                    self.spawn(group.elections.clone().begin());
                }
            } else if group
                .elections
                .leader()
                .is_some_and(|leader| self.health().is_unavailable(leader))
            {
                // The heartbeats of such a host do not show that it still leads.
                group.hibernation.wake();
            } else if hibernate
                && !group.hibernation.is_hibernating()
                && let Some(proposal) = group.hibernation.propose_sleep(now)
            {
                let hibernation = group.hibernation.clone();
                self.spawn(hibernation.hibernate_group(self.client.clone(), proposal));
            }
        }
    }

    /// Waits until all requests in progress are processed.
    pub(crate) async fn drain(&self) {
        self.tasks.close();
        self.tasks.wait().await;
    }
}

/// Receives messages from the mesh. Drops them once the [`RaftRpc`] is gone.
pub(crate) struct RpcReceiver(pub(crate) Weak<RaftRpc>);

impl DatagramReceiver for RpcReceiver {
    fn receive(&self, from: NodeId, priority: Priority, message: Bytes) {
        let Some(rpc) = self.0.upgrade() else { return };
        let message = match GroupMessage::decode(message) {
            Ok(message) if rpc.accept(from, &message) => message,
            Ok(_) => return,
            Err(error) => return tracing::warn!(%from, %error, "dropped a message of a host"),
        };
        if let Some(Body::Alive(heartbeat)) = message.body {
            return rpc.client.heartbeats().record(from.0, Some(heartbeat));
        }
        rpc.client.heartbeats().record(from.0, None);
        match message.body {
            Some(body) if body.is_reply() => rpc.client.complete(message.number, body),
            _ => rpc.serve(from, priority, message),
        }
    }
}
