//! The API of the mesh: join, serve operations, call other hosts, and announce changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::RwLockReadGuard;
use prost::Message as _;
use tokio::sync::watch;
use tokio::time::Instant;

use crate::cluster_directory::Directory;
use crate::config::MeshConfig;
use crate::error::MeshError;
use crate::node::mesh_node::{CatalogSource, MeshNode, deadline_passed};
use crate::node::reachability_logging;
use crate::node::request_server::RequestServer;
use crate::node::worker_directory::{WORKER_TOKENS, WorkerDirectory};
use crate::node::{detours, directory_updates, join_check, reconnection};
use crate::operation_handler::OperationHandler;
use crate::peer_network::{DatagramReceiver, PeerNetwork, Priority};
use crate::transport::connection::{Connection, SimulatedSession};
use crate::transport::flow_control::QueueLoad;
use crate::transport::key_expressions::{Route, alive_key};
use crate::transport::session::MeshSession;
use crate::transport::traffic_class::TrafficClass;
use oprc_telemetry::trace::in_current_span;
use oprc_types::catalog::CatalogView;
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, NodeId, ObjectId};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{
    Answer, JoinFault, LeaderAnnouncement, Leadership, Op, Operation, Revision,
};

/// How long [`Mesh::close`] waits for the requests that run no call, such as a long poll or the
/// wait for a deployment. Their senders continue with another host.
const OTHER_REQUESTS_WAIT: Duration = Duration::from_secs(5);
/// How long a leaving host keeps its links after its last request. Requests that are on their way
/// get a rejection, and so can be retried elsewhere. A closed link would leave their outcome open.
const LINGER: Duration = Duration::from_millis(250);

/// How long [`Mesh::is_id_in_use`] waits to see any other host.
const FIRST_HOST_WAIT: Duration = Duration::from_secs(1);
/// The pings of [`Mesh::is_id_in_use`], and how long each waits. Zenoh drops the first ones if it
/// has no route yet.
const SAME_ID_PINGS: usize = 4;
const SAME_ID_PING_WAIT: Duration = Duration::from_millis(500);

/// How often a ping lets other tasks of this process run first.
const PING_YIELDS: usize = 4;

/// The connection of one process to the mesh. Cheap to clone.
#[derive(Clone)]
pub struct Mesh {
    node: Arc<MeshNode>,
}

/// Calls and messages that wait for other processes.
pub(crate) struct MeshLoad {
    /// Calls without a response yet.
    pub(crate) calls: usize,
    pub(crate) queues: QueueLoad,
}

impl Mesh {
    /// Joins the mesh. Returns when the session is open; it may find other processes later.
    ///
    /// # Errors
    /// [`MeshError::Setting`], [`MeshError::Endpoint`], [`MeshError::Open`] or
    /// [`MeshError::Declare`].
    pub async fn open(config: MeshConfig) -> Result<Self, MeshError> {
        let has_network = !config.listen.is_empty()
            || !config.connect.is_empty()
            || config.zenoh_config.is_some();
        let session = if has_network {
            Some(Connection::Zenoh(Box::new(
                MeshSession::open(&config).await?,
            )))
        } else {
            None
        };
        Self::start(config, session).await
    }

    /// Joins the network of a simulator, as the host `node` or as a client.
    pub async fn simulated(
        node: Option<NodeId>,
        session: Box<dyn SimulatedSession>,
    ) -> Result<Self, MeshError> {
        let config = MeshConfig {
            node,
            ..MeshConfig::default()
        };
        Self::start(config, Some(Connection::Simulated(session))).await
    }

