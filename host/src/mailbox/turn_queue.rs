//! The calls that wait for their turn on one object.
//!
//! A call from outside queues up at the end. One that belongs to an older turn goes ahead of calls
//! that began later: the turn may keep other objects busy, or has waited before.

use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;

use oprc_types::wire::TurnAge;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

/// Where a call queues up.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum QueuePosition {
    /// Behind all others, because it has just arrived.
    #[default]
    Last,
    /// The same, for a call for which certainly no guest waits.
    Outermost,
    /// Ahead of younger ones.
    ByAge,
}

/// The queue of one object.
#[derive(Default)]
pub(super) struct TurnQueue {
    inner: Mutex<Inner>,
    /// Notified when a call has queued up.
    arrived: Notify,
}

#[derive(Default)]
struct Inner {
    /// A turn runs, or is about to begin.
    is_taken: bool,
    waiting: VecDeque<WaitingCall>,
    next_number: u64,
}

struct WaitingCall {
    number: u64,
    age: TurnAge,
    position: QueuePosition,
    granted: oneshot::Sender<TurnPermit>,
}

/// The right to run a turn. Dropping it lets the next call begin.
pub(super) struct TurnPermit(Option<Arc<TurnQueue>>);

/// Takes a call out of the queue if it is cancelled while it waits.
struct WaitGuard<'q> {
    queue: &'q TurnQueue,
    number: u64,
    is_granted: bool,
}

impl TurnQueue {
    /// Waits for the turn of a call. `None` never happens: a waiting call is only dropped by its
    /// own guard.
    pub(super) async fn acquire(
        self: Arc<Self>,
        age: TurnAge,
        position: QueuePosition,
    ) -> Option<TurnPermit> {
        let queued = self.inner.lock().add(age, position);
        let Some((number, permit)) = queued else {
            return Some(TurnPermit(Some(self)));
        };

        self.arrived.notify_waiters();
        let mut guard = WaitGuard {
            queue: &self,
            number,
            is_granted: false,
        };
        let permit = permit.await.ok();
        guard.is_granted = true;
        permit
    }

    /// Waits until a call waits that is at least as old as `age`.
    pub(super) async fn older_call(&self, age: TurnAge) {
        self.call_with(|call| call.age <= age).await;
    }

    /// Waits until a call waits for which a guest may be waiting.
    pub(super) async fn call_of_guest(&self) {
        self.call_with(|call| call.position != QueuePosition::Outermost)
            .await;
    }

    async fn call_with(&self, is_wanted: impl Fn(&WaitingCall) -> bool) {
        loop {
            let mut arrived = pin!(self.arrived.notified());
            arrived.as_mut().enable(); // before the look, so that no call after it is missed
            if self.inner.lock().waiting.iter().any(&is_wanted) {
                return;
            }
            arrived.await;
        }
    }

    /// Whether a call waits that is older than `age`.
    pub(super) fn has_older(&self, age: TurnAge) -> bool {
        self.inner.lock().waiting.iter().any(|call| call.age < age)
    }

    fn pass_on(self: &Arc<Self>) {
        loop {
            let next = {
                let mut inner = self.inner.lock();
                debug_assert!(inner.is_taken, "two calls had the turn of one object");
                let next = inner.waiting.pop_front();
                inner.is_taken = next.is_some();
                next
            };
            let Some(next) = next else { return };
            match next.granted.send(TurnPermit(Some(self.clone()))) {
                Ok(()) => return,
                Err(mut unused) => unused.0 = None, // the call was cancelled just now: the next one follows
            }
        }
    }
}

impl Inner {
    /// Queues up a call. Returns its number and the receiver of its turn, or `None` if it has the
    /// turn at once.
    fn add(
        &mut self,
        age: TurnAge,
        position: QueuePosition,
    ) -> Option<(u64, oneshot::Receiver<TurnPermit>)> {
        if !std::mem::replace(&mut self.is_taken, true) {
            return None;
        }

        let number = self.next_number;
        self.next_number += 1;
        let ahead = match position {
            QueuePosition::Last | QueuePosition::Outermost => self.waiting.len(),
            QueuePosition::ByAge => {
                let older = self.waiting.iter().rposition(|call| call.age <= age);
                older.map_or(0, |index| index + 1)
            }
        };

        let (granted, permit) = oneshot::channel();
        self.waiting.insert(
            ahead,
            WaitingCall {
                number,
                age,
                position,
                granted,
            },
        );
        Some((number, permit))
    }
}

impl Drop for TurnPermit {
    fn drop(&mut self) {
        if let Some(queue) = self.0.take() {
            queue.pass_on();
        }
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if !self.is_granted {
            let mut inner = self.queue.inner.lock();
            inner.waiting.retain(|call| call.number != self.number);
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn age(begun_ms: u64) -> TurnAge {
        TurnAge {
            begun_ms,
            number: 0,
        }
    }

    /// Queues up a call, and returns the future that gets its turn.
    fn waiting(
        queue: &Arc<TurnQueue>,
        begun_ms: u64,
        position: QueuePosition,
    ) -> impl Future<Output = Option<TurnPermit>> + Unpin {
        let mut call = Box::pin(queue.clone().acquire(age(begun_ms), position));
        assert!((&mut call).now_or_never().is_none());
        call
    }

    #[tokio::test]
    async fn older_turn_goes_ahead_of_younger_calls_but_not_of_older_ones() {
        let queue = Arc::<TurnQueue>::default();
        let running = queue.clone().acquire(age(1), QueuePosition::Last).await;
        let [first, second, third] =
            [10, 20, 30].map(|begun_ms| waiting(&queue, begun_ms, QueuePosition::Last));
        let nested = waiting(&queue, 15, QueuePosition::ByAge);
        let outside = waiting(&queue, 5, QueuePosition::Last); // the clock was set back
        drop(running);
        let mut order = VecDeque::from([first, nested, second, third, outside]);
        while let Some(next) = order.pop_front() {
            let permit = next.now_or_never().unwrap();
            assert!(order.iter_mut().all(|later| later.now_or_never().is_none()));
            drop(permit);
        }
        assert!(!queue.inner.lock().is_taken);
    }

    #[tokio::test]
    async fn cancelled_call_leaves_the_queue_and_its_turn_passes_on() {
        let queue = Arc::<TurnQueue>::default();
        let running = queue.clone().acquire(age(1), QueuePosition::Last).await;
        let first = waiting(&queue, 1, QueuePosition::Last);
        let second = waiting(&queue, 2, QueuePosition::Last);
        let third = waiting(&queue, 3, QueuePosition::Last);
        drop(first);
        assert_eq!(queue.inner.lock().waiting.len(), 2);
        drop(running);
        drop(second); // it had the turn, and has not begun
        let third = third.now_or_never().unwrap();
        drop(third);
        assert!(!queue.inner.lock().is_taken && queue.inner.lock().waiting.is_empty());
    }

    #[tokio::test]
    async fn call_is_announced_to_younger_turns_only() {
        let queue = Arc::<TurnQueue>::default();
        let _running = queue.clone().acquire(age(1), QueuePosition::Last).await;
        let mut announced = Box::pin(queue.older_call(age(5)));
        assert!((&mut announced).now_or_never().is_none());
        let _younger = waiting(&queue, 6, QueuePosition::Last);
        assert!((&mut announced).now_or_never().is_none());
        assert!(!queue.has_older(age(6)) && queue.has_older(age(7)));
        let _same = waiting(&queue, 5, QueuePosition::ByAge);
        assert!(announced.now_or_never().is_some());
    }
}
