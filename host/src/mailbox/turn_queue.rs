//! The calls that wait for their turn on one object.
//!
//! A call from outside queues up at the end. One that belongs to an older turn goes ahead of calls
//! that began later: the turn may keep other objects busy, or has waited before.
//!
//! A call within a transaction also overtakes older atomic methods that wait to begin. They would
//! often call an object that the transaction has locked, and one of the two would have to abort and
//! lose its position anyway.
//!
//! The end of a turn only wakes the first call, which takes the turn when it is polled. A call that
//! goes ahead of it meanwhile runs at once. Otherwise a hot object would be busy during each wait
//! for a thread, and so would all objects of the transactions behind it (a convoy; Blasgen et al.
//! 1979).

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Poll, Waker};

use oprc_types::wire::TurnAge;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

/// How many calls of younger transactions may queue up directly before a waiting call.
const OVERTAKEN_MAX: u32 = 16;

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

/// What a call has to do with transactions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum TransactionRole {
    #[default]
    Unrelated,
    /// An outermost atomic method, or a turn that has aborted. It has locked nothing.
    Beginning,
    /// A call within a transaction, whose other objects stay locked while it waits.
    Participant,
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
    /// A turn runs. Otherwise the first waiting call has been woken.
    is_taken: bool,
    waiting: VecDeque<WaitingCall>,
    next_number: u64,
}

struct WaitingCall {
    number: u64,
    age: TurnAge,
    position: QueuePosition,
    role: TransactionRole,
    /// See [`OVERTAKEN_MAX`].
    overtaken: u32,
    /// `None` if the call will be polled anyway.
    waker: Option<Waker>,
}

/// The right to run a turn. Dropping it lets the next call begin.
pub(super) struct TurnPermit(Arc<TurnQueue>);

/// Takes a call out of the queue if it is cancelled while it waits.
struct WaitGuard<'q> {
    queue: &'q TurnQueue,
    number: u64,
    is_granted: bool,
}

impl TurnQueue {
    /// Waits for the turn of a call.
    pub(super) async fn acquire(
        self: Arc<Self>,
        age: TurnAge,
        position: QueuePosition,
        role: TransactionRole,
    ) -> TurnPermit {
        let queued = self.inner.lock().add(age, position, role);
        if let Some(number) = queued {
            let mut guard = WaitGuard {
                queue: &self,
                number,
                is_granted: false,
            };
            self.arrived.notify_waiters();
            poll_fn(|cx| self.inner.lock().poll_turn(number, cx.waker())).await;
            guard.is_granted = true;
        }
        TurnPermit(self)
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
}

impl Inner {
    /// Queues up a call. Returns its number, or `None` if it has the turn at once.
    fn add(&mut self, age: TurnAge, position: QueuePosition, role: TransactionRole) -> Option<u64> {
        let ahead = match position {
            QueuePosition::Last | QueuePosition::Outermost => self.waiting.len(),
            QueuePosition::ByAge => {
                let last = self
                    .waiting
                    .iter()
                    .rposition(|call| call.stays_ahead(age, role));
                last.map_or(0, |index| index + 1)
            }
        };
        if let Some(next) = self.waiting.get_mut(ahead)
            && next.age <= age
        {
            next.overtaken += 1;
        }
        if ahead == 0 && !self.is_taken {
            self.is_taken = true;
            return None;
        }

        let number = self.next_number;
        self.next_number += 1;
        let call = WaitingCall {
            number,
            age,
            position,
            role,
            overtaken: 0,
            waker: None,
        };
        self.waiting.insert(ahead, call);
        Some(number)
    }

