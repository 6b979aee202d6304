//! Gives the events of WASI 0.3 to a turn that may run again in the same order in each run.
//!
//! A guest can wait for several timers and responses at once. If another one were first in a later
//! run, the guest could take another branch. So an event that is ready waits until the guest has
//! nothing else to do. Then the guest gets one event, and the journal records its number.
//! `imports/poll.rs` does the same for WASI 0.2.

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use oprc_types::error::Problem;
use parking_lot::Mutex;

use super::Journal;

/// The journal records an event as a poll of this many things. No poll of WASI 0.2 has as many.
const ALL_EVENTS: u32 = u32::MAX;

/// Wasmtime's event loop yields after this many rounds, also if it has more work for the guest.
const ROUNDS_PER_YIELD: u32 = 128;

/// The events of one run.
pub(crate) struct EventOrder {
    pub(crate) journal: Arc<Journal>,
    /// The event loop has run since the last transition between guest and host. So the guest is not
    /// interrupted, and is not in an import.
    is_guest_idle: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Events are numbered as the guest starts their operations.
    next_number: u32,
    /// The events that have not been dropped.
    open: BTreeSet<u32>,
    /// The events that are ready and wait for their delivery.
    ready: BTreeMap<u32, Waker>,
    /// The next event of an earlier run, if it is not ready yet.
    recorded: Option<u32>,
    event_loop: Option<Waker>,
    /// The rounds that the event loop has begun since its last pause.
    rounds: u32,
    /// The guest was idle at the last pause, which the next pause must confirm.
    was_idle: bool,
}

impl State {
    fn is_dropped(&self, number: u32) -> bool {
        number < self.next_number && !self.open.contains(&number)
    }
}

/// The end of an operation, such as a timer.
pub(crate) struct Event {
    order: Arc<EventOrder>,
    number: u32,
    is_ready: bool,
}

impl EventOrder {
    pub(crate) fn new(journal: Arc<Journal>) -> Self {
        Self {
            journal,
            is_guest_idle: AtomicBool::new(false),
            state: Mutex::default(),
        }
    }

    /// Returns the event of an operation that the guest starts now.
    pub(crate) fn event(self: &Arc<Self>) -> Event {
        let mut state = self.state.lock();
        let number = state.next_number;
        state.next_number = number.wrapping_add(1);
        state.open.insert(number);
        Event {
            order: Arc::clone(self),
            number,
            is_ready: false,
        }
    }

    pub(crate) fn set_guest_idle(&self, is_idle: bool) {
        self.is_guest_idle.store(is_idle, Ordering::Relaxed);
    }

    /// Notes that the event loop begins a round, so that the guest is not running.
    pub(crate) fn begin_round(&self) {
        self.set_guest_idle(true);
        self.state.lock().rounds += 1;
    }

    /// Delivers the next event if the event loop has run out of work. Called each time that the
    /// loop returns `Pending`.
    ///
    /// One such pause does not prove that, because it can be the loop's periodic yield. Of two
    /// pauses that are fewer than [`ROUNDS_PER_YIELD`] apart, at most one is. So the first pause
    /// only wakes the loop, and the second one delivers.
    ///
    /// # Errors
    /// Like [`Self::deliver_next`].
    pub(crate) fn pause(&self, event_loop: &Waker) -> Result<(), Problem> {
        let is_idle = self.is_guest_idle.load(Ordering::Relaxed);
        let mut state = self.state.lock();
        let rounds = std::mem::take(&mut state.rounds);
        let needs_confirmation = is_idle && (!state.was_idle || rounds >= ROUNDS_PER_YIELD);
        state.was_idle = needs_confirmation;
        drop(state);

        if needs_confirmation {
            event_loop.wake_by_ref();
            return Ok(());
        }
        self.deliver_next(event_loop)
    }

    /// Delivers the next event if it is ready and the guest is idle.
    ///
    /// # Errors
    /// `nondeterministic-replay` if an earlier run waited for something else here.
    pub(crate) fn deliver_next(&self, event_loop: &Waker) -> Result<(), Problem> {
        let mut state = self.state.lock();
        state.event_loop = Some(event_loop.clone());
        let is_guest_idle = self.is_guest_idle.load(Ordering::Relaxed);
        let Some(&oldest) = state.ready.keys().next().filter(|_| is_guest_idle) else {
            return Ok(());
        };
        // A guest that yields can cancel an operation whose event is already recorded. That event
        // never comes again.
        while state.recorded.is_none_or(|number| state.is_dropped(number)) {
            let recorded = self.journal.next_poll(ALL_EVENTS)?;
            state.recorded = recorded.and_then(|numbers| numbers.first().copied());
            if state.recorded.is_none() {
                break;
            }
        }
        let number = state.recorded.unwrap_or(oldest);
        let Some(operation) = state.ready.remove(&number) else {
            return Ok(());
        };
        if state.recorded.take().is_none() {
            self.journal.record_poll(ALL_EVENTS, &[number]);
        }
        drop(state);
        operation.wake();
        event_loop.wake_by_ref(); // for the other events that are ready
        Ok(())
    }
}

