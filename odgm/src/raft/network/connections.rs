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
use oprc_types::id::{GroupId, NodeId};
use oprc_types::limits::MIB;
use oprc_types::wire::Severity;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::dispatcher::RaftRpc;
use crate::raft::apply::{Snapshot, SnapshotData};
use crate::raft::config::{heartbeat_timeout, lease};
use crate::raft::leadership::{Campaign, QuorumContact};
use crate::raft::log::log_codec;
use crate::raft::rpc::{
    Append, Body, Candidacy, Destination, HostWindow, PeerStates, entry_parts, rpc_conversion,
};
use crate::raft::snapshots::snapshot_sender;
use crate::raft::types::{LogId, RaftVote, TypeConfig};

/// Append requests in flight to one replica.
const REQUESTS_IN_FLIGHT_MAX: usize = 32;
/// After this time without a reply, openraft sends the entries again. Failure detection has its own
/// heartbeats.
const APPEND_TIMEOUT: Duration = Duration::from_secs(2);
/// A request gets one second more for this many bytes, because the follower must store them.
const STORED_BYTES_PER_S: usize = 8 * MIB;
/// The slowest link on which a follower still makes progress: 1 Mbit/s.
const LINK_BYTES_PER_S_MIN: usize = 128 * 1024;
/// The most time that a request gets for a slow link. It is enough for the largest message.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(16);
/// How long a request that only announces the commit index waits for one with entries, which
/// replaces it. Under load, this saves half of the messages. It is longer than the time for which
/// the proposer lets an entry grow.
const ANNOUNCEMENT_DELAY: Duration = Duration::from_millis(5);

type Rpc<T> = Result<T, RPCError<TypeConfig>>;
type AppendReply = Rpc<AppendResult<TypeConfig>>;

/// Creates the connections of one group.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) rpc: Arc<RaftRpc>,
    pub(crate) group: GroupId,
    /// Set when the group has started.
    pub(crate) quorum_contact: Arc<OnceLock<QuorumContact>>,
    pub(crate) peers: PeerStates,
    pub(crate) candidacy: Arc<Candidacy>,
    pub(crate) campaign: Arc<Campaign>,
    /// Cancelled when the group is dropped. openraft waits for the replies of a closed stream, and
    /// keeps the log open meanwhile.
    pub(crate) dropped: CancellationToken,
}

/// A connection to one replica, for messages of one priority.
pub(crate) struct Peer {
    network: Network,
    to: Destination,
    window: HostWindow,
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
            network: self.clone(),
            to: Destination {
                node: target,
                group: self.group,
                priority,
            },
            window: self.rpc.flow_control().window(target),
        }
    }
}

impl Peer {
    /// Sends a request at once. The returned future waits for the reply. `timeout` counts from its
    /// first poll, because before that the request may wait behind earlier ones on a slow link.
    ///
    /// Entries get more time for the bytes in flight, while the set of live hosts has the follower
    /// and does not change. A link that stays up loses nothing, so sending them again would only
    /// fill it with duplicates.
    fn call(&self, body: Body, timeout: Duration) -> impl Future<Output = Result<Body, String>> {
        let mut to = self.to;
        let bytes = match &body {
            Body::Append(append) => append.entries.iter().map(Bytes::len).sum(),
            Body::Part(part) => part.data.len(),
            Body::AppendParts(parts) => parts.bytes as usize,
            _ => {
                to.priority = Priority::Urgent; // Elections must not wait for entries.
                0
            }
        };
        let in_flight = self.window.add(bytes);
        let client = self.network.rpc.client();
        let transfer_time =
            Duration::from_secs((self.window.in_flight() / LINK_BYTES_PER_S_MIN) as u64);
        let may_be_slow = to.priority == Priority::Data && !transfer_time.is_zero();
        let live_nodes = may_be_slow
            .then(|| client.peers().watch_live_nodes())
            .and_then(|mut nodes| {
                let is_alive = nodes.borrow_and_update().contains(&NodeId(to.node));
                is_alive.then_some(nodes)
            });
        let mut request = client.request(to, body);
        async move {
            let storing = Duration::from_secs((bytes / STORED_BYTES_PER_S) as u64);
            let deadline = Instant::now() + timeout + storing;
            let reply = match live_nodes {
                None => request.reply(deadline).await,
                Some(mut nodes) => tokio::select! {
                    biased;
                    reply = request.reply(deadline + transfer_time.min(TRANSFER_TIME_MAX)) => reply,
                    _ = nodes.changed() => request.reply(deadline).await,
                },
            };
            in_flight.finish();
            reply
        }
    }

