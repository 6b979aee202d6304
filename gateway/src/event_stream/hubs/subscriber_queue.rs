//! The queue of one subscriber, and the response body that is read from it.

use std::any::Any;
use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, Waker, ready};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio_util::task::TaskTracker;

use super::pacer::{BATCH_COST_BYTES, PacedStream, Pacer, WRITE_COST_BYTES};
use super::queue_memory::{CallerAccount, Demand, MemoryCharge, PagePermit, QueueMemory};
use super::replay_pacer::ReplayPacer;
use super::shared_text::{BlockList, Chunk, Selection, SharedText};
use super::sse::StreamEnd;

/// Maximum size of a queue in bytes. A single page may be larger. If the queue exceeds it, the subscriber is
/// disconnected.
pub(crate) const QUEUE_BYTES_MAX: usize = 4 * 1024 * 1024;
/// A queue with this many chunks accepts no further page.
pub(crate) const QUEUE_CHUNKS_MAX: usize = 1_024;

/// The queue between a hub and one client.
pub(crate) struct SubscriberQueue {
    inner: Mutex<Inner>,
    account: Arc<CallerAccount>,
    /// Notified when the client has read all of [`Inner::ready`].
    drained: Notify,
}

struct Inner {
    /// Chunks that the client can read.
    ready: VecDeque<Chunk>,
    /// Live chunks that wait for the end of the replay; `None` without a replay.
    live: Option<VecDeque<Chunk>>,
    /// The size of the blocks in all chunks, except for the prepended ones.
    bytes: usize,
    /// The size of the unread blocks from [`EventBody::prepend`].
    prepended_bytes: usize,
    /// No chunks follow after those in `ready`.
    ended: bool,
    waker: Option<Waker>,
    /// Dropped when the stream ends. It marks the connection as active.
    guard: Option<Box<dyn Any + Send>>,
    /// `None` if the client can read each chunk at once.
    pacing: Option<Pacing>,
}

/// The state of a queue at the pacer of its caller.
struct Pacing {
    pacer: Arc<Pacer>,
    tasks: TaskTracker,
    queue: Weak<SubscriberQueue>,
    /// The pacer will release the queue.
    is_waiting: bool,
    /// The client can read this many of the chunks that are ready.
    released_chunks: usize,
}

impl SubscriberQueue {
    /// An empty queue, whose memory counts for `caller`. With `replaying`, live chunks wait until
    /// [`Self::go_live`].
    pub(super) fn new(memory: &Arc<QueueMemory>, caller: &str, replaying: bool) -> Arc<Self> {
        let live = replaying.then(VecDeque::new);
        let inner = Inner {
            ready: VecDeque::new(),
            live,
            bytes: 0,
            prepended_bytes: 0,
            ended: false,
            waker: None,
            guard: None,
            pacing: None,
        };
        Arc::new(Self {
            inner: Mutex::new(inner),
            account: memory.account(caller),
            drained: Notify::new(),
        })
    }

    /// From now on, the client reads only chunks that the pacer of its caller has released. The pacer runs in
    /// `tasks`.
    pub(super) fn pace(self: &Arc<Self>, tasks: &TaskTracker) {
        self.inner.lock().pacing = Some(Pacing {
            pacer: self.pacer(),
            tasks: tasks.clone(),
            queue: Arc::downgrade(self),
            is_waiting: false,
            released_chunks: 0,
        });
    }

    /// The pacer of the queue's caller.
    pub(super) fn pacer(&self) -> Arc<Pacer> {
        self.account.pacer.clone()
    }

    /// The pacer for the replays of the queue's caller.
    pub(crate) fn replay_pacer(&self) -> &ReplayPacer {
        &self.account.replay_pacer
    }

    /// Queues live blocks. Ends the stream instead if the queue exceeds its limits, or the caller its share.
    pub(super) fn push(&self, text: &mut SharedText, selection: &Selection) {
        let mut inner = self.inner.lock();
        if inner.ended {
            return;
        }
        let count = inner.ready.len() + inner.live.as_ref().map_or(0, VecDeque::len);
        inner.bytes += selection.bytes;
        if count >= QUEUE_CHUNKS_MAX || (count > 0 && inner.bytes > QUEUE_BYTES_MAX) {
            return drop(self.end_slow(inner));
        }
        let Inner { ready, live, .. } = &mut *inner;
        live.as_mut()
            .unwrap_or(ready)
            .extend(text.chunks(selection, &self.account));
        if !self.account.is_within_share(if count > 0 {
            Demand::Backlog
        } else {
            Demand::Current
        }) {
            return drop(self.end_slow(inner));
        }
        if inner.live.is_none() {
            inner.wake();
        }
    }

