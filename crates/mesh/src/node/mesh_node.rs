//! The state of this process on the mesh, and the calling side of a mesh call.

use std::collections::BTreeSet;
use std::sync::{Arc, Once};

use bytes::Bytes;
use futures::future::BoxFuture;
use parking_lot::{Mutex, RwLock};
use prost::Message as _;
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::cluster_directory::Directory;
use crate::error::MeshError;
use crate::node::caller_versions::CallerVersions;
use crate::node::lost_replies::LostReplies;
use crate::node::pending_calls::{PendingCall, PendingCalls, decode_reply};
use crate::node::worker_directory::WorkerDirectory;
use crate::operation_handler::OperationHandler;
use crate::peer_network::{DatagramReceiver, Priority};
use crate::routing::peer_routes::{PeerRoute, PeerRoutes};
use crate::transport::address_book::AddressBook;
use crate::transport::connection::Connection;
use crate::transport::frame::FrameSender;
use crate::transport::key_expressions::{Inbox, Route, random_id};
use crate::transport::session::MeshSession;
use crate::transport::traffic_class::TrafficClass;
use oprc_telemetry::trace::{KeyValue, Span, SpanKind};
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{Answer, JoinFault, Op, Operation as _, ReadCatalog, Reply, Request};

/// The state that all parts of [`crate::Mesh`] share.
pub(crate) struct MeshNode {
    /// The id of the host in this process, if there is one.
    pub(crate) id: Option<NodeId>,
    pub(crate) directory: Directory,
    /// `None` for a process without a network connection.
    pub(crate) session: Option<Connection>,
    pub(crate) tasks: TaskTracker,
    /// Counts the requests of other processes that run a call, and the detached calls of this one.
    pub(crate) calls: TaskTracker,
    /// Cancelled when the process leaves the mesh.
    pub(crate) shutdown: CancellationToken,
    pub(crate) pending_calls: PendingCalls,
    pub(crate) lost_replies: LostReplies,
    pub(crate) caller_versions: CallerVersions,
    /// Logs that the cluster has a version which this process lacks.
    outdated: Once,
    pub(crate) inbox: Inbox,
    pub(crate) peer_routes: PeerRoutes,
    pub(crate) addresses: Arc<Mutex<AddressBook>>,
    /// The failing endpoints of this process, and of those to which it has a link.
    pub(crate) join_faults: Arc<Mutex<BTreeSet<JoinFault>>>,
    pub(crate) workers: Arc<RwLock<WorkerDirectory>>,
    /// The route by which a token of another process with [`Self::id`] arrived last.
    pub(crate) route_to_same_id: RwLock<Option<PeerRoute>>,
    /// Runs the operations of this host.
    pub(crate) handler: RwLock<Option<Arc<dyn OperationHandler>>>,
    /// Receives the datagrams to this host.
    pub(crate) datagram_receiver: RwLock<Option<Arc<dyn DatagramReceiver>>>,
}

/// The host that was asked for its catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CatalogSource {
    OwnCluster,
    /// A host of this cluster whose catalog may lack classes, because it has just started.
    CatchingUp,
    OtherCluster,
    /// It did not answer.
    Silent,
}

impl MeshNode {
    pub(crate) fn new(id: Option<NodeId>, session: Option<Connection>) -> Arc<Self> {
        Arc::new(Self {
            id,
            directory: Directory::default(),
            session,
            tasks: TaskTracker::new(),
            calls: TaskTracker::new(),
            shutdown: CancellationToken::new(),
            pending_calls: PendingCalls::default(),
            lost_replies: LostReplies::default(),
            caller_versions: CallerVersions::default(),
            outdated: Once::new(),
            inbox: Inbox(random_id()),
            peer_routes: PeerRoutes::default(),
            addresses: Arc::default(),
            join_faults: Arc::default(),
            workers: Arc::default(),
            route_to_same_id: RwLock::new(None),
            handler: RwLock::new(None),
            datagram_receiver: RwLock::new(None),
        })
    }

    /// The Zenoh session, unless this process has no network or a simulated one.
    pub(crate) fn zenoh(&self) -> Option<&MeshSession> {
        self.session.as_ref()?.zenoh()
    }

    /// Subscribes to replies. Zenoh's callback passes each one to its waiting call. It has a weak
    /// reference to the node, because the node owns the session and the session owns the callback.
    pub(crate) async fn receive_replies(
        self: &Arc<Self>,
        session: &Connection,
    ) -> Result<(), MeshError> {
        let key = Route::Replies(self.inbox).key();
        let node = Arc::downgrade(self);
        let receive = move |_, message| {
            let Some(node) = node.upgrade() else { return };
            if let Err(error) = node.pending_calls.complete(message) {
                tracing::warn!(%error, "dropped a malformed reply");
            }
        };
        session.subscribe(key, receive).await
    }

