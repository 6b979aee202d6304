//! Requests to the replicas of other hosts, matched with their replies by number.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use oprc_mesh::{MeshError, PeerNetwork, Priority};
use oprc_types::id::{GroupId, NodeId};
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::oneshot;
use tokio::time::Instant;

use super::host_heartbeats::HostHeartbeats;
use super::messages::{Body, GroupMessage};
use super::rollback_detector::RollbackDetector;
use crate::storage::ActiveVersion;

/// Why a host that is [held back](RpcClient::hold_back) rejects requests.
pub(crate) const HELD_BACK: &str = "no other host has confirmed yet that its data is current";

/// A host's requests to other hosts, for all its groups.
pub(crate) struct RpcClient {
    peers: Arc<dyn PeerNetwork>,
    /// The cluster that this host belongs to; 0 until it is known.
    cluster: AtomicU64,
    pub(crate) version: Arc<ActiveVersion>,
    /// See [`Self::hold_back`].
    is_held_back: AtomicBool,
    /// See [`Self::set_offline`].
    is_offline: AtomicBool,
    next_number: AtomicU64,
    pending: Mutex<HashMap<u64, oneshot::Sender<Body>>>,
    heartbeats: Arc<HostHeartbeats>,
    rollback_detector: RollbackDetector,
}

/// A request that waits for its reply. Dropping it cancels the wait.
pub(crate) struct PendingRequest {
    client: Arc<RpcClient>,
    number: u64,
    reply: oneshot::Receiver<Body>,
}

/// Where a message goes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Destination {
    pub(crate) node: u64,
    pub(crate) group: GroupId,
    pub(crate) priority: Priority,
}

impl RpcClient {
    pub(crate) fn new(peers: Arc<dyn PeerNetwork>, version: Arc<ActiveVersion>) -> Self {
        Self {
            peers,
            version,
            cluster: AtomicU64::new(0),
            is_held_back: AtomicBool::new(false),
            is_offline: AtomicBool::new(false),
            next_number: AtomicU64::new(1),
            pending: Mutex::default(),
            heartbeats: Arc::new(HostHeartbeats::new()),
            rollback_detector: RollbackDetector::default(),
        }
    }

    pub(crate) fn peers(&self) -> &Arc<dyn PeerNetwork> {
        &self.peers
    }

    pub(crate) fn heartbeats(&self) -> &Arc<HostHeartbeats> {
        &self.heartbeats
    }

    pub(crate) fn rollback_detector(&self) -> &RollbackDetector {
        &self.rollback_detector
    }

    pub(crate) fn cluster(&self) -> u64 {
        self.cluster.load(Ordering::Acquire)
    }

    pub(crate) fn set_cluster(&self, cluster: u64) {
        self.cluster.store(cluster, Ordering::Release);
    }

    /// Keeps this host out of Raft until it is released: it sends no requests, and rejects those of
    /// others.
    pub(crate) fn hold_back(&self, is_held_back: bool) {
        self.is_held_back.store(is_held_back, Ordering::Release);
    }

    /// While this host is offline, it sends no messages at all. So it acknowledges nothing, and
    /// other hosts replace its leaders as after a crash.
    pub(crate) fn set_offline(&self, is_offline: bool) {
        self.is_offline.store(is_offline, Ordering::SeqCst);
    }

    pub(crate) fn is_held_back(&self) -> bool {
        self.is_held_back.load(Ordering::Acquire) || self.rollback_detector.is_rolled_back()
    }

    /// Returns a number that this process has not used before.
    pub(crate) fn next_number(&self) -> u64 {
        self.next_number.fetch_add(1, Ordering::Relaxed)
    }

    /// Sends a request. If it cannot be sent, the reply is [`Body::Refused`].
    pub(crate) fn request(self: &Arc<Self>, to: Destination, body: Body) -> PendingRequest {
        let number = self.next_number();
        let (sender, reply) = oneshot::channel();
        self.pending.lock().insert(number, sender);
        let request = PendingRequest {
            client: self.clone(),
            number,
            reply,
        };
        let sent = if self.is_held_back() {
            Err(HELD_BACK.to_owned())
        } else {
            self.send(to, number, body)
                .map_err(|error| error.to_string())
        };
        if let Err(reason) = sent {
            self.complete(number, Body::Refused(reason));
        }
        request
    }

    /// Sends a message. `number` is that of the request, or 0 if no reply is expected.
    pub(crate) fn send(&self, to: Destination, number: u64, body: Body) -> Result<(), MeshError> {
        if self.is_offline.load(Ordering::SeqCst) {
            return Err(MeshError::Closed);
        }
        let message = GroupMessage {
            group: to.group,
            cluster: self.cluster(),
            version: self.version.get().0,
            number,
            writes: self.rollback_detector.report(to.node, self.is_held_back()),
            body: Some(body),
        };
        self.peers.send_datagram(
            NodeId(to.node),
            to.priority,
            Bytes::from(message.encode_to_vec()),
        )
    }

    /// Hands a reply to the request with this number, unless the request was dropped.
    pub(crate) fn complete(&self, number: u64, reply: Body) {
        let sender = self.pending.lock().remove(&number);
        if let Some(sender) = sender {
            let _ = sender.send(reply);
        }
    }
}

impl PendingRequest {
    /// Waits for the reply.
    ///
    /// # Errors
    /// The reason as text: no reply came before `deadline`, or the other host has not processed the
    /// request.
    pub(crate) async fn reply(&mut self, deadline: Instant) -> Result<Body, String> {
        match tokio::time::timeout_at(deadline, &mut self.reply).await {
            Ok(Ok(Body::Refused(reason))) => Err(reason),
            Ok(Ok(reply)) => Ok(reply),
            Ok(Err(_)) => Err("the request was cancelled".to_owned()),
            Err(_) => Err("no reply in time".to_owned()),
        }
    }
}

impl Drop for PendingRequest {
    fn drop(&mut self) {
        self.client.pending.lock().remove(&self.number);
    }
}
