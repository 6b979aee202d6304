//! A queue for each class or team that waits for a shared resource.
//!
//! [Reruns](super::rerun) and other requests take turns, so neither can starve the other. The earliest rerun goes first. In the order
//! of arrival, many reruns would all be slow, and none would finish in its time. A rerun also waits among the other requests, so it gets
//! some permits beside earlier reruns. These can be too few for it to finish.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify, OwnedMutexGuard};
use tokio::time::Instant;

use super::rerun::Rerun;
use super::shareholder::Shareholder;

/// Only the first request of each queue competes with other shareholders. So a shareholder gains nothing by many requests.
#[derive(Debug, Default)]
pub(crate) struct ShareholderQueues(Mutex<HashMap<Shareholder, Arc<Queue>>>);

/// The waiting requests of one shareholder.
#[derive(Debug)]
pub(crate) struct Queue {
    holder: Shareholder,
    /// The first of `reruns` and the owner of `others` wait for it.
    head: Arc<AsyncMutex<()>>,
    reruns: Mutex<BTreeMap<RerunKey, Arc<Notify>>>,
    others: AsyncMutex<()>,
}

/// The rank of a rerun, and an address that separates its requests.
type RerunKey = (Instant, usize);

/// The first place of a queue. Dropping it gives it to the next request.
pub(crate) struct QueueHead {
    _head: OwnedMutexGuard<()>,
    _queue: Arc<Queue>,
}

/// An entry of [`Queue::reruns`].
struct WaitingRerun<'q> {
    queue: &'q Queue,
    key: RerunKey,
    moved_up: Arc<Notify>,
}

impl ShareholderQueues {
    /// Returns the queue of a shareholder.
    pub(crate) fn of(&self, holder: &Shareholder) -> Arc<Queue> {
        let mut queues = self.0.lock();
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        let queue = queues.entry(holder.clone()).or_insert_with(|| {
            Arc::new(Queue {
                holder: holder.clone(),
                head: Arc::default(),
                reruns: Mutex::default(),
                others: AsyncMutex::default(),
            })
        });
        Arc::clone(queue)
    }

    #[cfg(test)]
    pub(super) fn count(&self) -> usize {
        self.0.lock().len()
    }
}

impl Queue {
    /// Waits for the first place. Requests outside reruns get it in the order of their arrival.
    pub(crate) async fn lock(self: Arc<Self>) -> QueueHead {
        let head = Arc::clone(&self.head).lock_owned();
        let head = if let Some(rank) = Rerun::rank_for(&self.holder) {
            let rerun = WaitingRerun::new(&self, rank);
            let _first = tokio::select! {
                biased;
                () = rerun.until_first() => None,
                first = self.others.lock() => Some(first),
            };
            head.await
        } else {
            let _first = self.others.lock().await;
            head.await
        };
        QueueHead {
            _head: head,
            _queue: self,
        }
    }
}

impl<'q> WaitingRerun<'q> {
    fn new(queue: &'q Queue, rank: Instant) -> Self {
        let moved_up = Arc::new(Notify::new());
        let key = (rank, Arc::as_ptr(&moved_up).addr());
        queue.reruns.lock().insert(key, Arc::clone(&moved_up));
        Self {
            queue,
            key,
            moved_up,
        }
    }

    fn is_first(&self) -> bool {
        self.queue.reruns.lock().keys().next() == Some(&self.key)
    }

    async fn until_first(&self) {
        while !self.is_first() {
            self.moved_up.notified().await;
        }
    }
}

impl Drop for WaitingRerun<'_> {
    fn drop(&mut self) {
        let mut reruns = self.queue.reruns.lock();
        reruns.remove(&self.key);
        if let Some(next) = reruns.values().next() {
            next.notify_one();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use futures::FutureExt as _;
    use futures::future::{BoxFuture, join_all};
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn earliest_reruns_take_turns_with_other_requests() {
        let [own, foreign] = ["A", "B"].map(Shareholder::class);
        let queue = ShareholderQueues::default().of(&own);
        let order = Mutex::new(String::new());
        let request = |name: char| {
            let (queue, order) = (Arc::clone(&queue), &order);
            async move {
                let _head = queue.lock().await;
                order.lock().push(name);
                yield_now().await;
            }
        };
        let mut requests: Vec<BoxFuture<'_, ()>> =
            "abc".chars().map(|name| request(name).boxed()).collect();
        requests.push(Rerun::run(foreign, request('d')).boxed());
        let mut withdrawn = Box::pin(Rerun::run(own.clone(), request('0')));
        for name in "123".chars() {
            std::thread::sleep(Duration::from_millis(1));
            // later reruns arrive first
            requests.insert(4, Rerun::run(own.clone(), request(name)).boxed());
        }

        let head = Arc::clone(&queue).lock().await;
        assert!(withdrawn.as_mut().now_or_never().is_none());
        let mut all = Box::pin(join_all(requests));
        assert!(all.as_mut().now_or_never().is_none());
        drop((withdrawn, head));
        all.await;
        assert_eq!(*order.lock(), "ab1c2d3");
    }

    #[tokio::test]
    async fn earlier_rerun_does_not_starve_a_later_one() {
        let holder = Shareholder::class("A");
        let queue = ShareholderQueues::default().of(&holder);
        let _always_waiting = WaitingRerun::new(&queue, Instant::now());
        std::thread::sleep(Duration::from_millis(1));
        let later = Rerun::run(holder, Arc::clone(&queue).lock());
        assert!(later.now_or_never().is_some());
    }
}