    /// Subscribes to datagrams. Zenoh's callback passes each one to the receiver.
    pub(crate) async fn receive_datagrams(
        self: &Arc<Self>,
        session: &Connection,
        id: NodeId,
    ) -> Result<(), MeshError> {
        for priority in Priority::ALL {
            let node = Arc::downgrade(self);
            let receive = move |sender: FrameSender, message| {
                let Some(node) = node.upgrade() else { return };
                node.deliver_datagram(sender.node, priority, message);
            };
            session
                .subscribe(Route::Datagrams(id, priority).key(), receive)
                .await?;
        }
        Ok(())
    }

    /// Passes a datagram to the receiver, if there is one.
    pub(crate) fn deliver_datagram(&self, from: NodeId, priority: Priority, message: Bytes) {
        let receiver = self.datagram_receiver.read().clone();
        if let Some(receiver) = receiver {
            receiver.receive(from, priority, message);
        }
    }

    /// Records that another node is no longer reachable, and fails the calls to it.
    pub(crate) fn node_lost(&self, node: NodeId) {
        self.mark_unreachable(node);
        let waiting = self.pending_calls.waiting_for(node);
        self.pending_calls.fail(&waiting, &connection_lost(node));
    }

    /// Records that another node is no longer reachable. Calls that were sent to it still wait.
    pub(crate) fn mark_unreachable(&self, node: NodeId) {
        self.directory.remove_live_node(node);
        self.replace_lost_route(node, PeerRoute::Direct);
    }

    /// Sends further requests to `node` by `next`. The caller fails the waiting calls afterwards.
    ///
    /// Their requests are discarded. If the lost link returned, they would otherwise run after
    /// their retries, and could undo later requests.
    pub(crate) fn replace_lost_route(&self, node: NodeId, next: PeerRoute) {
        let lost = self.peer_routes.get(node).apply(Route::Requests(node));
        self.peer_routes.set(node, next);
        if let Some(session) = self.zenoh() {
            session.discard(&lost);
            session.discard(&Route::Control(Box::new(lost)));
        }
    }

    /// Reads the catalog and the known leaders from `node`, through the host `via` if there is one.
    pub(crate) async fn read_catalog_from(
        &self,
        node: NodeId,
        via: Option<NodeId>,
        deadline: Instant,
    ) -> CatalogSource {
        let known = self.directory.catalog();
        for accepts_changes in [true, false] {
            let read = Op::ReadCatalog(ReadCatalog {
                known_revision: known.revision,
                accepts_changes,
            });
            let answer = self.call(node, via, read, deadline).await;
            let read = match answer.and_then(ReadCatalog::parse_answer) {
                Ok(read) => read,
                Err(problem) => {
                    tracing::debug!(host = %node, %problem, "reading the catalog failed");
                    break;
                }
            };
            let Some(mut catalog) = read.whole_catalog(&known) else {
                continue;
            };
            // Its catalog may have revoked keys and replaced classes, so a gateway must not begin
            // to serve with it.
            if read.is_catching_up && self.id.is_none() && known.revision == 0 {
                self.directory.update_unconfirmed_catalog(catalog);
                return CatalogSource::CatchingUp;
            }
            // not `known`: a concurrent read may have stored some of the changed classes
            catalog
                .classes
                .share_with(&self.directory.catalog().classes);
            if !self
                .directory
                .update_catalog_and_leaders(Arc::new(catalog), &read.leaderships)
            {
                return CatalogSource::OtherCluster;
            }
            return if read.is_catching_up {
                CatalogSource::CatchingUp
            } else {
                CatalogSource::OwnCluster
            };
        }
        CatalogSource::Silent
    }

