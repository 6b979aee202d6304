//! The send queues of a process, and how their frames get to Zenoh.
//!
//! A *round* takes one frame from each ready queue, so a heartbeat does not wait for a backlog.
//! The message that makes a queue ready decides who sends the next round: see [`Flush`]. Calls and
//! log entries leave from the thread that made them. The sender's own thread does the rest: control
//! messages, backlogs, and what a tick or an acknowledgement has made ready.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use oprc_types::id::NodeId;
use parking_lot::{Condvar, Mutex};
use prost::Message as _;
use tokio::runtime::Handle;

use super::send_queue::{SendQueue, TICK};
use crate::error::MeshError;
use crate::peer_network::Priority;
use crate::transport::frame::Acknowledgement;
use crate::transport::key_expressions::{Route, random_id};

/// How long [`Sender::close`] waits for unsent messages.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a frame may collect the messages of tasks that are ready to run.
const COLLECT_TIME_MAX: Duration = Duration::from_micros(500);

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
pub(crate) type SendFrame = Box<dyn FnMut(Bytes) + Send>;
type OpenRoute = Box<dyn Fn(&Route) -> SendFrame + Send>;

/// When the first message of a queue leaves. It never waits on an idle thread.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Flush {
    /// When the other tasks of the caller's thread add no more messages. A frame costs system calls
    /// and wake-ups in both processes, which is more than a call does.
    AfterReadyTasks,
    /// When the caller's task pauses. A log entry is a batch already.
    AfterCaller,
    /// On the sender's thread, which no task can delay.
    OnThread,
}

impl Flush {
    fn of(route: &Route) -> Self {
        match route {
            Route::Requests(_) | Route::Replies(_) => Self::AfterReadyTasks,
            Route::Datagrams(_, Priority::Data) => Self::AfterCaller,
            Route::ThroughRouter(_, route) => Self::of(route),
            _ => Self::OnThread,
        }
    }
}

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
    /// Locked for a whole round, and before `table`, so that frames keep their order. `None` when
    /// the thread has ended.
    publishers: Mutex<Option<Publishers>>,
}

struct Publishers {
    open_route: OpenRoute,
    by_queue: BTreeMap<u64, SendFrame>,
}

#[derive(Default)]
struct QueueTable {
    ids: HashMap<Route, u64>,
    queues: BTreeMap<u64, SendQueue>,
    /// The queues that have a frame to send, and since when.
    ready: BTreeMap<u64, Instant>,
    rejected: u64,
    retransmitted: u64,
    is_closed: bool,
}

