//! The nodes, links and messages of a [`LocalNetwork`](super::LocalNetwork).

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use crate::error::MeshError;
use crate::operation_handler::OperationHandler;
use crate::peer_network::{DatagramReceiver, Priority};
use oprc_types::id::NodeId;

/// Messages in transit with one priority on one link; one more is rejected as congested.
const MESSAGES_IN_TRANSIT_MAX: usize = 16_384;

/// What happens to messages in transit.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Faults {
    /// How many of a thousand messages are lost, including requests and replies of calls.
    pub lost_per_mille: u32,
    /// Maximum delay of each message. Messages with one priority on one link keep their order.
    pub delay_max_ms: u64,
    /// Larger datagrams are lost, as on a slow link that breaks from time to time.
    pub datagram_bytes_max: Option<usize>,
}

pub(super) struct SharedNetwork {
    state: Mutex<NetworkState>,
    pub(super) runtime: Handle,
}

pub(super) struct NetworkState {
    random_state: u64,
    faults: Faults,
    /// Links that lose all messages, (from, to).
    cut_links: HashSet<(NodeId, NodeId)>,
    nodes: HashMap<NodeId, Node>,
    /// Counts the processes that ever joined.
    incarnations: u64,
    lanes: HashMap<Lane, mpsc::Sender<Message>>,
}

struct Node {
    incarnation: u64,
    datagram_receiver: Option<Arc<dyn DatagramReceiver>>,
    handler: Option<Arc<dyn OperationHandler>>,
    live_nodes: watch::Sender<BTreeSet<NodeId>>,
}

/// What a new process gets from the network.
pub(super) struct Membership {
    /// Distinguishes the process from others of the same node.
    pub(super) incarnation: u64,
    pub(super) live_nodes: watch::Receiver<BTreeSet<NodeId>>,
}

/// The messages of one priority from one node to another.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Lane {
    from: NodeId,
    to: NodeId,
    priority: Priority,
}

struct Message {
    due: Instant,
    /// The receiving process. A later one of the same node does not get the message.
    incarnation: u64,
    bytes: Bytes,
}

impl NetworkState {
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    pub(super) fn remove_node(&mut self, node: NodeId) {
        self.nodes.remove(&node);
    }

    pub(super) fn cut(&mut self, from: NodeId, to: NodeId) {
        self.cut_links.insert((from, to));
    }

    /// Cuts the links between two sets of nodes in both directions.
    pub(super) fn separate(&mut self, side: &[NodeId], others: &[NodeId]) {
        for near in side {
            for far in others {
                self.cut(*near, *far);
                self.cut(*far, *near);
            }
        }
    }

    pub(super) fn restore(&mut self, from: NodeId, to: NodeId) {
        self.cut_links.remove(&(from, to));
    }

    pub(super) fn heal(&mut self) {
        self.cut_links.clear();
        self.faults = Faults::default();
    }

    pub(super) fn set_faults(&mut self, faults: Faults) {
        self.faults = faults;
    }

    /// The node, if this is still its current process.
    fn process(&mut self, node: NodeId, incarnation: u64) -> Option<&mut Node> {
        self.nodes
            .get_mut(&node)
            .filter(|node| node.incarnation == incarnation)
    }

    fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.cut_links.contains(&(from, to))
    }

    /// Updates the live nodes that each node sees: those with a link in both directions.
    fn update_live_nodes(&self) {
        for (&id, node) in &self.nodes {
            let is_linked = |other: &NodeId| !self.is_cut(id, *other) && !self.is_cut(*other, id);
            let visible: BTreeSet<_> = self.nodes().filter(is_linked).collect();
            node.live_nodes.send_if_modified(|known| {
                let is_changed = *known != visible;
                *known = visible;
                is_changed
            });
        }
    }

    /// `SplitMix64` (Steele, Lea and Flood, 2014).
    fn next_random(&mut self) -> u64 {
        self.random_state = self.random_state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.random_state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// The delay of a message that is sent now; `None` if it is lost.
    fn delay(&mut self, from: NodeId, to: NodeId) -> Option<Duration> {
        let loss = self.next_random() % 1_000;
        let delay = self.next_random();
        if self.is_cut(from, to) || loss < u64::from(self.faults.lost_per_mille) {
            return None;
        }
        Some(Duration::from_millis(
            delay % (self.faults.delay_max_ms + 1),
        ))
    }
}

