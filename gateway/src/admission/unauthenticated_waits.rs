//! Bounds waits that need no credentials.
//!
//! Such clients have no names, so they cannot get shares. If a full room rejected new arrivals, one client could keep all others
//! out. So a new arrival ends the longest wait instead.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::{AbortHandle, Abortable};
use parking_lot::Mutex;

/// Places for a limited number of waits.
pub(crate) struct WaitingRoom {
    places_max: usize,
    waits: Mutex<Waits>,
}

#[derive(Default)]
struct Waits {
    arrivals: u64,
    by_arrival: BTreeMap<u64, AbortHandle>,
}

/// A place, which becomes free when this is dropped.
pub(crate) struct WaitingPlace {
    room: Arc<WaitingRoom>,
    arrival: u64,
}

impl WaitingRoom {
    pub(crate) fn new(places_max: usize) -> Arc<Self> {
        Arc::new(Self {
            places_max,
            waits: Mutex::default(),
        })
    }

    /// Takes a place. The room calls `abort` if a later arrival needs it.
    pub(crate) fn enter(self: &Arc<Self>, abort: AbortHandle) -> WaitingPlace {
        let mut waits = self.waits.lock();
        waits.arrivals += 1;
        let arrival = waits.arrivals;
        waits.by_arrival.insert(arrival, abort);
        if waits.by_arrival.len() > self.places_max
            && let Some((_, oldest)) = waits.by_arrival.pop_first()
        {
            oldest.abort();
        }
        WaitingPlace {
            room: self.clone(),
            arrival,
        }
    }

    /// Ends the longest wait, and returns whether there was one.
    pub(crate) fn end_longest_wait(&self) -> bool {
        let mut waits = self.waits.lock();
        let longest = waits.by_arrival.pop_first();
        longest.inspect(|(_, abort)| abort.abort()).is_some()
    }

    /// Waits for `future`; `None` if a later arrival needed its place. A future that is ready at once takes no place.
    pub(crate) async fn wait<F: Future>(self: &Arc<Self>, future: F) -> Option<F::Output> {
        let mut future = pin!(future);
        if let Some(output) = future.as_mut().now_or_never() {
            return Some(output);
        }
        let (abort, registration) = AbortHandle::new_pair();
        let _place = self.enter(abort);
        Abortable::new(future, registration).await.ok()
    }
}

impl Drop for WaitingPlace {
    fn drop(&mut self) {
        self.room.waits.lock().by_arrival.remove(&self.arrival);
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use super::*;

    #[test]
    fn arrival_in_a_full_room_ends_the_longest_wait() {
        let room = WaitingRoom::new(2);
        let arrive = || {
            let mut wait = Box::pin(room.wait(pending::<()>()));
            assert_eq!(wait.as_mut().now_or_never(), None);
            wait
        };
        let mut first = arrive();
        drop(arrive());
        let mut second = arrive();
        assert_eq!(room.wait(ready(7)).now_or_never(), Some(Some(7)));
        assert_eq!(first.as_mut().now_or_never(), None, "two waits fit");
        let _third = arrive();
        assert_eq!(first.now_or_never(), Some(None));
        assert_eq!(second.as_mut().now_or_never(), None);
    }
}