    /// Makes an append request, with what the follower needs to determine its staleness. These
    /// values must not be younger than the request's commit index, however long its transfer takes.
    fn append(&self, request: &AppendEntriesRequest<TypeConfig>) -> Append {
        let heartbeats = self.network.rpc.client().heartbeats();
        let voters = self.network.quorum_contact.get();
        Append {
            seen: heartbeats.to_return(self.to.node),
            unconfirmed_ms: voters.and_then(QuorumContact::unconfirmed_ms),
            majority_is_full: voters.is_some_and(|voters| !voters.majority_has_space(heartbeats)),
            ..rpc_conversion::append(request)
        }
    }

    /// Sends an append request that ends with `last`, like [`Self::call`]. A large one is sent only
    /// when the future is polled.
    fn send(
        &self,
        append: Append,
        last: Option<LogId>,
        timeout: Duration,
    ) -> BoxFuture<'_, AppendReply> {
        if self.is_unanswered() {
            return std::future::ready(Err(self.unreachable("it does not reply in time").into()))
                .boxed();
        }
        // Without its own disk, a leader may be unable both to commit and to transfer the group.
        // Its lease must then run out.
        let health = self.network.rpc.health();
        if self.to.priority == Priority::Urgent
            && health.severity() == Severity::Unavailable
            && health.severity_of(self.to.node) < Severity::Unavailable
        {
            return std::future::ready(Err(self
                .unreachable("a healthier host should lead")
                .into()))
            .boxed();
        }
        let prev = append.prev.map(log_codec::log_id);
        let interpret = move |reply| {
            let Ok(Body::Appended(appended)) = &reply else {
                return Err(self.failed(reply));
            };
            self.network.peers.record(self.to.node, appended);
            rpc_conversion::append_result(appended, prev, last).ok_or_else(|| self.failed(reply))
        };
        if !entry_parts::is_large(&append) {
            let reply = self.call(Body::Append(append), timeout);
            return reply.map(interpret).boxed();
        }
        let parts = entry_parts::send(append, move |part| self.call(Body::Part(part), timeout));
        let reply = async move { self.call(parts.await?, timeout).await };
        reply.map(interpret).boxed()
    }

    /// Whether this leader has no majority, and the replies of the replica's host are missing or
    /// come too late. Requests may still arrive there. Then they would renew the lease, and no
    /// other leader could be elected.
    fn is_unanswered(&self) -> bool {
        let rpc = &self.network.rpc;
        let node = self.to.node;
        let silence = rpc.client().heartbeats().silence(node, Instant::now());
        // The margin covers the variation of round trips.
        let is_late = || rpc.health().round_trip(node) > Some(heartbeat_timeout() * 9 / 10);
        let since_ack = || self.network.quorum_contact.get()?.since_last_ack();
        ((lease()..Duration::MAX).contains(&silence) || is_late())
            && since_ack().is_none_or(|elapsed| elapsed > lease())
    }

    fn unreachable(&self, reason: impl Display) -> Unreachable<TypeConfig> {
        Unreachable::from_string(format!("host {:016x}: {reason}", self.to.node))
    }

    /// The error for a reply that is missing, or does not fit its request.
    fn failed(&self, reply: Result<Body, String>) -> RPCError<TypeConfig> {
        let (Ok(reason) | Err(reason)) = reply.map(|body| format!("unexpected reply {body:?}"));
        self.unreachable(reason).into()
    }

    async fn request_vote(&self, body: Body, option: RPCOption) -> Rpc<VoteResponse<TypeConfig>> {
        match self.call(body, option.hard_ttl()).await {
            Ok(Body::Voted(voted)) => Ok(rpc_conversion::vote_response(&voted)),
            other => Err(self.failed(other)),
        }
    }
}

/// A stream of append requests. Requests are sent in order, and their replies are returned in
/// order.
struct Pipeline<'p, S> {
    peer: &'p Peer,
    requests: stream::Fuse<S>,
    begun: Instant,
    timeout: Duration,
    /// The replies, each with the index of the last entry if the request has entries. Only the
    /// oldest one is polled.
    in_flight: VecDeque<(BoxFuture<'p, AppendReply>, Option<u64>)>,
    /// The newest request is sent in parts. A further one must wait for its reply, because it would
    /// overtake it.
    is_last_large: bool,
    /// A request without entries, and the time at which it is sent unless another one has replaced
    /// it.
    announcement: Option<(Append, Instant)>,
}

