//! What the admission of commits remembers about each class, for all partitions of the host. It is
//! not replicated.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use oprc_types::id::ClassId;
use parking_lot::Mutex;

/// Locks that a class with a full backlog can begin in each [`LOCK_PERIOD`].
const LOCKS_PER_PERIOD: u32 = 64;
/// Refused messages come back together after this time.
const LOCK_PERIOD: Duration = Duration::from_secs(5);

/// The throttles of all classes, by class number.
pub(crate) struct ClassThrottles {
    /// The budget for the commits of all classes that wait for logs. Their calls have ended, so no
    /// other limit counts this memory.
    waiting_bytes_max: usize,
    waiting_bytes: Mutex<BTreeMap<ClassId, usize>>,
    /// The start of the current period, and the locks that were asked for in it.
    locks: Mutex<BTreeMap<ClassId, (Instant, u32)>>,
}

/// Counts a commit as waiting until it is dropped.
pub(crate) struct WaitingCommit<'a> {
    throttles: &'a ClassThrottles,
    class: ClassId,
    bytes: usize,
}

impl ClassThrottles {
    pub(crate) fn new(waiting_bytes_max: usize) -> Self {
        Self {
            waiting_bytes_max,
            waiting_bytes: Mutex::default(),
            locks: Mutex::default(),
        }
    }

    /// Counts a commit that is about to wait. Returns `None` if more bytes of its class wait than
    /// the budget has left. So a class without waiting commits can submit one of any size.
    pub(crate) fn begin_wait(&self, class: ClassId, bytes: usize) -> Option<WaitingCommit<'_>> {
        let mut classes = self.waiting_bytes.lock();
        let all: usize = classes.values().sum();
        let waiting = classes.entry(class).or_default();
        if *waiting > self.waiting_bytes_max.saturating_sub(all) {
            return None;
        }
        *waiting += bytes;
        Some(WaitingCommit {
            throttles: self,
            class,
            bytes,
        })
    }

    /// Counts a lock of a class with a full backlog, and returns whether it may begin.
    pub(crate) fn admit_lock(&self, class: ClassId, now: Instant) -> bool {
        let mut classes = self.locks.lock();
        classes.retain(|_, (start, _)| now < *start + LOCK_PERIOD);
        let (_, locks) = classes.entry(class).or_insert((now, 0));
        *locks += 1;
        *locks <= LOCKS_PER_PERIOD
    }
}

impl Drop for WaitingCommit<'_> {
    fn drop(&mut self) {
        let mut classes = self.throttles.waiting_bytes.lock();
        classes
            .entry(self.class)
            .and_modify(|waiting| *waiting -= self.bytes);
        classes.retain(|_, waiting| *waiting > 0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_bytes_are_limited_for_each_class() {
        let throttles = ClassThrottles::new(100);
        let large = throttles.begin_wait(ClassId(1), 101);
        assert!(large.is_some() && throttles.begin_wait(ClassId(1), 1).is_none());
        assert!(throttles.begin_wait(ClassId(2), 1).is_some());
        drop(large);
        assert!(throttles.waiting_bytes.lock().is_empty());
    }

    #[test]
    fn each_class_gets_half_of_the_bytes_that_the_others_leave() {
        let throttles = ClassThrottles::new(100);
        let fill = |class| -> Vec<_> {
            std::iter::from_fn(|| throttles.begin_wait(ClassId(class), 1)).collect()
        };
        let waiting = [1, 2, 3].map(fill);
        assert_eq!(waiting.each_ref().map(Vec::len), [51, 25, 13]);
    }

    #[test]
    fn locks_are_limited_for_each_class_and_period() {
        let throttles = ClassThrottles::new(100);
        let now = Instant::now();
        assert!((0..LOCKS_PER_PERIOD).all(|_| throttles.admit_lock(ClassId(1), now)));
        assert!(!throttles.admit_lock(ClassId(1), now) && throttles.admit_lock(ClassId(2), now));
        assert!(throttles.admit_lock(ClassId(1), now + LOCK_PERIOD));
    }
}