    /// Takes the turn for a waiting call, if that is the first one and the object is free.
    fn poll_turn(&mut self, number: u64, waker: &Waker) -> Poll<()> {
        if !self.is_taken
            && self
                .waiting
                .front()
                .is_some_and(|first| first.number == number)
        {
            self.waiting.pop_front();
            self.is_taken = true;
            return Poll::Ready(());
        }
        if let Some(call) = self.waiting.iter_mut().rfind(|call| call.number == number) {
            call.waker = Some(waker.clone());
        }
        Poll::Pending
    }
}

impl WaitingCall {
    /// Whether a call that queues up by its `age` must stay behind this one.
    fn stays_ahead(&self, age: TurnAge, role: TransactionRole) -> bool {
        let is_overtaken = role == TransactionRole::Participant
            && self.role == TransactionRole::Beginning
            && self.overtaken < OVERTAKEN_MAX;
        self.age <= age && !is_overtaken
    }
}

/// Unlocks the queue, and wakes its first call if the object is free.
fn wake_first(mut inner: MutexGuard<'_, Inner>) {
    if !inner.is_taken
        && let Some(waker) = inner
            .waiting
            .front_mut()
            .and_then(|first| first.waker.take())
    {
        drop(inner);
        waker.wake();
    }
}

impl Drop for TurnPermit {
    fn drop(&mut self) {
        let mut inner = self.0.inner.lock();
        debug_assert!(inner.is_taken, "two calls had the turn of one object");
        inner.is_taken = false;
        wake_first(inner);
    }
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        if !self.is_granted {
            let mut inner = self.queue.inner.lock();
            inner.waiting.retain(|call| call.number != self.number);
            wake_first(inner); // this call may have been woken for the turn
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use futures::FutureExt as _;

    use super::TransactionRole::{Beginning, Participant, Unrelated};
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
    ) -> impl Future<Output = TurnPermit> + Unpin {
        let mut call = Box::pin(queue.clone().acquire(age(begun_ms), position, Unrelated));
        assert!((&mut call).now_or_never().is_none());
        call
    }

    #[tokio::test]
    async fn older_turn_goes_ahead_of_younger_calls_but_not_of_older_ones() {
        let queue = Arc::<TurnQueue>::default();
        let running = queue
            .clone()
            .acquire(age(1), QueuePosition::Last, Unrelated)
            .await;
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
        let running = queue
            .clone()
            .acquire(age(1), QueuePosition::Last, Unrelated)
            .await;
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

    /// The turn of a call of a young transaction, if it need not wait.
    fn participant(queue: &Arc<TurnQueue>) -> Option<TurnPermit> {
        let call = queue
            .clone()
            .acquire(age(9), QueuePosition::ByAge, Participant);
        call.now_or_never()
    }

    #[test]
    fn transactions_overtake_only_atomic_methods_and_only_up_to_a_limit() {
        for (role, expected) in [(Beginning, OVERTAKEN_MAX), (Unrelated, 0), (Participant, 0)] {
            let queue = Arc::<TurnQueue>::default();
            let running = participant(&queue);
            let mut older = Box::pin(queue.clone().acquire(age(1), QueuePosition::Last, role));
            assert!((&mut older).now_or_never().is_none());
            drop(running);

            let overtaking = (0..100).map_while(|_| participant(&queue)).count();
            assert_eq!(overtaking, expected as usize, "{role:?}");
            assert!(older.now_or_never().is_some());
        }
    }

    #[tokio::test]
    async fn call_is_woken_after_it_was_overtaken_and_after_a_cancellation() {
        let queue = Arc::<TurnQueue>::default();
        let running = participant(&queue);
        let call = tokio::spawn(
            queue
                .clone()
                .acquire(age(5), QueuePosition::Last, Beginning),
        );
        queue.older_call(age(5)).await;

        drop(running);
        let overtaking = participant(&queue).unwrap();
        tokio::task::yield_now().await;
        assert!(!call.is_finished());

        let cancelled = waiting(&queue, 1, QueuePosition::ByAge);
        drop(overtaking);
        drop(cancelled);
        call.await.unwrap();
    }

    #[tokio::test]
    async fn call_is_announced_to_younger_turns_only() {
        let queue = Arc::<TurnQueue>::default();
        let _running = queue
            .clone()
            .acquire(age(1), QueuePosition::Last, Unrelated)
            .await;
        let mut announced = Box::pin(queue.older_call(age(5)));
        assert!((&mut announced).now_or_never().is_none());
        let _younger = waiting(&queue, 6, QueuePosition::Last);
        assert!((&mut announced).now_or_never().is_none());
        assert!(!queue.has_older(age(6)) && queue.has_older(age(7)));
        let _same = waiting(&queue, 5, QueuePosition::ByAge);
        assert!(announced.now_or_never().is_some());
    }
}
