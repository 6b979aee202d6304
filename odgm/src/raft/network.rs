//! openraft's connections to the other replicas of a group. Append requests are pipelined.

use std::collections::VecDeque;
use std::fmt::Display;
use std::future::Future;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, OptionFuture};
use futures::stream::{self, BoxStream};
use futures::{FutureExt as _, Stream, StreamExt as _};
use openraft::OptionalSend;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::impls::EmptyNode;
use openraft::network::{RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use oprc_mesh::Priority;
use oprc_types::limits::MIB;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::append_flow_control::{HostWindow, InFlightBytes};
use super::peer_states::PeerStates;
use super::quorum_contact::QuorumContact;
use super::rpc::RaftRpc;
use super::rpc_client::{Destination, PendingRequest};
use super::rpc_messages::{Append, Body, EntryPart};
use super::snapshot::{Snapshot, SnapshotData};
use super::types::{LogId, RaftVote, TypeConfig};
use super::{entry_parts, rpc_conversion, snapshot_sender};

/// Append requests in flight to one replica.
const REQUESTS_IN_FLIGHT_MAX: usize = 32;
/// After this time without a reply, openraft sends the entries again. Failure detection has its own heartbeats.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// A request gets one second more for this many bytes, because the follower must store them.
const STORED_BYTES_PER_S: usize = 8 * MIB;
/// How long a request that only announces the commit index waits for one with entries, which replaces it. Under load, this
/// saves half of the messages.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_millis(2);

type Rpc<T> = Result<T, RPCError<TypeConfig>>;

/// Creates the connections of one group.
pub(super) struct Network {
    pub(super) rpc: Arc<RaftRpc>,
    pub(crate) group: u64,
    /// Set when the group has started.
    pub(super) quorum_contact: Arc<OnceLock<QuorumContact>>,
    pub(super) peers: PeerStates,
    /// Cancelled when the group is dropped. openraft waits for the replies of a closed stream, and keeps the log open meanwhile.
    pub(super) dropped: CancellationToken,
}

/// A connection to one replica, for messages of one priority.
pub(super) struct Peer {
    rpc: Arc<RaftRpc>,
    to: Destination,
    window: HostWindow,
    quorum_contact: Arc<OnceLock<QuorumContact>>,
    peers: PeerStates,
    dropped: CancellationToken,
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        self.peer(target, Priority::Data)
    }

    async fn new_heartbeat_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        self.peer(target, Priority::Urgent)
    }

    async fn new_snapshot_client(&mut self, target: u64, _node: &EmptyNode) -> Peer {
        self.peer(target, Priority::Bulk)
    }
}

impl Network {
    fn peer(&self, target: u64, priority: Priority) -> Peer {
        Peer {
            rpc: self.rpc.clone(),
            to: Destination {
                node: target,
                group: self.group,
                priority,
            },
            window: self.rpc.flow_control().window(target),
            quorum_contact: self.quorum_contact.clone(),
            peers: self.peers.clone(),
            dropped: self.dropped.clone(),
        }
    }
}

impl Peer {
    fn request(&self, body: Body) -> PendingRequest {
        self.rpc.client().request(self.to, body)
    }

    fn urgent_request(&self, body: Body) -> PendingRequest {
        self.rpc.client().request(
            Destination {
                priority: Priority::Urgent,
                ..self.to
            },
            body,
        )
    }

    /// Makes an append request, with what the follower needs to determine its staleness. These values must not be younger than
    /// the request's commit index, however long its transfer takes.
    fn append(&self, request: &AppendEntriesRequest<TypeConfig>) -> Append {
        let heartbeats = self.rpc.client().heartbeats();
        let voters = self.quorum_contact.get();
        Append {
            seen: heartbeats.to_return(self.to.node),
            unconfirmed_ms: voters.and_then(QuorumContact::unconfirmed_ms),
            majority_is_full: voters.is_some_and(|voters| !voters.majority_has_space(heartbeats)),
            ..rpc_conversion::append(request)
        }
    }

    /// Sends a request that carries this many bytes of entries.
    fn send_entries(&self, body: Body, bytes: usize) -> (PendingRequest, InFlightBytes) {
        let in_flight = self.window.add(bytes);
        (self.request(body), in_flight)
    }

    async fn exchange_part(&self, part: EntryPart) -> Result<Body, String> {
        let bytes = part.data.len();
        let (mut pending, _bytes) = self.send_entries(Body::Part(part), bytes);
        pending.reply(Instant::now() + APPEND_TIMEOUT).await
    }