    /// Queues a heartbeat, unless the queue contains other data.
    pub(super) fn push_heartbeat(&self, text: &mut SharedText, selection: &Selection) {
        let mut inner = self.inner.lock();
        if !inner.ended && inner.ready.is_empty() && inner.live.is_none() {
            inner.append(text, selection, &self.account);
        }
    }

    /// Queues a short text without events, such as the first block, before live chunks and without a limit.
    pub(crate) fn push_notice(&self, text: Vec<u8>) {
        self.push_ready(&mut self.inner.lock(), BlockList::of(text));
    }

    /// Waits until the caller may read a page for [`Self::push_page`]. Returns `None` if the caller has no
    /// memory for `patience`.
    pub(crate) async fn page_permit(&self, patience: Duration) -> Option<PagePermit<'_>> {
        self.account.page_permit(patience).await
    }

    /// Queues a page before live chunks. Returns false instead if the caller has no memory for it at the moment.
    #[must_use]
    pub(crate) fn push_page(&self, page: BlockList) -> bool {
        let has_room = self.account.is_within_share(Demand::Page);
        if has_room {
            self.push_ready(&mut self.inner.lock(), page);
        }
        has_room
    }

    /// Waits until the caller has memory for a page, and then queues the page that `encode` returns.
    pub(crate) async fn push_page_when_room(&self, encode: impl FnOnce() -> BlockList) {
        self.account.room_for_page().await;
        let page = encode();
        self.push_ready(&mut self.inner.lock(), page);
    }

    /// Queues blocks that no other queue shares, unless the stream has ended.
    fn push_ready(&self, inner: &mut Inner, blocks: BlockList) {
        if !inner.ended {
            let mut text = SharedText::new(blocks, self.account.memory());
            let all = text.select(|_| true);
            inner.append(&mut text, &all, &self.account);
        }
    }

    /// Waits until the client has read all chunks that are ready.
    pub(crate) async fn drained(&self) {
        loop {
            let drained = self.drained.notified();
            if self.inner.lock().ready.is_empty() {
                return;
            }
            drained.await;
        }
    }

    /// Ends the replay: the live chunks follow.
    pub(crate) fn go_live(&self) {
        let mut inner = self.inner.lock();
        let live = inner.live.take().unwrap_or_default();
        inner.ready.extend(live);
        inner.wake();
    }

    /// Ends the stream after the chunks that are ready. The last block contains the reason.
    pub(crate) fn end(&self, reason: StreamEnd) {
        let mut inner = self.inner.lock();
        inner.live = None;
        self.push_ready(&mut inner, BlockList::of(reason.block()));
        inner.ended = true;
    }

    /// Ends the stream of a client that reads too slowly, and drops its queue. The client can resume after
    /// the last event that it received. From now on its connection counts as idle.
    pub(crate) fn abort(&self) {
        let inner = self.inner.lock();
        if !inner.ended {
            drop(self.end_slow(inner));
        }
    }

    /// Ends the stream, and returns the dropped chunks and the guard so that the caller drops them without
    /// the lock.
    fn end_slow(&self, mut inner: parking_lot::MutexGuard<'_, Inner>) -> impl Sized + use<> {
        let dropped = (
            std::mem::take(&mut inner.ready),
            inner.live.take(),
            inner.guard.take(),
        );
        inner.bytes = 0;
        inner.prepended_bytes = 0;
        self.push_ready(&mut inner, BlockList::of(StreamEnd::Slow.block()));
        inner.ended = true;
        dropped
    }

    fn poll_chunk(&self, cx: &Context<'_>) -> Poll<Option<Bytes>> {
        let mut inner = self.inner.lock();
        if !inner.wait_for_pacer()
            && let Some(chunk) = inner.ready.front_mut()
        {
            let run = chunk.take_run();
            if chunk.is_empty() {
                inner.ready.pop_front();
                if let Some(pacing) = &mut inner.pacing {
                    pacing.released_chunks -= 1;
                }
            }
            let prepended_bytes = run.len().min(inner.prepended_bytes);
            inner.prepended_bytes -= prepended_bytes;
            inner.bytes -= run.len() - prepended_bytes;
            let is_drained = inner.ready.is_empty();
            drop(inner);
            if is_drained {
                self.drained.notify_waiters();
            }
            return Poll::Ready(Some(run));
        }
        if inner.ended && inner.ready.is_empty() {
            return Poll::Ready(None);
        }
        match &mut inner.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            None => inner.waker = Some(cx.waker().clone()),
        }
        Poll::Pending
    }
}

