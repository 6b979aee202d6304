//! Queues of messages that wait to be sent: one queue with a thread for each route.
//!
//! All messages that wait for a route are sent in one frame, so the cost of a message falls as load
//! increases. No message waits for others to arrive. Zenoh blocks the thread while a link is
//! congested; this delays neither callers nor other routes. A full queue rejects messages at once.
//! A thread ends when its queue was empty for a while.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};

use crate::error::MeshError;
use crate::transport::frame;
use crate::transport::frame::{FRAME_BYTES_MAX, FrameSender};
use crate::transport::key_expressions::Route;
use oprc_types::id::NodeId;

/// How long an empty queue stays open.
const IDLE_TIMEOUT: Duration = Duration::from_mins(1);
/// How long [`SendQueues::close`] waits for unsent messages.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// Limits of the send queues.
#[derive(Debug, Clone, Copy)]
pub(crate) struct QueueLimits {
    /// Messages in one queue.
    pub(crate) messages: usize,
    /// Size of these messages. A single message may be larger.
    pub(crate) bytes: usize,
    /// Only `messages` limits messages of up to this size. So an error can replace a reply that
    /// does not fit.
    pub(crate) small_bytes: usize,
    /// Open queues. Beyond it, empty ones are closed early.
    pub(crate) queues: usize,
}

pub(crate) const QUEUE_LIMITS: QueueLimits = QueueLimits {
    messages: 16_384,
    bytes: 64 * FRAME_BYTES_MAX,
    small_bytes: 256,
    queues: 1_024,
};

/// What waits in the send queues.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct QueueLoad {
    pub(crate) messages: usize,
    /// Size of these messages.
    pub(crate) bytes: usize,
    /// Messages that were rejected since the start because a queue was full.
    pub(crate) rejected: u64,
}

/// Sends a frame; may block.
pub(crate) type SendFrame = Box<dyn FnMut(Vec<u8>) + Send>;
/// Creates the [`SendFrame`] of a route. The thread of the route calls it.
pub(crate) type OpenRoute = dyn Fn(&Route) -> SendFrame + Send + Sync;

/// The send queues of a process.
pub(crate) struct SendQueues {
    node: NodeId,
    open_route: Arc<OpenRoute>,
    limits: QueueLimits,
    queues: Mutex<QueueTable>,
    /// Messages that were rejected because a queue was full.
    rejected: AtomicU64,
}

#[derive(Default)]
struct QueueTable {
    closed: bool,
    open: HashMap<Route, Arc<SendQueue>>,
    threads: Vec<JoinHandle<()>>,
}

#[derive(Default)]
struct SendQueue {
    state: Mutex<QueueState>,
    filled: Condvar,
}

#[derive(Default)]
struct QueueState {
    /// Oldest first.
    messages: VecDeque<Bytes>,
    /// Size of these messages.
    bytes: usize,
    /// The thread is sending a frame.
    sending: bool,
    /// The queue accepts no more messages; the thread still sends those in it.
    closed: bool,
}

impl QueueState {
    fn len(&self) -> usize {
        self.messages.len()
    }

    /// Adds a message. Returns `false` if the queue is at its limits.
    fn add(&mut self, message: Bytes, limits: QueueLimits) -> bool {
        let bytes = self.bytes + message.len();
        let is_too_large =
            message.len() > limits.small_bytes && self.bytes > 0 && bytes > limits.bytes;
        if is_too_large || self.messages.len() >= limits.messages {
            return false;
        }
        self.bytes = bytes;
        self.messages.push_back(message);
        true
    }

    /// Removes the messages of the next frame. A message that is larger than a frame is sent alone.
    fn take_frame(&mut self) -> Vec<Bytes> {
        let mut frame = Vec::new();
        let mut bytes = 0;
        while let Some(next) = self.messages.front() {
            bytes += next.len();
            if bytes > FRAME_BYTES_MAX && !frame.is_empty() {
                return frame;
            }
            self.bytes -= next.len();
            frame.extend(self.messages.pop_front());
        }
        frame
    }
}

impl SendQueues {
    /// `node` is the host in this process, if there is one.
    pub(crate) fn new(
        node: Option<NodeId>,
        limits: QueueLimits,
        open_route: Arc<OpenRoute>,
    ) -> Self {
        Self {
            node: node.unwrap_or(NodeId(0)),
            open_route,
            limits,
            queues: Mutex::default(),
            rejected: AtomicU64::new(0),
        }
    }

    /// Queues a message. Never blocks.
    ///
    /// # Errors
    /// [`MeshError::Congested`], [`MeshError::Thread`] or [`MeshError::Closed`]. The message was
    /// not sent.
    pub(crate) fn push(&self, route: &Route, message: Bytes) -> Result<(), MeshError> {
        let queue = self.queue(route)?;
        let mut state = queue.state.lock();
        if state.closed {
            drop(state); // it was closed just now, with nothing left to send: open another one
            return self.push(route, message);
        }
        if !state.add(message, self.limits) {
            return Err(self.congested(route));
        }
        if state.len() == 1 {
            queue.filled.notify_one();
        }
        Ok(())
    }

