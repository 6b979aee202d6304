//! Notifications about new events, for the readers that wait for those of one class.
//!
//! Classes share a partition and its event log. If each entry woke every reader, the idle readers
//! of one class would slow down the commits of all others. So an entry wakes only the readers of
//! the classes that it has events of.
//!
//! A reader that was not woken has not read the events of other classes, and the log may have
//! deleted them since. It continues after [`EventWaiter::skip_to`], so it neither reads them nor
//! reports them as a gap.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_types::id::ClassId;
use parking_lot::Mutex;
use tokio::sync::watch;

/// The newest event of a partition, and the readers that wait for later ones.
#[derive(Default)]
pub(crate) struct EventNotify {
    /// The number of the newest event that readers may see. It changes only while `waiting` is
    /// locked.
    newest: watch::Sender<u64>,
    /// The same for the events that are being stored. Readers of objects can see their commits
    /// before `newest` changes.
    announced: AtomicU64,
    /// By class. A class is removed when its readers are woken, or when the last one leaves.
    waiting: Mutex<HashMap<ClassId, ClassWaiters>>,
}

/// The readers that wait for the next event of one class.
#[derive(Default)]
struct ClassWaiters {
    count: usize,
    /// Set once: the number of the newest event before the entry that has woken the readers.
    woken_after: watch::Sender<Option<u64>>,
}

/// Waits for the next event of one class.
pub struct EventWaiter<'a> {
    notify: &'a EventNotify,
    class: ClassId,
    woken_after: watch::Receiver<Option<u64>>,
}

impl EventNotify {
    /// The number of the newest event.
    pub(crate) fn newest(&self) -> u64 {
        *self.newest.borrow()
    }

    /// Follows the number of the newest event, whatever its class.
    pub(crate) fn follow(&self) -> watch::Receiver<u64> {
        self.newest.subscribe()
    }

    /// Says that the events up to number `last` are about to be stored.
    pub(crate) fn announce(&self, last: u64) {
        self.announced.store(last, Ordering::SeqCst);
    }

    /// Waits until the events of all commits that are visible now are published.
    pub(crate) async fn await_announced(&self) {
        let announced = self.announced.load(Ordering::SeqCst);
        // the sender is a part of `self`
        drop(self.follow().wait_for(|newest| *newest >= announced).await);
    }

    /// Publishes the events up to number `last`. `classes` has the class of each new event. If it
    /// does not account for all new numbers, as after a snapshot or a recovery, the readers of all
    /// classes are woken.
    pub(crate) fn publish(&self, last: u64, classes: &[ClassId]) {
        let mut waiting = self.waiting.lock();
        let before = self.newest();
        self.announce(last);
        if last == before {
            return;
        }
        self.newest.send_replace(last);
        let wake = |waiters: ClassWaiters| {
            waiters.woken_after.send_replace(Some(before));
        };
        if last == before + classes.len() as u64 {
            let concerned = classes.iter().filter_map(|class| waiting.remove(class));
            concerned.for_each(wake);
        } else {
            waiting.drain().for_each(|(_, waiters)| wake(waiters));
        }
    }

    /// Begins to wait for the next event of `class`.
    pub(crate) fn waiter(&self, class: ClassId) -> EventWaiter<'_> {
        let mut waiting = self.waiting.lock();
        let waiters = waiting.entry(class).or_default();
        waiters.count += 1;
        EventWaiter {
            notify: self,
            class,
            woken_after: waiters.woken_after.subscribe(),
        }
    }
}

impl EventWaiter<'_> {
    /// Returns once the log may have an event of the class that is newer than this waiter, or a
    /// gap. Cancel safe.
    pub async fn woken(&mut self) {
        // the sender is dropped only after it has set the value
        let _ = self.woken_after.wait_for(Option::is_some).await;
    }

    /// The number up to which all events that are newer than this waiter belong to other classes.
    pub fn skip_to(&self) -> u64 {
        let _waiting = self.notify.waiting.lock();
        let woken_after = *self.woken_after.borrow();
        woken_after.unwrap_or_else(|| self.notify.newest())
    }
}

impl Drop for EventWaiter<'_> {
    fn drop(&mut self) {
        let mut waiting = self.notify.waiting.lock();
        // after a wake-up, the entry of the class belongs to later waiters
        if self.woken_after.borrow().is_none()
            && let Entry::Occupied(mut waiters) = waiting.entry(self.class)
        {
            waiters.get_mut().count -= 1;
            if waiters.get().count == 0 {
                waiters.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    fn is_woken(waiter: &mut EventWaiter<'_>) -> bool {
        waiter.woken().now_or_never().is_some()
    }

    #[test]
    fn entry_wakes_only_the_waiters_of_its_classes() {
        let notify = EventNotify::default();
        let mut waiters = [1, 1, 2, 3].map(|class| notify.waiter(ClassId(class)));
        notify.publish(2, &[4, 4].map(ClassId));
        notify.publish(2, &[]);
        assert_eq!(waiters.each_mut().map(is_woken), [false; 4]);
        notify.publish(5, &[4, 1, 3].map(ClassId));
        notify.publish(6, &[ClassId(1)]);
        assert_eq!(waiters.each_mut().map(is_woken), [true, true, false, true]);
        assert_eq!(waiters.each_ref().map(EventWaiter::skip_to), [2, 2, 6, 2]);
    }

    #[test]
    fn events_of_unknown_classes_wake_all_waiters() {
        // a snapshot, an older snapshot, and a recovery that skips numbers
        for (last, classes) in [(9, &[][..]), (1, &[]), (1 << 48, &[ClassId(1)])] {
            let notify = EventNotify::default();
            notify.publish(2, &[1, 1].map(ClassId));
            let mut waiter = notify.waiter(ClassId(2));
            notify.publish(last, classes);
            assert!(is_woken(&mut waiter), "{last}");
            assert_eq!(waiter.skip_to(), 2);
        }
    }

    #[test]
    fn class_is_forgotten_with_its_last_waiter() {
        let notify = EventNotify::default();
        let woken = notify.waiter(ClassId(1));
        notify.publish(1, &[ClassId(1)]);
        let leaving = notify.waiter(ClassId(1));
        let mut staying = notify.waiter(ClassId(1));
        drop((woken, leaving));
        assert!(!is_woken(&mut staying));
        notify.publish(2, &[ClassId(1)]);
        assert_eq!((is_woken(&mut staying), staying.skip_to()), (true, 1));
        drop(notify.waiter(ClassId(1)));
        assert!(notify.waiting.lock().is_empty());
    }
}