impl SharedNetwork {
    pub(super) fn new(seed: u64) -> Self {
        let state = NetworkState {
            random_state: seed,
            faults: Faults::default(),
            cut_links: HashSet::new(),
            nodes: HashMap::new(),
            incarnations: 0,
            lanes: HashMap::new(),
        };
        Self {
            state: Mutex::new(state),
            runtime: Handle::current(),
        }
    }

    pub(super) fn join(&self, node: NodeId) -> Membership {
        let mut state = self.state.lock();
        state.incarnations += 1;
        let incarnation = state.incarnations;
        let (sender, live_nodes) = watch::channel(BTreeSet::new());
        let new_node = Node {
            incarnation,
            datagram_receiver: None,
            handler: None,
            live_nodes: sender,
        };
        state.nodes.insert(node, new_node);
        state.update_live_nodes();
        Membership {
            incarnation,
            live_nodes,
        }
    }

    pub(super) fn update(&self, update: impl FnOnce(&mut NetworkState)) {
        let mut state = self.state.lock();
        update(&mut state);
        state.update_live_nodes();
    }

    /// The current process of `node`.
    pub(super) fn incarnation(&self, node: NodeId) -> Option<u64> {
        self.state
            .lock()
            .nodes
            .get(&node)
            .map(|node| node.incarnation)
    }

    /// See [`NetworkState::delay`].
    pub(super) fn delay(&self, from: NodeId, to: NodeId) -> Option<Duration> {
        self.state.lock().delay(from, to)
    }

    /// Whether messages in transit can arrive.
    pub(super) fn is_open(&self, from: NodeId, to: NodeId) -> bool {
        !self.state.lock().is_cut(from, to)
    }

    pub(super) fn set_datagram_receiver(
        &self,
        node: NodeId,
        incarnation: u64,
        receiver: Arc<dyn DatagramReceiver>,
    ) {
        if let Some(node) = self.state.lock().process(node, incarnation) {
            node.datagram_receiver = Some(receiver);
        }
    }

    pub(super) fn set_handler(
        &self,
        node: NodeId,
        incarnation: u64,
        handler: Arc<dyn OperationHandler>,
    ) {
        if let Some(node) = self.state.lock().process(node, incarnation) {
            node.handler = Some(handler);
        }
    }

    pub(super) fn handler(&self, node: NodeId) -> Option<Arc<dyn OperationHandler>> {
        self.state.lock().nodes.get(&node)?.handler.clone()
    }

    pub(super) fn datagram_receiver(
        &self,
        node: NodeId,
        incarnation: u64,
    ) -> Option<Arc<dyn DatagramReceiver>> {
        self.state
            .lock()
            .process(node, incarnation)?
            .datagram_receiver
            .clone()
    }

    /// Sends a datagram, or loses it.
    pub(super) fn send(
        self: &Arc<Self>,
        from: NodeId,
        to: NodeId,
        priority: Priority,
        bytes: Bytes,
    ) -> Result<(), MeshError> {
        let mut state = self.state.lock();
        let Some(incarnation) = state.nodes.get(&to).map(|node| node.incarnation) else {
            return Ok(());
        };
        let Some(delay) = state.delay(from, to) else {
            return Ok(());
        };
        if state
            .faults
            .datagram_bytes_max
            .is_some_and(|max| bytes.len() > max)
        {
            return Ok(());
        }
        let lane = Lane { from, to, priority };
        let sender = state.lanes.entry(lane).or_insert_with(|| {
            let (sender, messages) = mpsc::channel(MESSAGES_IN_TRANSIT_MAX);
            self.runtime
                .spawn(deliver(Arc::downgrade(self), lane, messages));
            sender
        });
        let message = Message {
            due: Instant::now() + delay,
            incarnation,
            bytes,
        };
        sender.try_send(message).map_err(|_| MeshError::Congested {
            peer: to.to_string(),
        })
    }
}

/// Delivers the messages of a lane in order, each when it is due. Ends with the network.
async fn deliver(network: Weak<SharedNetwork>, lane: Lane, mut messages: mpsc::Receiver<Message>) {
    while let Some(message) = messages.recv().await {
        if message.due > Instant::now() {
            tokio::time::sleep_until(message.due).await;
        }
        let Some(network) = network.upgrade() else {
            return;
        };
        if !network.is_open(lane.from, lane.to) {
            continue;
        }
        if let Some(receiver) = network.datagram_receiver(lane.to, message.incarnation) {
            receiver.receive(lane.from, lane.priority, message.bytes);
        }
    }
}
