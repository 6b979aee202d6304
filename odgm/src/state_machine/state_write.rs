//! The writes that `apply` returns.

use oprc_types::wire::Tag;

use super::class_usage::ClassUsage;
use crate::commit::CommitOutcome;
use crate::events::StoredEvent;
use crate::idempotency::OutcomeWrite;
use crate::locks::LockWrite;
use crate::objects::apply::EntryObject;

/// One write to a partition's state. Changes of messages are separate: see
/// [`super::messaging::MessageTransaction`].
#[derive(Debug, PartialEq)]
pub(crate) enum StateWrite<'a> {
    /// Stores an object as the last commit of the entry has left it.
    Object(EntryObject<'a>),
    /// Moves an object in an index, from the row with the `old` values to the one with the `new` values.
    IndexRow {
        class: u64,
        index: u64,
        object: &'a str,
        old: Option<Vec<u8>>,
        new: Option<Vec<u8>>,
        /// The version in the new row, if it has one.
        tag: Option<Tag>,
    },
    SetClassRevision {
        class: u64,
        revision: u64,
    },
    /// Stores the outcome of a call for retries.
    StoreOutcome {
        class: u64,
        object: &'a str,
        invocation: &'a str,
        outcome: &'a CommitOutcome,
        /// The object's version after the call.
        tag: Option<Tag>,
        expires_ms: u64,
    },
    Outcomes(OutcomeWrite),
    /// Changes the counters of a class.
    AddUsage {
        class: u64,
        change: ClassUsage,
    },
    Lock(Box<LockWrite<'a>>),
    /// Appends an event to the event log, which assigns its number.
    AppendEvent(StoredEvent),
}