impl Event {
    /// Waits for `operation`, and then until the guest may have its result.
    pub(crate) async fn after<F: Future>(mut self, operation: F) -> F::Output {
        let output = operation.await;
        poll_fn(|cx| self.poll_delivery(cx)).await;
        output
    }

    /// Marks the event as ready. Returns `Ready` once the guest may have it.
    pub(crate) fn poll_delivery(&mut self, cx: &Context<'_>) -> Poll<()> {
        let mut state = self.order.state.lock();
        if self.is_ready && !state.ready.contains_key(&self.number) {
            return Poll::Ready(());
        }
        state.ready.insert(self.number, cx.waker().clone());
        let is_new = !std::mem::replace(&mut self.is_ready, true);
        if let Some(event_loop) = state.event_loop.as_ref().filter(|_| is_new) {
            event_loop.wake_by_ref();
        }
        Poll::Pending
    }
}

impl Drop for Event {
    fn drop(&mut self) {
        let mut state = self.order.state.lock();
        state.ready.remove(&self.number);
        state.open.remove(&self.number);
        let is_awaited = state.recorded == Some(self.number);
        if let Some(event_loop) = state.event_loop.as_ref().filter(|_| is_awaited) {
            event_loop.wake_by_ref();
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    /// Returns the order of a run with an idle guest, and its first two events.
    fn run(journal: Journal) -> (Arc<EventOrder>, [Event; 2]) {
        let order = Arc::new(EventOrder::new(Arc::new(journal)));
        order.set_guest_idle(true);
        let events = [order.event(), order.event()];
        (order, events)
    }

    fn is_delivered(event: &mut Event) -> bool {
        let cx = Context::from_waker(Waker::noop());
        event.poll_delivery(&cx).is_ready()
    }

    #[test]
    fn replay_gets_its_events_in_the_recorded_order() {
        let (first, [_slow, mut fast]) = run(Journal::new([0; 32]));
        assert!(!is_delivered(&mut fast));
        first.deliver_next(Waker::noop()).unwrap();
        assert!(is_delivered(&mut fast));
        let inputs = [first.journal.take_new().unwrap()];

        let (second, [mut slow, mut fast]) = run(Journal::replay([0; 32], &inputs).unwrap());
        assert!(!is_delivered(&mut slow));
        second.deliver_next(Waker::noop()).unwrap();
        assert!(!is_delivered(&mut slow), "the other one was first");
        assert!(!is_delivered(&mut fast));
        second.deliver_next(Waker::noop()).unwrap();
        assert!(is_delivered(&mut fast) && !is_delivered(&mut slow));
        second.deliver_next(Waker::noop()).unwrap();
        assert!(is_delivered(&mut slow), "the first run did not get so far");
    }

    #[test]
    fn replay_skips_a_recorded_event_that_the_guest_has_cancelled() {
        let (first, [mut cancelled, _other]) = run(Journal::new([0; 32]));
        assert!(!is_delivered(&mut cancelled));
        first.deliver_next(Waker::noop()).unwrap();
        let inputs = [first.journal.take_new().unwrap()];

        for is_awaited in [false, true] {
            let (second, [cancelled, mut other]) = run(Journal::replay([0; 32], &inputs).unwrap());
            assert!(!is_delivered(&mut other));
            if is_awaited {
                second.deliver_next(Waker::noop()).unwrap();
                assert!(!is_delivered(&mut other));
            }
            drop(cancelled);
            second.deliver_next(Waker::noop()).unwrap();
            assert!(is_delivered(&mut other));
        }
    }

    #[test]
    fn periodic_yield_of_the_event_loop_delivers_no_event() {
        let (order, [mut first, mut second]) = run(Journal::new([0; 32]));
        let pause_after = |rounds| {
            for _ in 0..rounds {
                order.begin_round();
            }
            order.pause(Waker::noop()).unwrap();
        };
        assert!(!is_delivered(&mut first) && !is_delivered(&mut second));
        for rounds in [1, ROUNDS_PER_YIELD] {
            pause_after(rounds);
            assert!(!is_delivered(&mut first), "{rounds}");
        }
        pause_after(1);
        assert!(is_delivered(&mut first));
        pause_after(1);
        assert!(!is_delivered(&mut second), "the first one may cause work");
        pause_after(1);
        assert!(is_delivered(&mut second));
    }

    #[test]
    fn busy_guest_and_cancelled_operation_get_no_event() {
        let (order, [mut cancelled, mut other]) = run(Journal::new([0; 32]));
        assert!(!is_delivered(&mut cancelled) && !is_delivered(&mut other));
        drop(cancelled);
        order.set_guest_idle(false);
        order.deliver_next(Waker::noop()).unwrap();
        assert!(!is_delivered(&mut other));
        order.set_guest_idle(true);
        order.deliver_next(Waker::noop()).unwrap();
        assert!(is_delivered(&mut other));
    }
}