    async fn start(config: MeshConfig, session: Option<Connection>) -> Result<Self, MeshError> {
        let node = MeshNode::new(config.node, session);
        if let Some(session) = &node.session {
            node.receive_replies(session).await?;
            directory_updates::start(&node, session).await?;
            reconnection::start(&node, &config).await?;
            join_check::start(&node, &config).await?;
            let detours = detours::run(Arc::downgrade(&node));
            node.tasks
                .spawn(node.shutdown.clone().run_until_cancelled_owned(detours));
            let log = reachability_logging::run(Arc::downgrade(&node));
            node.tasks
                .spawn(node.shutdown.clone().run_until_cancelled_owned(log));
        }
        if let Some(session) = node.zenoh() {
            let workers = node.workers.clone();
            let changed = move |key: &str, is_present| workers.write().update(key, is_present);
            session
                .watch_tokens(WORKER_TOKENS, Arc::new(changed))
                .await?;
        }
        Ok(Self { node })
    }

    /// Whether another process answers as the host `config.node`. Call it before [`Mesh::serve`]. A
    /// process that cannot be reached within a second is not found.
    pub async fn is_id_in_use(&self) -> bool {
        let Some(id) = self.node.id else {
            return false;
        };
        // A host counts as alive after a ping. By then, the tokens of all connected processes have
        // arrived.
        let mut hosts = self.node.directory.watch_live_nodes();
        let first_host = hosts.wait_for(|hosts| !hosts.is_empty());
        drop(tokio::time::timeout(FIRST_HOST_WAIT, first_host).await);
        // The token alone proves nothing: it can be that of this host's last process, which has
        // crashed.
        let Some(route) = *self.node.route_to_same_id.read() else {
            return false;
        };
        for _ in 0..SAME_ID_PINGS {
            let deadline = Instant::now() + SAME_ID_PING_WAIT;
            if self.node.ping(route, id, deadline).await {
                return true;
            }
        }
        false
    }

    /// Makes this process the host `config.node`, whose operations `handler` runs.
    ///
    /// # Errors
    /// [`MeshError::NoNode`] or [`MeshError::Declare`].
    pub async fn serve(&self, handler: Arc<dyn OperationHandler>) -> Result<(), MeshError> {
        let node = self.node.id.ok_or(MeshError::NoNode)?;
        *self.node.handler.write() = Some(handler.clone());
        if let Some(session) = &self.node.session {
            // subscribe before the liveliness token, so that others can call this node as soon as
            // they see it
            let server = RequestServer::new(Arc::downgrade(&self.node), handler);
            let accept = move |sender, message| server.accept(sender, message);
            session
                .subscribe(Route::Requests(node).key(), accept)
                .await?;
            session
                .declare_alive(alive_key(node, &self.node.inbox.to_string()))
                .await?;
        }
        self.node.directory.add_live_node(node);
        Ok(())
    }

    /// Passes datagrams of other hosts to `receiver`. Call it before [`Mesh::serve`], which makes
    /// this host visible: datagrams without a receiver are lost.
    ///
    /// # Errors
    /// [`MeshError::NoNode`] or [`MeshError::Declare`].
    pub async fn receive_datagrams(
        &self,
        receiver: Arc<dyn DatagramReceiver>,
    ) -> Result<(), MeshError> {
        let node = self.node.id.ok_or(MeshError::NoNode)?;
        *self.node.datagram_receiver.write() = Some(receiver);
        match &self.node.session {
            Some(session) => self.node.receive_datagrams(session, node).await,
            None => Ok(()),
        }
    }

    /// Sends `op` to `node` and waits for the result until `deadline`. If the future is dropped or
    /// the deadline passes, the node cancels the operation, unless it has taken effect. If this
    /// process has no link to `node`, another host forwards the operation.
    ///
    /// # Errors
    /// The problem that the node answered with; `unavailable` with execution `not-run` if the node
    /// is unreachable, or `unknown` if the connection was lost during the call; `deadline` with
    /// execution `unknown`.
    pub fn call(
        &self,
        node: NodeId,
        op: Op,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Answer, Problem>> {
        self.node
            .call(node, self.directory().detour(node), op, deadline)
    }

    /// Like [`Self::call`], but waits only until `wait_until`. The operation is not cancelled, and
    /// may run until `deadline`.
    pub(crate) fn call_detached(
        &self,
        node: NodeId,
        op: Op,
        deadline: Instant,
        wait_until: Instant,
    ) -> BoxFuture<'static, Result<Answer, Problem>> {
        let mesh = self.clone();
        let call = async move { mesh.call(node, op, deadline).await };
        let call = self.node.calls.spawn(in_current_span(call));
        Box::pin(async move {
            let ended = tokio::time::timeout_at(wait_until, call).await;
            (ended.ok().and_then(Result::ok)).unwrap_or_else(|| Err(deadline_passed()))
        })
    }