    /// Interprets the reply to the append request with these `bounds`.
    fn append_result(&self, reply: &Body, bounds: RequestBounds) -> Rpc<AppendResult<TypeConfig>> {
        let Body::Appended(appended) = reply else {
            return Err(self.unexpected(reply));
        };
        self.peers.record(self.to.node, appended);
        rpc_conversion::append_result(appended, bounds.prev, bounds.last)
            .ok_or_else(|| self.unexpected(reply))
    }

    fn unreachable(&self, reason: impl Display) -> Unreachable<TypeConfig> {
        Unreachable::from_string(format!("host {:016x}: {reason}", self.to.node))
    }

    fn unexpected(&self, reply: &Body) -> RPCError<TypeConfig> {
        self.unreachable(format_args!("unexpected reply {reply:?}"))
            .into()
    }

    async fn reply(&self, mut request: PendingRequest, timeout: Duration) -> Rpc<Body> {
        request
            .reply(Instant::now() + timeout)
            .await
            .map_err(|reason| self.unreachable(reason).into())
    }

    async fn request_vote(
        &self,
        request: Body,
        timeout: Duration,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        match self.reply(self.urgent_request(request), timeout).await? {
            Body::Voted(voted) => Ok(rpc_conversion::vote_response(&voted)),
            other => Err(self.unexpected(&other)),
        }
    }
}

/// A stream of append requests. Requests are sent in order, and their replies are returned in order.
struct Pipeline<'p, S> {
    peer: &'p Peer,
    requests: S,
    begun: Instant,
    has_ended: bool,
    timeout: Duration,
    in_flight: VecDeque<InFlightRequest>,
    /// A request to be sent in parts, after the replies to all earlier ones.
    large: Option<(Append, RequestBounds)>,
    /// A request without entries, and the time at which it is sent unless another one has replaced it.
    announcement: Option<(Append, RequestBounds, Instant)>,
}

/// What the pipeline keeps of an append request. `prev` and `last` are what openraft needs to interpret the reply.
#[derive(Clone, Copy)]
struct RequestBounds {
    prev: Option<LogId>,
    last: Option<LogId>,
    /// The size of its entries.
    bytes: usize,
}

impl RequestBounds {
    fn of(request: &AppendEntriesRequest<TypeConfig>, append: &Append) -> Self {
        Self {
            prev: request.prev_log_id,
            last: request.last_log_id(),
            bytes: append.entries.iter().map(Bytes::len).sum(),
        }
    }
}

/// An append request without a reply.
struct InFlightRequest {
    request: PendingRequest,
    _bytes: InFlightBytes,
    /// Set when it is the oldest request. Before, it may wait behind the others on a slow link.
    deadline: Option<Instant>,
    bounds: RequestBounds,
}

impl InFlightRequest {
    /// Waits for the reply. The time counts from the first call.
    async fn reply(&mut self, timeout: Duration) -> Result<Body, String> {
        let storing = Duration::from_secs((self.bounds.bytes / STORED_BYTES_PER_S) as u64);
        let deadline = *self
            .deadline
            .get_or_insert_with(|| Instant::now() + timeout + storing);
        self.request.reply(deadline).await
    }
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Pipeline<'_, S> {
    fn add(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let append = self.peer.append(request);
        let bounds = RequestBounds::of(request, &append);
        let replaced = self.announcement.take();
        if request.entries.is_empty() && self.peer.to.priority == Priority::Data {
            let due = replaced.map_or(Instant::now() + ANNOUNCEMENT_DELAY, |(_, _, due)| due);
            self.announcement = Some((append, bounds, due));
        } else if entry_parts::is_large(&append) {
            self.large = Some((append, bounds));
        } else {
            self.send(Body::Append(append), bounds);
        }
    }

    /// Sends the request without entries that waits, if there is one.
    fn announce(&mut self) {
        if let Some((append, bounds, _)) = self.announcement.take() {
            self.send(Body::Append(append), bounds);
        }
    }

    fn send(&mut self, body: Body, bounds: RequestBounds) {
        let (request, bytes) = self.peer.send_entries(body, bounds.bytes);
        self.in_flight.push_back(InFlightRequest {
            request,
            _bytes: bytes,
            deadline: None,
            bounds,
        });
    }