    fn congested(&self, route: &Route) -> MeshError {
        self.rejected.fetch_add(1, Ordering::Relaxed);
        MeshError::Congested { peer: route.key() }
    }

    pub(crate) fn load(&self) -> QueueLoad {
        let queues: Vec<Arc<SendQueue>> = self.queues.lock().open.values().cloned().collect();
        let mut load = QueueLoad {
            rejected: self.rejected.load(Ordering::Relaxed),
            ..QueueLoad::default()
        };
        for queue in queues {
            let state = queue.state.lock();
            load.messages += state.len();
            load.bytes += state.bytes;
        }
        load
    }

    /// The open queue of a route, or a new one.
    fn queue(&self, route: &Route) -> Result<Arc<SendQueue>, MeshError> {
        let mut queues = self.queues.lock();
        if queues.closed {
            return Err(MeshError::Closed);
        }
        if let Some(queue) = queues.open.get(route)
            && !queue.state.lock().closed
        {
            return Ok(queue.clone());
        }
        if queues.open.len() >= self.limits.queues {
            queues.open.retain(|_, queue| !queue.close_if_idle());
        }
        if queues.open.len() >= self.limits.queues {
            return Err(self.congested(route));
        }
        let queue = Arc::<SendQueue>::default();
        let thread = self.spawn_thread(queue.clone(), route.clone())?;
        queues.threads.retain(|thread| !thread.is_finished());
        queues.threads.push(thread);
        queues.open.insert(route.clone(), queue.clone());
        Ok(queue)
    }

    fn spawn_thread(
        &self,
        queue: Arc<SendQueue>,
        route: Route,
    ) -> Result<JoinHandle<()>, MeshError> {
        let node = self.node;
        let open_route = self.open_route.clone();
        let send_all = move || {
            let (sender, key) = sender_and_key(node, &route);
            queue.send_all(sender, &key, open_route(&route));
        };
        let thread = std::thread::Builder::new()
            .name("mesh-send".into())
            .spawn(send_all);
        thread.map_err(|source| MeshError::Thread { source })
    }

    /// Closes all queues, and waits until their messages are sent or the timeout passes.
    pub(crate) async fn close(&self) {
        {
            let mut queues = self.queues.lock();
            queues.closed = true;
            queues.open.drain().for_each(|(_, queue)| queue.close());
        }
        let deadline = Instant::now() + CLOSE_TIMEOUT;
        while self
            .queues
            .lock()
            .threads
            .iter()
            .any(|thread| !thread.is_finished())
            && Instant::now() < deadline
        {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    }
}

/// The sender in the frames of a route, and the key that the receiver sees.
fn sender_and_key(own_node: NodeId, route: &Route) -> (FrameSender, String) {
    match route {
        Route::Forwarded(forwarded) => {
            let sender = FrameSender {
                node: forwarded.sender,
                router: Some(forwarded.router),
            };
            (sender, forwarded.destination.key())
        }
        _ => (
            FrameSender {
                node: own_node,
                router: None,
            },
            route.key(),
        ),
    }
}

impl SendQueue {
    /// The thread's loop. Ends when the queue is closed and empty.
    fn send_all(&self, sender: FrameSender, key: &str, mut send: SendFrame) {
        while let Some(messages) = self.next_frame() {
            send(frame::pack(sender, key, messages));
        }
    }

    /// Waits for messages, and returns as many as fit into one frame. Returns `None` when the queue
    /// is closed, also by the idle timeout.
    fn next_frame(&self) -> Option<Vec<Bytes>> {
        let mut state = self.state.lock();
        state.sending = false;
        loop {
            let frame = state.take_frame();
            if !frame.is_empty() {
                state.sending = true;
                return Some(frame);
            }
            if state.closed {
                return None;
            }
            if self.filled.wait_for(&mut state, IDLE_TIMEOUT).timed_out() && state.len() == 0 {
                state.closed = true;
            }
        }
    }

    fn close(&self) {
        self.state.lock().closed = true;
        self.filled.notify_one();
    }

    /// Closes the queue if it has nothing to send. The messages of a later queue for this route can
    /// therefore not overtake others.
    fn close_if_idle(&self) -> bool {
        let mut state = self.state.lock();
        let is_idle = state.len() == 0 && !state.sending;
        state.closed |= is_idle;
        drop(state);
        if is_idle {
            self.filled.notify_one();
        }
        is_idle
    }
}

#[cfg(test)]
#[path = "send_queue_tests.rs"]
mod tests;