impl Sender {
    /// Starts the thread. `open_route` is called before the first frame of each queue.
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
            publishers: Mutex::new(Some(Publishers {
                open_route: Box::new(open_route),
                by_queue: BTreeMap::new(),
            })),
        });
        let sender = Self {
            node: node.unwrap_or(NodeId(0)),
            shared: shared.clone(),
        };

        std::thread::Builder::new()
            .name("mesh-send".into())
            .spawn(move || shared.run())
            .map_err(|source| MeshError::Thread { source })?;
        Ok(sender)
    }

    /// Queues a message. Never blocks.
    ///
    /// # Errors
    /// [`MeshError::Congested`] or [`MeshError::Closed`]. The message was not sent.
    pub(crate) fn push(&self, route: &Route, message: Bytes) -> Result<(), MeshError> {
        let now = Instant::now();
        let mut guard = self.shared.table.lock();
        let table = &mut *guard;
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

        if !queue.is_ready() {
            return Ok(());
        }

        let ready_since = table.ready.get(&id).copied();
        table.ready.insert(id, ready_since.unwrap_or(now));
        drop(guard);

        match ready_since {
            None => self.schedule(id, Flush::of(route), now),
            // The task that should send may wait behind a guest. Other threads must not.
            Some(since) if now > since + COLLECT_TIME_MAX => self.shared.wake_thread(),
            Some(_) => {}
        }
        Ok(())
    }

    /// Arranges a round for a queue that has become ready. If the task for it never runs, the next
    /// message or tick makes up for it.
    fn schedule(&self, queue: u64, flush: Flush, ready_since: Instant) {
        let runtime = Handle::try_current().ok();
        let Some(runtime) = runtime.filter(|_| flush != Flush::OnThread) else {
            return self.shared.wake_thread();
        };

        let shared = self.shared.clone();
        runtime.spawn(async move {
            if flush == Flush::AfterReadyTasks {
                shared.collect(queue, ready_since).await;
            }
            shared.flush(queue, ready_since);
        });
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
        if queue.is_ready() && !table.ready.contains_key(&answer.stream) {
            table.ready.insert(answer.stream, Instant::now());
            self.shared.wake_thread();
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
        self.shared.wake_thread();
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

    fn wake_thread(&self) {
        self.became_ready.notify_one();
    }

    /// Lets other tasks run for as long as they add messages to `queue`. Tokio resumes a task that
    /// yields when its thread has run out of tasks, or polls the network.
    async fn collect(&self, queue: u64, ready_since: Instant) {
        let mut known = 0;
        while ready_since.elapsed() < COLLECT_TIME_MAX {
            let waiting = self.table.lock().waiting(queue, ready_since);
            match waiting {
                Some(messages) if messages > known => known = messages,
                _ => break,
            }
            tokio::task::yield_now().await;
        }
    }

    /// Sends a round, unless another one has served `queue`. What remains is left to the thread,
    /// so that a task neither waits for another round nor works through a backlog.
    fn flush(&self, queue: u64, ready_since: Instant) {
        if self.table.lock().waiting(queue, ready_since).is_none() {
            return;
        }

        let has_more = match self.publishers.try_lock().as_deref_mut() {
            Some(Some(publishers)) => self.send_round(publishers),
            _ => true,
        };
        if has_more {
            self.wake_thread();
        }
    }

    /// The loop of the thread.
    fn run(&self) {
        let mut next_tick = Instant::now() + TICK;
        while self.wait_until_ready(next_tick)
            && let Some(publishers) = &mut *self.publishers.lock()
        {
            self.send_round(publishers);

            if Instant::now() >= next_tick {
                next_tick = Instant::now() + TICK;
                let closed = self.table.lock().tick();
                publishers
                    .by_queue
                    .retain(|queue, _| !closed.contains(queue));
            }
        }
        *self.publishers.lock() = None;
    }

    /// Waits until `deadline` for a ready queue. Returns `false` when the sender is closed.
    fn wait_until_ready(&self, deadline: Instant) -> bool {
        let mut table = self.table.lock();
        if table.ready.is_empty() {
            if table.is_closed {
                return false;
            }
            self.became_ready.wait_until(&mut table, deadline);
        }
        true
    }

    /// Sends a frame of each ready queue. Returns whether one of them had further frames.
    fn send_round(&self, publishers: &mut Publishers) -> bool {
        let mut table = self.table.lock();
        let round = table.next_round(self.id, self.now_us());
        let has_more = !table.ready.is_empty();
        drop(table); // Zenoh may run a subscriber of this process

        for outgoing in round {
            let send = publishers
                .by_queue
                .entry(outgoing.queue)
                .or_insert_with(|| (publishers.open_route)(&outgoing.route));
            send(outgoing.frame);
        }
        has_more
    }
}

impl QueueTable {
    /// The number of messages in `queue`; `None` unless it has been ready since that time.
    fn waiting(&self, queue: u64, ready_since: Instant) -> Option<usize> {
        let messages = self.queues.get(&queue)?.messages();
        (self.ready.get(&queue) == Some(&ready_since)).then_some(messages)
    }

    /// Takes a frame from each ready queue: see [`SendQueue::next_frame`].
    fn next_round(&mut self, reply_to: u64, now_us: u64) -> Vec<Outgoing> {
        let mut round = Vec::new();
        self.ready.retain(|id, _| {
            let Some(queue) = self.queues.get_mut(id) else {
                return false;
            };
            round.extend(queue.next_frame(reply_to, now_us).map(|frame| Outgoing {
                queue: *id,
                route: queue.route.clone(),
                frame,
            }));
            queue.is_ready()
        });
        round
    }

    /// Lets a [`TICK`] pass in all queues, and closes the idle ones. Returns their ids.
    fn tick(&mut self) -> BTreeSet<u64> {
        let mut closed = BTreeSet::new();
        for (id, queue) in &mut self.queues {
            queue.tick();
            if queue.is_ready() {
                self.ready.entry(*id).or_insert_with(Instant::now);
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

    /// The test blocks the only thread of its runtime.
    #[tokio::test]
    async fn message_leaves_although_its_task_cannot_run() {
        let route = Route::Requests(NodeId(1));
        let (sender, messages) = sender(route.clone());
        sender.push(&route, "a".into()).unwrap();
        assert_eq!(messages.recv().unwrap(), "a");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn messages_keep_their_order_when_tasks_and_the_thread_send() {
        let route = Route::Datagrams(NodeId(1), Priority::Data);
        let (sender, messages) = sender(route.clone());
        let pushed: Vec<_> = (0..2_000).map(|n| Bytes::from(n.to_string())).collect();
        for message in &pushed {
            sender.push(&route, message.clone()).unwrap();
            sender.shared.wake_thread();
        }

        sender.close().await;
        assert_eq!(Vec::from_iter(messages), pushed);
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
