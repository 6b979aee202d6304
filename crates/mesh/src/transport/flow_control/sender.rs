//! The send queues of a process, and the thread that passes their frames to Zenoh.
//!
//! The thread takes one frame from each queue in turn, so a heartbeat does not wait for a backlog.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use oprc_types::id::NodeId;
use parking_lot::{Condvar, Mutex};
use prost::Message as _;

use super::send_queue::{SendQueue, TICK};
use crate::error::MeshError;
use crate::transport::frame::Acknowledgement;
use crate::transport::key_expressions::{Route, random_id};

/// How long [`Sender::close`] waits for unsent messages.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What waits in the send queues.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct QueueLoad {
    pub(crate) messages: usize,
    /// Size of these messages.
    pub(crate) bytes: usize,
    /// Messages that were rejected since the start because a queue was full.
    pub(crate) rejected: u64,
    /// Frames that were sent again since the start because a receiver had missed one.
    pub(crate) retransmitted: u64,
}

/// Sends a frame or drops it, without waiting.
pub(crate) type SendFrame = Box<dyn FnMut(Bytes)>;

/// Sends the messages of a process, until it is closed or dropped.
pub(crate) struct Sender {
    /// The host in this process; 0 if there is none.
    node: NodeId,
    shared: Arc<Shared>,
}

/// What the callers share with the thread.
struct Shared {
    /// The random id under which this process receives acknowledgements.
    id: u64,
    started: Instant,
    table: Mutex<QueueTable>,
    became_ready: Condvar,
}

#[derive(Default)]
struct QueueTable {
    ids: HashMap<Route, u64>,
    queues: BTreeMap<u64, SendQueue>,
    /// The queues that have a frame to send.
    ready: BTreeSet<u64>,
    rejected: u64,
    retransmitted: u64,
    is_closed: bool,
}

impl Sender {
    /// Starts the thread. It calls `open_route` before the first frame of each queue.
    ///
    /// # Errors
    /// [`MeshError::Thread`].
    pub(crate) fn start(
        node: Option<NodeId>,
        open_route: impl Fn(&Route) -> SendFrame + Send + 'static,
    ) -> Result<Self, MeshError> {
        let shared = Arc::new(Shared {
            id: random_id(),
            started: Instant::now(),
            table: Mutex::default(),
            became_ready: Condvar::new(),
        });
        let sender = Self {
            node: node.unwrap_or(NodeId(0)),
            shared: shared.clone(),
        };

        std::thread::Builder::new()
            .name("mesh-send".into())
            .spawn(move || shared.send_all(open_route))
            .map_err(|source| MeshError::Thread { source })?;
        Ok(sender)
    }

    /// Queues a message. Never blocks.
    ///
    /// # Errors
    /// [`MeshError::Congested`] or [`MeshError::Closed`]. The message was not sent.
    pub(crate) fn push(&self, route: &Route, message: Bytes) -> Result<(), MeshError> {
        let table = &mut *self.shared.table.lock();
        if table.is_closed {
            return Err(MeshError::Closed);
        }

        let id = table.ids.get(route).copied().unwrap_or_else(random_id);
        let queue = table.queues.entry(id).or_insert_with(|| {
            table.ids.insert(route.clone(), id);
            SendQueue::new(self.node, route.clone(), id)
        });
        if !queue.push(message) {
            table.rejected += 1;
            return Err(MeshError::Congested { peer: route.key() });
        }

        if queue.is_ready() && table.ready.insert(id) {
            self.shared.became_ready.notify_one();
        }
        Ok(())
    }

    /// Gives up the messages of `route`. Those in flight may still arrive, but are not repeated.
    pub(crate) fn discard(&self, route: &Route) {
        let table = &mut *self.shared.table.lock();
        if let Some(id) = table.ids.get(route)
            && let Some(queue) = table.queues.get_mut(id)
        {
            queue.clear();
        }
    }

    /// The key of the messages for [`Self::acknowledge`].
    pub(crate) fn acknowledgement_key(&self) -> String {
        Route::Acknowledgements(self.shared.id).key()
    }

    /// Takes the encoded answer to a probe.
    pub(crate) fn acknowledge(&self, message: Bytes) {
        let Ok(answer) = Acknowledgement::decode(message) else {
            return tracing::warn!("dropped a malformed acknowledgement");
        };
        let table = &mut *self.shared.table.lock();
        let Some(queue) = table.queues.get_mut(&answer.stream) else {
            return;
        };

        table.retransmitted += queue.acknowledge(&answer, self.shared.now_us()) as u64;
        if queue.is_ready() && table.ready.insert(answer.stream) {
            self.shared.became_ready.notify_one();
        }
    }

    pub(crate) fn load(&self) -> QueueLoad {
        let table = self.shared.table.lock();
        QueueLoad {
            messages: table.queues.values().map(SendQueue::messages).sum(),
            bytes: table.queues.values().map(SendQueue::bytes).sum(),
            rejected: table.rejected,
            retransmitted: table.retransmitted,
        }
    }

    /// Waits until all messages are sent or the timeout passes, and then rejects further ones.
    pub(crate) async fn close(&self) {
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while self.has_unsent() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        self.stop();
    }

