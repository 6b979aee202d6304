//! The event log of a partition: one event for each commit that did something, numbered without
//! gaps in the order of the commits. Only a recovery skips numbers.
//!
//! The events of a log entry are one record, which every replica writes together with the effects
//! of the commits. The log is bounded: its start moves forward block by block, and compactions drop
//! the records before it (`storage/expiry.rs`).
//!
//! A *bookmark* finds an event by its meaning, and leaves the log with it. That of an erasure hides
//! the earlier events of its object from all readers.
//!
//! `commit_event` describes a commit, `writer` appends, and `reads` returns pages.

mod commit_event;
mod reads;
#[cfg(test)]
mod reads_tests;
mod records;
mod writer;

pub(crate) use self::commit_event::{AppliedCommit, OLD_VALUES_BYTES_MAX, commit_event};
pub use self::reads::EventFilter;
pub(crate) use self::reads::{has_group_end, read_events};
pub(crate) use self::records::StoredEvent;
pub(crate) use self::writer::EventWriter;