    /// Returns the reply to the oldest request. While it waits, it sends further requests. `None` at the end
    /// of the stream.
    async fn next(&mut self) -> Option<Rpc<AppendResult<TypeConfig>>> {
        loop {
            if self.in_flight.is_empty() {
                if let Some((append, bounds)) = self.large.take() {
                    let peer = self.peer;
                    match entry_parts::send(append, |part| peer.exchange_part(part)).await {
                        Ok(body) => self.send(body, bounds),
                        Err(reason) => return Some(Err(peer.unreachable(reason).into())),
                    }
                } else if self.has_ended {
                    return None;
                }
            }
            let has_room = self.in_flight.is_empty()
                || (self.in_flight.len() < REQUESTS_IN_FLIGHT_MAX && !self.peer.window.is_full());
            let may_send = has_room && !self.has_ended && self.large.is_none();
            let due = self.announcement.as_ref().map(|(_, _, due)| *due);
            let announce_at = OptionFuture::from(due.map(tokio::time::sleep_until));
            let oldest = self.in_flight.front_mut();
            let reply = OptionFuture::from(oldest.map(|oldest| oldest.reply(self.timeout)));
            tokio::select! {
                biased;
                Some(reply) = reply => {
                    let oldest = self.in_flight.pop_front()?;
                    return Some(self.result(&oldest, reply));
                }
                request = self.requests.next(), if may_send => {
                    if let Some(request) = request {
                        self.add(&request);
                    } else {
                        self.has_ended = true;
                        self.announce();
                    }
                }
                Some(()) = announce_at => self.announce(),
            }
        }
    }

    fn result(
        &self,
        request: &InFlightRequest,
        reply: Result<Body, String>,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let peer = self.peer;
        let reply = reply.map_err(|reason| peer.unreachable(reason))?;
        let result = peer.append_result(&reply, request.bounds)?;
        let last = request.bounds.last.filter(|_| request.bounds.bytes > 0);
        if last.is_some_and(|last| peer.peers.is_interrupted(self.begun, last.index)) {
            return Err(peer.unreachable("its replica is too far behind").into());
        }
        Ok(result)
    }
}

impl RaftNetworkV2<TypeConfig> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<AppendResult<TypeConfig>> {
        let append = self.append(&request);
        let bounds = RequestBounds::of(&request, &append);
        let (pending, _bytes) = self.send_entries(Body::Append(append), bounds.bytes);
        let reply = self.reply(pending, option.hard_ttl()).await?;
        self.append_result(&reply, bounds)
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        option: RPCOption,
    ) -> BoxFuture<'_, Rpc<BoxStream<'_, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let is_heartbeat = matches!(self.to.priority, Priority::Urgent);
        let timeout = if is_heartbeat {
            option.hard_ttl()
        } else {
            APPEND_TIMEOUT
        };
        let pipeline = Pipeline {
            peer: self,
            requests: input,
            begun: Instant::now(),
            has_ended: false,
            timeout,
            in_flight: VecDeque::new(),
            large: None,
            announcement: None,
        };
        let results = stream::unfold(Some(pipeline), |pipeline| async move {
            let mut pipeline = pipeline?;
            let peer = pipeline.peer;
            let result = match peer.dropped.run_until_cancelled(pipeline.next()).await {
                Some(next) => next?,
                None => Err(peer.unreachable("the group has stopped").into()),
            };
            // after a failure, the replica rejects the requests behind it, because they do not follow on its
            // log
            let continues = matches!(result, Ok(Ok(_)));
            Some((result, continues.then_some(pipeline)))
        });
        std::future::ready(Ok(results.boxed())).boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        self.request_vote(
            Body::Vote(rpc_conversion::ballot(&request)),
            option.hard_ttl(),
        )
        .await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        self.request_vote(
            Body::PreVote(rpc_conversion::ballot(&request)),
            option.hard_ttl(),
        )
        .await
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let senders = self.rpc.snapshot_senders();
        let to = Destination {
            priority: Priority::Bulk,
            ..self.to
        };
        let Some(receiver) = senders.begin(to.group, to.node) else {
            return Err(self
                .unreachable("another snapshot is being sent to it")
                .into());
        };
        let sending =
            snapshot_sender::send(self.rpc.client(), senders, to, vote, snapshot, receiver);
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = sending => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(reason) => Err(self.unreachable(reason).into()),
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let pending = self.urgent_request(Body::Transfer(rpc_conversion::transfer(&request)));
        match self.reply(pending, option.hard_ttl()).await? {
            Body::Transferred(answer) => Ok(rpc_conversion::transfer_response(&request, &answer)),
            other => Err(self.unexpected(&other)),
        }
    }
}

#[cfg(test)]
#[path = "network_tests.rs"]
mod tests;
