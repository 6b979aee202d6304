//! A queue for each class or team that waits for a shared resource.
//!
//! [Reruns](super::rerun) and other requests take turns, so neither can starve the other. Reruns go by their
//! [rank](super::rerun_rank). A rerun also waits among the other requests, so it is never slower than they are.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{Mutex as AsyncMutex, Notify, OwnedMutexGuard};

use super::rerun::Rerun;
use super::rerun_rank::Rank;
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
    reruns: Mutex<BTreeMap<RerunKey, Arc<Waiter>>>,
    requests: AtomicU64,
    others: AsyncMutex<()>,
}

/// The rank of a rerun, and a number that separates its requests.
type RerunKey = (Rank, u64);

/// The first place of a queue. Dropping it gives it to the next request.
pub(crate) struct QueueHead {
    _head: OwnedMutexGuard<()>,
    _queue: Arc<Queue>,
}

/// A request of a rerun.
#[derive(Debug)]
struct Waiter {
    rerun: Arc<Rerun>,
    /// Its key in [`Queue::reruns`].
    key: Mutex<RerunKey>,
    moved_up: Notify,
}

/// An entry of [`Queue::reruns`].
struct WaitingRerun<'q> {
    queue: &'q Queue,
    waiter: Arc<Waiter>,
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
                requests: AtomicU64::new(0),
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
        let head = if let Some((rerun, rank)) = Rerun::ranked_for(&self.holder) {
            let rerun = WaitingRerun::new(&self, rerun, rank);
            let first_of_others = tokio::select! {
                biased;
                () = rerun.until_first() => None,
                first = self.others.lock() => Some(first),
            };
            let head = head.await;
            Rerun::pass_queue(first_of_others.is_none());
            head
        } else {
            Rerun::pass_queue(false);
            let _first = self.others.lock().await;
            head.await
        };
        QueueHead {
            _head: head,
            _queue: self,
        }
    }

    /// The request with the lowest rank. Ranks can grow during the wait: all requests of a client move to the back together.
    fn first_rerun(&self) -> Option<Arc<Waiter>> {
        let mut reruns = self.reruns.lock();
        loop {
            let first = reruns.first_entry()?;
            let (queued, number) = *first.key();
            let Some(rank) = first.get().rerun.rank().filter(|rank| *rank > queued) else {
                return Some(Arc::clone(first.get()));
            };
            let waiter = first.remove();
            *waiter.key.lock() = (rank, number);
            reruns.insert((rank, number), waiter);
        }
    }
}

impl<'q> WaitingRerun<'q> {
    fn new(queue: &'q Queue, rerun: Arc<Rerun>, rank: Rank) -> Self {
        let key = (rank, queue.requests.fetch_add(1, Ordering::Relaxed));
        let waiter = Arc::new(Waiter {
            rerun,
            key: Mutex::new(key),
            moved_up: Notify::new(),
        });
        queue.reruns.lock().insert(key, Arc::clone(&waiter));
        Self { queue, waiter }
    }

    async fn until_first(&self) {
        loop {
            match self.queue.first_rerun() {
                Some(first) if !Arc::ptr_eq(&first, &self.waiter) => first.moved_up.notify_one(),
                _ => return,
            }
            self.waiter.moved_up.notified().await;
        }
    }
}

impl Drop for WaitingRerun<'_> {
    fn drop(&mut self) {
        let mut reruns = self.queue.reruns.lock();
        reruns.remove(&*self.waiter.key.lock());
        drop(reruns);
        if let Some(next) = self.queue.first_rerun() {
            next.moved_up.notify_one();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;
    use futures::future::{BoxFuture, join_all};
    use tokio::task::yield_now;

    use super::*;
    use crate::fairness::RerunGroup;

    /// Runs `work` as a rerun with a later rank than all before.
    fn with_rank<F: Future>(holder: Shareholder, work: F) -> impl Future<Output = F::Output> {
        let group = RerunGroup::single();
        Rerun::run(holder, async {
            Rerun::join(group);
            work.await
        })
    }

    async fn enqueue(queue: &Queue) -> WaitingRerun<'_> {
        yield_now().await;
        let (rerun, rank) = Rerun::ranked_for(&queue.holder).unwrap();
        WaitingRerun::new(queue, rerun, rank)
    }

    #[tokio::test]
    async fn waiting_request_moves_to_the_back_with_its_client() {
        let holder = Shareholder::class("A");
        let queue = ShareholderQueues::default().of(&holder);
        let first = async {
            let waiting = enqueue(&queue).await;
            let later = with_rank(holder.clone(), enqueue(&queue)).await;
            assert!(later.until_first().now_or_never().is_none());
            let rank = waiting.waiter.rerun.rank();
            while waiting.waiter.rerun.rank() == rank {
                Rerun::pass_queue(true);
            }
            assert!(later.until_first().now_or_never().is_some());
        };
        with_rank(holder.clone(), first).await;
    }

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
        requests.push(with_rank(foreign, request('d')).boxed());
        let mut withdrawn = Box::pin(with_rank(own.clone(), request('0')));
        for name in "123".chars() {
            // later reruns arrive first
            requests.insert(4, with_rank(own.clone(), request(name)).boxed());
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
    async fn later_rerun_passes_among_other_requests_and_pays_nothing() {
        let holder = Shareholder::class("A");
        let queue = ShareholderQueues::default().of(&holder);
        let earlier = with_rank(holder.clone(), enqueue(&queue)).await;
        let later = async {
            let slice = Rerun::remaining();
            assert!(Arc::clone(&queue).lock().now_or_never().is_some());
            yield_now().await;
            assert_eq!(Rerun::remaining(), slice);
            drop(earlier);
            Arc::clone(&queue).lock().await;
            assert!(Rerun::remaining() < slice);
        };
        with_rank(holder, later).await;
    }
}
