//! An object that a transaction has called: locked for it, with the changes of all its calls so far.

use oprc_odgm::{ObjectWrite, TimerTotals};
use oprc_types::error::{Code, Problem};
use oprc_types::limits::{ATOMIC_WRITE_BYTES_MAX, OBJECT_TIMERS_BYTES_MAX, OBJECT_TIMERS_MAX};
use oprc_types::wire::Invoke;

use super::problems::check_items;
use crate::components::class_registry::LoadedClass;
use crate::turn::commit::ParticipantTurn;
use crate::turn::mailbox::MailboxTicket;
use crate::turn::snapshot::TurnSnapshot;
use crate::turn::transaction::buffered_changes::BufferedChanges;
use crate::turn::triggers::{ReadBudget, TriggeringEvent};
use crate::turn::write_set::WriteSet;

/// An object that is locked for a transaction.
pub(crate) struct LockedObject {
    /// No other turn of the object runs while this exists.
    pub(super) ticket: MailboxTicket,
    /// The code that all calls of the transaction run.
    pub(super) class: LoadedClass,
    pub(super) snapshot: TurnSnapshot,
    pub(super) changes: BufferedChanges,
    /// Events of the methods that ran, for triggers.
    pub(super) events: Vec<TriggeringEvent>,
    /// The last call, without its payload.
    pub(super) call: Invoke,
}

impl LockedObject {
    /// Size of the changes and events.
    pub(super) fn bytes(&self) -> usize {
        self.changes.bytes()
            + self
                .events
                .iter()
                .map(TriggeringEvent::bytes)
                .sum::<usize>()
    }

    /// Number of the changes and events.
    pub(super) fn items(&self) -> usize {
        self.changes.items() + self.events.len()
    }

    /// What the transaction changes of the object. If it `reads_only`, that is nothing. It counts for the `budget` of its entry.
    ///
    /// # Errors
    /// `write-limit` if triggers would read or send too much, or the entry is too large.
    pub(super) fn into_turn(
        self,
        reads_only: bool,
        budget: &mut EntryBudget,
    ) -> Result<ParticipantTurn, Problem> {
        let Self {
            ticket,
            class,
            snapshot,
            changes,
            events,
            ..
        } = self;
        let write_set = if reads_only {
            WriteSet::unchanged()
        } else {
            let old_values = &mut budget.old_values;
            let write_set =
                WriteSet::of_called(&class.class, &snapshot, changes, events, old_values)?;
            budget.take(&snapshot, &write_set)?;
            write_set
        };
        Ok(ParticipantTurn {
            ticket,
            snapshot,
            write_set,
        })
    }
}

/// Limits what an atomic method commits with one log entry. Each object counts before the messages of the next one are built:
/// triggers can turn a small change into megabytes.
#[derive(Default)]
pub(super) struct EntryBudget {
    written: usize,
    /// What replicas read for the indexes of the objects.
    indexed: usize,
    /// Unlike the count after each call, this includes the method's own object and the messages of triggers.
    items: usize,
    old_values: ReadBudget,
}

impl EntryBudget {
    /// Counts the write set of an object.
    ///
    /// # Errors
    /// `write-limit`
    pub(super) fn take(
        &mut self,
        snapshot: &TurnSnapshot,
        write_set: &WriteSet,
    ) -> Result<(), Problem> {
        let partition = &snapshot.location.partition;
        let index_bytes = partition.index_bytes(ObjectWrite {
            class: snapshot.location.class,
            object: snapshot.object.as_str(),
            base: snapshot.base(),
            change: write_set.change.change,
            writes: &write_set.change.writes,
        })?;
        let bytes = write_set.bytes();
        self.written += bytes;
        self.indexed += index_bytes;
        check_indexed_bytes(self.written, self.indexed)?;
        self.items += write_set.items();
        check_items(self.items)
    }
}

fn check_indexed_bytes(written: usize, indexed: usize) -> Result<(), Problem> {
    check_bytes(written)?;
    if written + indexed <= ATOMIC_WRITE_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "an atomic method changes {written} bytes in one partition, and the indexes of its objects read {indexed} bytes; \
         {ATOMIC_WRITE_BYTES_MAX} are allowed together"
    );
    Err(Problem::new(Code::WriteLimit, detail)
        .hint("change fewer objects per call, or index smaller fields"))
}

/// Checks the number of bytes that an atomic method changes in one partition.
pub(super) fn check_bytes(bytes: usize) -> Result<(), Problem> {
    if bytes <= ATOMIC_WRITE_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "an atomic method changes {bytes} bytes in one partition; {ATOMIC_WRITE_BYTES_MAX} are allowed"
    );
    Err(Problem::new(Code::WriteLimit, detail).hint("write less per call"))
}

/// Checks how many messages of these objects are not due yet. The log entry of an atomic method may cancel or send all of them.
///
/// # Errors
/// `write-limit`
pub(super) fn check_timers<'a>(
    objects: impl Iterator<Item = &'a TurnSnapshot>,
) -> Result<(), Problem> {
    let mut all = TimerTotals::default();
    for object in objects {
        let TimerTotals { timers, bytes } = object.timer_totals()?;
        all = TimerTotals {
            timers: all.timers + timers,
            bytes: all.bytes + bytes,
        };
    }
    check_totals(all)
}

fn check_totals(all: TimerTotals) -> Result<(), Problem> {
    let TimerTotals { timers, bytes } = all;
    if timers <= OBJECT_TIMERS_MAX && bytes <= OBJECT_TIMERS_BYTES_MAX {
        return Ok(());
    }
    let detail = format!(
        "the objects that an atomic method uses in one partition have {timers} messages with {bytes} bytes that are not due yet; \
         {OBJECT_TIMERS_MAX} messages and {OBJECT_TIMERS_BYTES_MAX} bytes are allowed"
    );
    Err(Problem::new(Code::WriteLimit, detail).hint("use fewer objects per call"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn size_of_a_transaction_is_limited() {
        assert!(check_bytes(ATOMIC_WRITE_BYTES_MAX).is_ok());
        let problem = check_bytes(ATOMIC_WRITE_BYTES_MAX + 1).map_err(|problem| problem.kind());
        assert_eq!(problem, Err(Code::WriteLimit));
    }

    #[test]
    fn indexed_fields_count_towards_the_size_of_a_transaction() {
        assert!(check_indexed_bytes(1, ATOMIC_WRITE_BYTES_MAX - 1).is_ok());
        let problem =
            check_indexed_bytes(1, ATOMIC_WRITE_BYTES_MAX).map_err(|problem| problem.kind());
        assert_eq!(problem, Err(Code::WriteLimit));
    }

    #[test]
    fn timers_of_a_transaction_are_limited() {
        let check = |timers, bytes| {
            check_totals(TimerTotals { timers, bytes }).map_err(|problem| problem.kind())
        };
        assert_eq!(check(OBJECT_TIMERS_MAX, OBJECT_TIMERS_BYTES_MAX), Ok(()));
        assert_eq!(check(OBJECT_TIMERS_MAX + 1, 0), Err(Code::WriteLimit));
        assert_eq!(check(1, OBJECT_TIMERS_BYTES_MAX + 1), Err(Code::WriteLimit));
    }
}
