//! The queue of the turns that this host has to finish, with two caps for each class: on its
//! length, and on the replays that run.
//!
//! A class can begin turns faster than the host finishes them, for example if they call a server
//! that never answers. A full queue therefore admits no new turn with effects. A turn that has
//! begun always enters the queue.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ClassName};
use oprc_types::limits::KIB;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The unfinished turns of a class at which it can begin no further ones.
const UNFINISHED_MAX: usize = 512;
/// The slots for the replays of a class at one call depth.
const SLOTS: usize = 256;
/// A replay takes a further slot for each such part of its stored record. So the slots also bound
/// loaded records, to 64 MiB.
const SLOT_BYTES: usize = 256 * KIB;

/// The queues by the number of their class. Each unfinished turn has one strong reference, so their
/// count is the length.
#[derive(Default)]
pub(crate) struct RecoveryQueue(Mutex<HashMap<ClassId, Weak<ClassSlots>>>);

/// Each call depth has its own slots, so that a replay never waits for a slot that its callers
/// have.
type ClassSlots = Mutex<HashMap<usize, Arc<Semaphore>>>;

/// Counts one unfinished turn until it is dropped.
pub(crate) struct QueueEntry(Arc<ClassSlots>);

impl RecoveryQueue {
    /// Checks that the class with this number and name may begin another turn with effects.
    ///
    /// # Errors
    /// `overloaded` if its queue is full.
    pub(crate) fn admit(&self, class: ClassId, name: &ClassName) -> Result<(), Problem> {
        if self.0.lock().get(&class).map_or(0, Weak::strong_count) < UNFINISHED_MAX {
            return Ok(());
        }
        let detail = format!(
            "class {name} has too many unfinished turns on this host; the limit is {UNFINISHED_MAX}"
        );
        Err(Problem::not_run(Code::Overloaded, detail)
            .retry_after_ms(1_000)
            .hint(format!("see `oprc work ls {name}`")))
    }

    /// Adds an unfinished turn of a class.
    pub(crate) fn enter(&self, class: ClassId) -> QueueEntry {
        let mut classes = self.0.lock();
        if let Some(slots) = classes.get(&class).and_then(Weak::upgrade) {
            return QueueEntry(slots);
        }
        classes.retain(|_, slots| slots.strong_count() > 0);
        let slots = Arc::default();
        classes.insert(class, Arc::downgrade(&slots));
        QueueEntry(slots)
    }
}

impl QueueEntry {
    /// Waits, in the order of arrival, until a turn with `depth` callers and a record of `bytes`
    /// may be replayed. The result is never `None`, because nothing closes the semaphores.
    pub(crate) async fn acquire(&self, depth: usize, bytes: usize) -> Option<OwnedSemaphorePermit> {
        let new = || Arc::new(Semaphore::new(SLOTS));
        let slots = self.0.lock().entry(depth).or_insert_with(new).clone();
        let needed = SLOTS.min(1 + bytes / SLOT_BYTES);
        slots.acquire_many_owned(needed as u32).await.ok()
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn full_queue_refuses_only_its_class() {
        let queue = RecoveryQueue::default();
        let name = ClassName::parse("C").unwrap();
        let mut entries: Vec<_> = (0..UNFINISHED_MAX)
            .map(|_| queue.enter(ClassId(1)))
            .collect();
        assert_eq!(
            queue.admit(ClassId(1), &name).unwrap_err().kind(),
            Code::Overloaded
        );
        queue.admit(ClassId(2), &name).unwrap();
        drop(entries.pop());
        queue.admit(ClassId(1), &name).unwrap();
    }

    #[test]
    fn large_replay_delays_neither_its_callees_nor_other_classes() {
        let queue = RecoveryQueue::default();
        let runs = |class, depth| {
            queue
                .enter(class)
                .acquire(depth, 0)
                .now_or_never()
                .is_some()
        };
        let large = queue.enter(ClassId(1));
        let slots = large.acquire(0, usize::MAX).now_or_never().unwrap();
        assert_eq!(
            [
                runs(ClassId(1), 0),
                runs(ClassId(1), 1),
                runs(ClassId(2), 0)
            ],
            [false, true, true]
        );
        drop(slots);
        assert!(runs(ClassId(1), 0));
    }
}
