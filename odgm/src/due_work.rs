//! Whether messages, timers and schedules are due, for tests of classes that wait for their
//! effects.

use crate::error::OdgmError;
use crate::leader_tasks::has_due_schedule;
use crate::node::Odgm;
use crate::partition::handle::Partition;
use crate::records::ReadyKey;

impl Odgm {
    /// Whether messages, timers or schedules of this host's partitions are due or run now. A failed
    /// message that is repeated later is not due.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn has_due_work(&self) -> Result<bool, OdgmError> {
        let entries = || self.context.store.state.counters.entries.get();
        let entries_before = entries();
        let view = self.catalog().view();
        for partition in self.partitions() {
            if has_due_message(&partition)? || has_due_schedule(&partition, &view)? {
                return Ok(true);
            }
        }
        // meanwhile, a message may have moved to a partition that was looked at before
        Ok(entries() != entries_before)
    }
}

fn has_due_message(partition: &Partition) -> Result<bool, OdgmError> {
    let stored = partition.messages();
    let due = ReadyKey::default()..ReadyKey::first_at(partition.now_ms() + 1);
    // The message of a task stays ready while it runs.
    Ok(!stored.ready_entries(due.clone(), 1)?.is_empty()
        || stored.first_timer(due)?.is_some()
        || !stored.outbox_receivers()?.is_empty())
}