    /// See [`crate::Mesh::call`]. The host `via` forwards the operation, if there is one.
    pub(crate) fn call(
        &self,
        node: NodeId,
        via: Option<NodeId>,
        op: Op,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Answer, Problem>> {
        let span = Span::current().child(SpanKind::Client, || "mesh call".into());
        let result = self.send(node, via, op, deadline);
        if span.is_none() {
            return result;
        }
        let is_local = Some(node) == self.id;
        span.set(|| {
            [
                KeyValue::new("oprc.host", node.to_string()),
                KeyValue::new("oprc.local", is_local),
            ]
        });
        Box::pin(span.run(result))
    }

    /// The future is boxed, and so is each of its two branches: callers nest it in large futures,
    /// which would be copied with it.
    fn send(
        &self,
        node: NodeId,
        via: Option<NodeId>,
        op: Op,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Answer, Problem>> {
        if Some(node) == self.id {
            let handler = self.handler.read().clone();
            return Box::pin(async move {
                let Some(handler) = handler else {
                    return Err(unreachable(node));
                };
                let result = timeout_at(deadline, handler.handle(op, deadline)).await;
                result.unwrap_or_else(|_| Err(deadline_passed()))
            });
        }
        Box::pin(async move {
            let (next, forward_to) = via.map_or((node, None), |via| (via, Some(node)));
            let route = self.peer_routes.get(next);
            let mut sent = self.send_request(route, next, forward_to, Some(op), deadline)?;
            into_result(sent.reply(deadline).await?)
        })
    }

    /// Pings `node` by one route. Returns whether it answered. The mesh answers itself, with
    /// `unavailable` if the host can commit nothing. The directory records that.
    pub(crate) async fn ping(
        &self,
        peer_route: PeerRoute,
        node: NodeId,
        deadline: Instant,
    ) -> bool {
        let Ok(mut sent) = self.send_request(peer_route, node, None, None, deadline) else {
            return false;
        };
        let Ok(reply) = sent.reply(deadline).await else {
            return false;
        };
        let active = ClusterVersion(reply.version);
        self.directory.set_active_version(node, active);
        if active > ClusterVersion::newest() {
            let log =
                || tracing::error!("the cluster of host {node} {}", active.unsupported_text());
            self.outdated.call_once(log);
        }

        let code = reply.problem.map(|problem| problem.kind());
        self.directory
            .set_available(node, code != Some(Code::Unavailable));
        true
    }

    /// Sends a request by one route. Without an operation it is a ping.
    ///
    /// # Errors
    /// `unavailable` if it was not sent.
    fn send_request(
        &self,
        peer_route: PeerRoute,
        node: NodeId,
        forward_to: Option<NodeId>,
        op: Option<Op>,
        deadline: Instant,
    ) -> Result<SentRequest<'_>, Problem> {
        let Some(session) = &self.session else {
            return Err(unreachable(node));
        };
        let call = self.pending_calls.register(node);
        // Zenoh would drop the request silently. If the node disappears after this check, the
        // registered call fails then.
        if op.is_some() && !self.directory.is_alive(node) {
            return Err(unreachable(node));
        }
        let is_catalog = matches!(op, Some(Op::ReadCatalog(_)));
        let class = TrafficClass::of(op.as_ref());
        let request = Request {
            version: self.directory.version().0,
            newest_version: ClusterVersion::newest().0,
            correlation: call.correlation,
            reply_to: self.inbox.0,
            timeout_ms: (deadline - Instant::now()).as_millis() as u64,
            trace: Span::current().to_wire(),
            op,
            cancelled: false,
            forward_to: forward_to.map_or(0, |node| node.0),
        };
        let route = peer_route.apply(Route::Requests(node));
        if let Err(error) = session.send(&route, class, request.encode_to_vec()) {
            return Err(Problem::new(Code::Unavailable, error.to_string())
                .with_execution(Execution::NotRun));
        }
        Ok(SentRequest {
            node: self,
            to: node,
            route: Some(route),
            class,
            call,
            is_catalog,
        })
    }
}

/// A request that waits for its reply. It is cancelled on the other node if it is dropped without
/// one.
struct SentRequest<'a> {
    node: &'a MeshNode,
    to: NodeId,
    /// The route of the request; `None` after the reply.
    route: Option<Route>,
    /// That of the request, so that the cancellation does not overtake it.
    class: TrafficClass,
    call: PendingCall<'a>,
    is_catalog: bool,
}

impl SentRequest<'_> {
    /// # Errors
    /// There was no reply, or it is malformed.
    async fn reply(&mut self, deadline: Instant) -> Result<Reply, Problem> {
        let Ok(reply) = timeout_at(deadline, &mut self.call.reply).await else {
            return Err(deadline_passed());
        };
        self.route = None;

        let message = reply.unwrap_or_else(|_| Err(connection_lost(self.to)))?;
        decode_reply(message, self.is_catalog).await
    }
}

impl Drop for SentRequest<'_> {
    fn drop(&mut self) {
        let Some(route) = self.route.take() else {
            return;
        };
        let cancellation = Request {
            correlation: self.call.correlation,
            reply_to: self.node.inbox.0,
            cancelled: true,
            ..Request::default()
        };
        if let Some(session) = &self.node.session {
            // the message may be lost: the request also ends at its deadline
            let _ = session.send(&route, self.class, cancellation.encode_to_vec());
        }
    }
}

fn into_result(reply: Reply) -> Result<Answer, Problem> {
    match (reply.problem, reply.answer) {
        (Some(problem), _) => Err(problem),
        (None, Some(answer)) => Ok(answer),
        (None, None) => Err(Problem::new(
            Code::Internal,
            "the response has a type that this version does not know",
        )
        .with_execution(Execution::Unknown)),
    }
}

pub(crate) fn unreachable(node: NodeId) -> Problem {
    Problem::new(Code::Unavailable, format!("host {node} is unreachable"))
        .with_execution(Execution::NotRun)
}

pub(crate) fn connection_lost(node: NodeId) -> Problem {
    Problem::new(
        Code::Unavailable,
        format!("the connection to host {node} was lost during the call"),
    )
    .with_execution(Execution::Unknown)
}

pub(crate) fn deadline_passed() -> Problem {
    Problem::new(Code::Deadline, "no response before the deadline")
        .with_execution(Execution::Unknown)
}