impl<S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Unpin> Pipeline<'_, S> {
    fn add(&mut self, request: &AppendEntriesRequest<TypeConfig>) {
        let append = self.peer.append(request);
        let replaced = self.announcement.take();
        self.is_last_large = entry_parts::is_large(&append);
        if request.entries.is_empty() && self.peer.to.priority == Priority::Data {
            let due = replaced.map_or(Instant::now() + ANNOUNCEMENT_DELAY, |(_, due)| due);
            self.announcement = Some((append, due));
        } else {
            let reply = self.peer.send(append, request.last_log_id(), self.timeout);
            let last = request.entries.last().map(|last| last.log_id.index);
            self.in_flight.push_back((reply, last));
        }
    }

    /// Sends the request without entries that waits, if there is one.
    fn announce(&mut self) {
        if let Some((append, _)) = self.announcement.take() {
            let last = append.prev.map(log_codec::log_id);
            let reply = self.peer.send(append, last, self.timeout);
            self.in_flight.push_back((reply, None));
        }
    }

    /// Returns the reply to the oldest request. While it waits, it sends further requests. `None`
    /// at the end of the stream.
    async fn next(&mut self) -> Option<AppendReply> {
        let peer = self.peer;
        while !(self.in_flight.is_empty() && self.requests.is_done()) {
            let is_full = self.is_last_large
                || self.in_flight.len() >= REQUESTS_IN_FLIGHT_MAX
                || peer.window.is_full();
            let may_send = !self.requests.is_done() && (self.in_flight.is_empty() || !is_full);
            let due = self.announcement.as_ref().map(|(_, due)| *due);
            let announce_at = OptionFuture::from(due.map(tokio::time::sleep_until));
            let oldest = OptionFuture::from(self.in_flight.front_mut().map(|(reply, _)| reply));
            tokio::select! {
                biased;
                () = peer.network.dropped.cancelled() => {
                    return Some(Err(peer.unreachable("the group has stopped").into()));
                }
                Some(reply) = oldest => {
                    let (_, last) = self.in_flight.pop_front()?;
                    if last.is_some_and(|last| peer.network.peers.is_interrupted(self.begun, last)) {
                        return Some(Err(peer.unreachable("its replica is too far behind").into()));
                    }
                    return Some(reply);
                }
                request = self.requests.next(), if may_send => match request {
                    Some(request) => self.add(&request),
                    None => self.announce(),
                },
                Some(()) = announce_at => self.announce(),
            }
        }
        None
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
        self.send(append, request.last_log_id(), option.hard_ttl())
            .await
    }

    fn stream_append<S>(
        &mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'_, Rpc<BoxStream<'_, Rpc<AppendResult<TypeConfig>>>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        let is_heartbeat = matches!(self.to.priority, Priority::Urgent);
        let timeout = if is_heartbeat {
            heartbeat_timeout()
        } else {
            APPEND_TIMEOUT
        };
        let pipeline = Pipeline {
            peer: self,
            requests: input.fuse(),
            begun: Instant::now(),
            timeout,
            in_flight: VecDeque::new(),
            is_last_large: false,
            announcement: None,
        };
        let results = stream::unfold(Some(pipeline), |pipeline| async move {
            let mut pipeline = pipeline?;
            let result = pipeline.next().await?;
            // after a failure, the replica rejects the requests behind it, because they do not
            // follow on its log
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
        let ballot = rpc_conversion::ballot(&request);
        self.request_vote(Body::Vote(ballot), option).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<VoteResponse<TypeConfig>> {
        let ballot = rpc_conversion::ballot(&request);
        if self.network.candidacy.must_wait(self.network.rpc.health()) {
            return Err(self.unreachable("a healthier host should lead").into());
        }
        self.network.campaign.begin(ballot.last);
        self.request_vote(Body::PreVote(ballot), option).await
    }

    async fn full_snapshot(
        &mut self,
        vote: RaftVote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let senders = self.network.rpc.snapshot_senders();
        let to = Destination {
            priority: Priority::Bulk,
            ..self.to
        };
        let Some(receiver) = senders.begin(to.group, to.node) else {
            return Err(self
                .unreachable("another snapshot is being sent to it")
                .into());
        };
        let sending = snapshot_sender::send(
            self.network.rpc.client(),
            senders,
            to,
            vote,
            snapshot,
            receiver,
        );
        tokio::select! {
            closed = cancel => Err(closed.into()),
            sent = sending => match sent {
                Ok(vote) => Ok(SnapshotResponse::new(vote)),
                Err(reason) => {
                    tracing::info!(group = to.group.0, %reason, "a snapshot was not installed");
                    Err(self.unreachable(reason).into())
                }
            },
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        option: RPCOption,
    ) -> Rpc<TransferLeaderResponse<TypeConfig>> {
        let body = Body::Transfer(rpc_conversion::transfer(&request));
        // openraft would only log why a replica has ignored a transfer. The replica does that
        // itself.
        match self.call(body, option.hard_ttl()).await {
            Ok(Body::Done(())) => Ok(Ok(())),
            other => Err(self.failed(other)),
        }
    }
}

#[cfg(test)]
#[path = "network_tests.rs"]
mod tests;