    /// Like [`Self::call`], but returns the answer in the type that the operation names.
    ///
    /// # Errors
    /// Those of [`Self::call`] and [`Operation::parse_answer`].
    pub async fn request<O: Operation>(
        &self,
        node: NodeId,
        op: O,
        deadline: Instant,
    ) -> Result<O::Answer, Problem> {
        O::parse_answer(self.call(node, op.into_op(), deadline).await?)
    }

    /// Pings `node`. Returns whether it answered before `deadline`. The time that this takes shows
    /// how busy the node and this process are.
    pub async fn ping(&self, node: NodeId, deadline: Instant) -> bool {
        // a call would wait for other tasks too; on another host, the ping waits there
        for _ in 0..PING_YIELDS {
            tokio::task::yield_now().await;
        }
        Some(node) == self.node.id
            || self
                .node
                .ping(self.node.peer_routes.get(node), node, deadline)
                .await
    }

    /// Whether this process reaches no majority of [available](OperationHandler::is_available)
    /// hosts in any partition, not even by detours. It then reaches no leader that can commit,
    /// because such a leader would be a detour to its majority. An election does not change the
    /// result.
    pub fn is_cut_off(&self) -> bool {
        // A process does not ping its own host.
        if let (Some(own), Some(handler)) = (self.node.id, &*self.node.handler.read()) {
            self.directory().set_available(own, handler.is_available());
        }
        self.directory().is_cut_off()
    }

    /// Whether this process is a host, and knows that another one leads the object.
    pub fn is_led_elsewhere(&self, class: &ClassName, object: &ObjectId) -> bool {
        let is_other = |me| {
            let catalog = self.directory().catalog();
            let partition = catalog.locate(catalog.class(class.as_str())?, class, object)?;
            Some(self.directory().leader(partition.id)? != me)
        };
        self.node.id.and_then(is_other) == Some(true)
    }

    /// The newest cluster version that this host supports, and all processes that ping it.
    pub fn common_version(&self) -> ClusterVersion {
        self.node.caller_versions.common()
    }

    /// The endpoints in [`MeshConfig::connect`] that fail, for this process and for all processes
    /// to which it has a link.
    pub fn join_faults(&self) -> Vec<JoinFault> {
        self.node.join_faults.lock().iter().cloned().collect()
    }

    /// Whether another host of the cluster listens at `endpoint`, or did when it was last seen.
    pub fn is_address_of_member(&self, endpoint: &str) -> bool {
        self.node.addresses.lock().has_endpoint(endpoint)
    }

    /// What this process knows of the cluster.
    pub fn directory(&self) -> &Directory {
        &self.node.directory
    }

    /// Announces to all processes that a node leads a partition.
    pub fn announce_leader(&self, leadership: Leadership) {
        self.announce_stalled(leadership, Vec::new());
    }

    /// Interval at which [`Self::announce_stalled`] must be repeated. Otherwise the processes
    /// forget these replicas.
    pub const STALLED_REPEAT: Duration = crate::cluster_directory::STALLED_REPEAT;

    /// Announces to all processes on which hosts the replicas of a partition do not catch up with
    /// this leader.
    pub fn announce_stalled(&self, leadership: Leadership, stalled: Vec<u64>) {
        let Leadership {
            partition,
            term,
            node,
        } = leadership;
        let announced = LeaderAnnouncement {
            partition,
            term,
            node,
            cluster: self.node.directory.cluster(),
            stalled,
        };
        let message = announced.encode_to_vec();
        self.node.directory.store_announcement(announced);
        self.announce(Route::Leaders, message);
    }