impl PacedStream for SubscriberQueue {
    fn release(&self) -> usize {
        let inner = &mut *self.inner.lock();
        let Some(pacing) = &mut inner.pacing else {
            return 0;
        };
        pacing.is_waiting = false;
        let mut cost_bytes = 0;
        for chunk in &inner.ready {
            if cost_bytes >= BATCH_COST_BYTES {
                break;
            }
            let costs = chunk.run_sizes().map(|bytes| bytes + WRITE_COST_BYTES);
            cost_bytes += costs.sum::<usize>();
            pacing.released_chunks += 1;
        }
        inner.wake();
        cost_bytes
    }
}

impl Inner {
    /// Adds blocks that the client can read.
    fn append(
        &mut self,
        text: &mut SharedText,
        selection: &Selection,
        account: &Arc<CallerAccount>,
    ) {
        self.bytes += selection.bytes;
        self.ready.extend(text.chunks(selection, account));
        self.wake();
    }

    /// Wakes a client that waits for data, or lets the pacer do so.
    fn wake(&mut self) {
        if self.waker.is_some()
            && !self.wait_for_pacer()
            && let Some(waker) = self.waker.take()
        {
            waker.wake();
        }
    }

    /// Returns whether the pacer still has to release the next chunk. If so, the queue now waits at the pacer.
    fn wait_for_pacer(&mut self) -> bool {
        let Some(pacing) = &mut self.pacing else {
            return false;
        };
        if pacing.released_chunks > 0 || self.ready.is_empty() {
            return false;
        }
        if !std::mem::replace(&mut pacing.is_waiting, true) {
            let queue = Weak::<SubscriberQueue>::clone(&pacing.queue);
            pacing.pacer.enqueue(queue, &pacing.tasks);
        }
        true
    }
}

/// The body of a streaming response. Dropping it stops the tasks that fill the queue.
pub(crate) struct EventBody {
    queue: Arc<SubscriberQueue>,
    rewrite: Option<Mutex<Rewrite>>,
    /// Dropped with the body.
    guard: Box<dyn Any + Send>,
}

/// Replaces a chunk before the client reads it. It can also end the stream.
pub(crate) type Rewrite = Box<dyn FnMut(&Bytes, &SubscriberQueue) -> Bytes + Send>;

impl EventBody {
    /// A body that reads from `queue`. `guard` is dropped with the body.
    pub(crate) fn new(queue: Arc<SubscriberQueue>, guard: impl Any + Send) -> Self {
        Self {
            queue,
            rewrite: None,
            guard: Box::new(guard),
        }
    }

    /// Passes each chunk through `rewrite`. Empty results are skipped. `guard` is dropped with the body.
    pub(crate) fn rewritten(self, rewrite: Rewrite, guard: impl Any + Send) -> Self {
        let Self {
            queue,
            guard: inner,
            ..
        } = self;
        Self {
            queue,
            rewrite: Some(Mutex::new(rewrite)),
            guard: Box::new((inner, guard)),
        }
    }

    /// An empty charge for the stream's caller.
    pub(crate) fn memory_charge(&self) -> MemoryCharge {
        MemoryCharge::new(self.queue.account.clone())
    }

    /// Queues `blocks` before all others. The client must not have begun to read. The blocks count for the caller, but
    /// not for [`QUEUE_BYTES_MAX`]: they do not show that the client is slow.
    pub(crate) fn prepend(&self, blocks: BlockList) {
        let account = &self.queue.account;
        let mut text = SharedText::new(blocks, account.memory());
        let all = text.select(|_| true);
        let mut chunks: VecDeque<Chunk> = text.chunks(&all, account).collect();
        let mut inner = self.queue.inner.lock();
        chunks.append(&mut inner.ready);
        inner.ready = chunks;
        inner.prepended_bytes += all.bytes;
    }

    /// Keeps `guard` until the stream ends.
    pub(crate) fn keep(&self, guard: impl Any + Send) {
        let mut inner = self.queue.inner.lock();
        if !inner.ended {
            inner.guard = Some(Box::new(guard));
        }
    }

    /// The next chunk; `None` at the end of the stream.
    pub(crate) fn poll_next(&self, cx: &Context<'_>) -> Poll<Option<Bytes>> {
        loop {
            let chunk = ready!(self.queue.poll_chunk(cx));
            let Some(rewrite) = &self.rewrite else {
                return Poll::Ready(chunk);
            };
            let Some(original) = chunk else {
                return Poll::Ready(None);
            };
            let rewritten = (*rewrite.lock())(&original, &self.queue);
            if !rewritten.is_empty() {
                return Poll::Ready(Some(rewritten));
            }
        }
    }
}
