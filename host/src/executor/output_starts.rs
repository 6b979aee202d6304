//! Remembers where the output of the running tasks begins in the event logs, for clients that join
//! late.
//!
//! An attempt runs on the leader that serves its object's events, and ends with that leader's term.
//! So memory is enough.

use std::collections::{BTreeMap, HashMap};

use oprc_odgm::{Partition, ReadyKey};
use oprc_types::id::ClassId;
use oprc_types::wire::{EventPage, OutputStart, TaskRun};
use parking_lot::Mutex;

/// The number of a class, and the id of an object.
type Owner = (ClassId, String);
/// The key of a task's message, and the number of the attempt.
type AttemptId = (ReadyKey, u32);

/// The attempts on this host that have output.
#[derive(Default)]
pub(crate) struct OutputStarts(Mutex<HashMap<Owner, BTreeMap<AttemptId, OutputStart>>>);

impl OutputStarts {
    /// Records that an attempt is about to commit its first output. The caller keeps the guard
    /// until the last one is committed.
    pub(crate) fn record(
        &self,
        partition: &Partition,
        owner: Owner,
        ready: ReadyKey,
        task: TaskRun,
    ) -> OutputGuard<'_> {
        let attempt = (ready, task.attempt);
        let after = *partition.follow_events().borrow();
        let mut starts = self.0.lock();
        let of_owner = starts.entry(owner.clone()).or_default();
        of_owner.insert(attempt, OutputStart { task, after });
        OutputGuard {
            starts: self,
            owner,
            attempt,
        }
    }

    /// Returns the end of the event log with the object's running attempts. The end is read last
    /// and under the lock, so every other attempt has its output entirely before it or entirely
    /// after it.
    pub(crate) fn end_of_log(&self, partition: &Partition, owner: &Owner) -> EventPage {
        let starts = self.0.lock();
        let attempts = starts.get(owner).into_iter().flatten();
        let running = attempts
            // A cancelled attempt takes a moment to stop.
            .filter(|((ready, _), _)| partition.messages().is_ready(*ready).unwrap_or(true))
            .map(|(_, start)| start.clone())
            .collect();
        let read_up_to = *partition.follow_events().borrow();
        EventPage {
            read_up_to,
            running,
            ..EventPage::default()
        }
    }
}

/// Forgets an attempt when it is dropped.
pub(crate) struct OutputGuard<'a> {
    starts: &'a OutputStarts,
    owner: Owner,
    attempt: AttemptId,
}

impl Drop for OutputGuard<'_> {
    fn drop(&mut self) {
        let mut starts = self.starts.0.lock();
        if let Some(of_owner) = starts.get_mut(&self.owner) {
            of_owner.remove(&self.attempt);
            if of_owner.is_empty() {
                starts.remove(&self.owner);
            }
        }
    }
}