    /// Announces a new revision of the catalog to all processes.
    pub fn announce_catalog(&self, catalog: Arc<CatalogView>) {
        let revision = Revision {
            revision: catalog.revision,
        };
        self.node.directory.update_local_catalog(catalog);
        self.announce(Route::Catalog, revision.encode_to_vec());
    }

    /// Calls and messages that wait for other processes.
    pub(crate) fn load(&self) -> MeshLoad {
        let queues = self
            .session()
            .map(MeshSession::queue_load)
            .unwrap_or_default();
        MeshLoad {
            calls: self.node.pending_calls.len(),
            queues,
        }
    }

    pub(crate) fn worker_directory(&self) -> RwLockReadGuard<'_, WorkerDirectory> {
        self.node.workers.read()
    }

    /// The session; `None` for a process without a network connection.
    pub(crate) fn session(&self) -> Option<&MeshSession> {
        self.node.zenoh()
    }

    /// Reads the catalog and the known leaders from `node`. Returns false if it did not answer,
    /// belongs to another cluster, or is still catching up with the catalog.
    pub(crate) async fn read_catalog_from(&self, node: NodeId, deadline: Instant) -> bool {
        self.node
            .read_catalog_from(node, self.directory().detour(node), deadline)
            .await
            == CatalogSource::OwnCluster
    }

    fn announce(&self, route: impl Fn(NodeId) -> Route, message: Vec<u8>) {
        let Some(session) = &self.node.session else {
            return;
        };
        let Some(node) = self.node.id else { return };
        if let Err(error) = session.send(&route(node), TrafficClass::Data, message) {
            tracing::warn!(%error, "an announcement was lost; others learn of the change later");
        }
    }

    /// Leaves the mesh. Rejects new requests, lets each running call finish within its deadline,
    /// and closes the session. Datagrams are still sent and received during the wait.
    pub async fn close(&self) {
        self.node.shutdown.cancel();
        self.node.tasks.close();
        self.node.calls.close();
        self.node.calls.wait().await;
        let drained = tokio::time::timeout(OTHER_REQUESTS_WAIT, self.node.tasks.wait()).await;
        if drained.is_err() {
            tracing::warn!("left the mesh although requests were still running");
        }
        if self.node.id.is_some() && self.session().is_some() {
            tokio::time::sleep(LINGER).await;
        }
        self.node.handler.write().take();
        self.node.datagram_receiver.write().take();
        if let Some(session) = self.session() {
            session.close().await;
        }
    }
}

impl PeerNetwork for Mesh {
    fn send_datagram(
        &self,
        to: NodeId,
        priority: Priority,
        message: Bytes,
    ) -> Result<(), MeshError> {
        let from = self.node.id.ok_or(MeshError::NoNode)?;
        if to == from {
            self.node.deliver_datagram(from, priority, message);
            return Ok(());
        }
        let Some(session) = &self.node.session else {
            return Ok(());
        }; // without a network there is no such node
        let route = self
            .node
            .peer_routes
            .get(to)
            .apply(Route::Datagrams(to, priority));
        session.send(&route, TrafficClass::Data, message)
    }

    fn call(
        &self,
        to: NodeId,
        op: Op,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Answer, Problem>> {
        Mesh::call(self, to, op, deadline)
    }

    fn watch_live_nodes(&self) -> watch::Receiver<BTreeSet<NodeId>> {
        self.node.directory.watch_live_nodes()
    }

    fn is_healthy(&self, host: NodeId) -> bool {
        if Some(host) != self.node.id {
            return self.directory().is_healthy(host);
        }
        // A process does not ping its own host.
        let handler = self.node.handler.read();
        handler.as_ref().is_some_and(|own| own.is_available())
    }
}