    fn has_unsent(&self) -> bool {
        let table = self.shared.table.lock();
        !table.is_closed && table.queues.values().any(SendQueue::has_unsent)
    }

    fn stop(&self) {
        self.shared.table.lock().is_closed = true;
        self.shared.became_ready.notify_one();
    }
}

impl Drop for Sender {
    fn drop(&mut self) {
        self.stop();
    }
}

/// A frame on its way from a queue to Zenoh.
struct Outgoing {
    queue: u64,
    route: Arc<Route>,
    frame: Bytes,
}

impl Shared {
    fn now_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    /// The loop of the thread. It holds no lock while it calls Zenoh, which may run a subscriber of
    /// this process.
    fn send_all(&self, open_route: impl Fn(&Route) -> SendFrame) {
        let mut publishers = BTreeMap::<u64, SendFrame>::new();
        let mut round = Vec::new();
        let mut next_tick = Instant::now() + TICK;
        while self.next_round(next_tick, &mut round) {
            for outgoing in round.drain(..) {
                let send = publishers
                    .entry(outgoing.queue)
                    .or_insert_with(|| open_route(&outgoing.route));
                send(outgoing.frame);
            }

            if Instant::now() >= next_tick {
                next_tick = Instant::now() + TICK;
                let closed = self.table.lock().tick();
                publishers.retain(|queue, _| !closed.contains(queue));
            }
        }
    }

    /// Waits until `deadline` for ready queues, and adds a frame of each to `round`. Returns
    /// `false` when the sender is closed.
    fn next_round(&self, deadline: Instant, round: &mut Vec<Outgoing>) -> bool {
        let mut table = self.table.lock();
        if table.ready.is_empty() {
            if table.is_closed {
                return false;
            }
            self.became_ready.wait_until(&mut table, deadline);
        }

        let now_us = self.now_us();
        let QueueTable { queues, ready, .. } = &mut *table;
        ready.retain(|id| {
            let Some(queue) = queues.get_mut(id) else {
                return false;
            };
            round.extend(queue.next_frame(self.id, now_us).map(|frame| Outgoing {
                queue: *id,
                route: queue.route.clone(),
                frame,
            }));
            queue.is_ready()
        });
        true
    }
}

impl QueueTable {
    /// Lets a [`TICK`] pass in all queues, and closes the idle ones. Returns their ids.
    fn tick(&mut self) -> BTreeSet<u64> {
        let mut closed = BTreeSet::new();
        for (id, queue) in &mut self.queues {
            queue.tick();
            if queue.is_ready() {
                self.ready.insert(*id);
            } else if queue.is_idle() {
                self.ids.remove(&queue.route);
                closed.insert(*id);
            }
        }

        self.queues.retain(|id, _| !closed.contains(id));
        closed
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::super::send_queue::{BYTES_MAX, IDLE_TICKS_MAX};
    use super::*;
    use crate::transport::frame::Frame;

    /// A sender whose peers never answer, and the messages that it sends by the route `watched`.
    fn sender(watched: Route) -> (Sender, mpsc::Receiver<Bytes>) {
        let (sent, messages) = mpsc::channel();
        let open_route = move |route: &Route| -> SendFrame {
            if *route != watched {
                return Box::new(drop);
            }
            let key = route.key();
            let sent = sent.clone();
            Box::new(move |frame| {
                for message in Frame::unpack(&key, &frame).unwrap().messages {
                    sent.send(message).unwrap();
                }
            })
        };
        (Sender::start(None, open_route).unwrap(), messages)
    }

    #[test]
    fn full_queue_rejects_messages_while_others_send() {
        let frozen = Route::Requests(NodeId(1));
        let healthy = Route::Requests(NodeId(2));
        let (sender, messages) = sender(healthy.clone());
        let large = Bytes::from(vec![0; BYTES_MAX]);

        sender.push(&frozen, large.clone()).unwrap();
        let rejected = sender.push(&frozen, large);
        assert!(matches!(rejected, Err(MeshError::Congested { .. })));
        assert_eq!(sender.load().rejected, 1);

        sender.push(&healthy, "a".into()).unwrap();
        assert_eq!(messages.recv().unwrap(), "a");

        sender.discard(&frozen);
        assert_eq!(sender.load().bytes, 0);
    }

    #[test]
    fn idle_queue_is_closed_and_opened_again() {
        let route = Route::Leaders(NodeId(1));
        let (sender, messages) = sender(route.clone());
        for text in ["a", "b"] {
            sender.push(&route, text.into()).unwrap();
            assert_eq!(messages.recv().unwrap(), text);

            let mut table = sender.shared.table.lock();
            (0..IDLE_TICKS_MAX).for_each(|_| drop(table.tick()));
            assert!(table.ids.is_empty() && table.queues.is_empty());
        }
    }

    #[tokio::test]
    async fn close_sends_waiting_messages_and_ends_the_thread() {
        let route = Route::Requests(NodeId(1));
        let (sender, messages) = sender(route.clone());
        sender.push(&route, "a".into()).unwrap();
        sender.close().await;

        let rejected = sender.push(&route, "b".into());
        assert!(matches!(rejected, Err(MeshError::Closed)));
        assert_eq!(Vec::from_iter(messages), ["a"]);
    }
}
