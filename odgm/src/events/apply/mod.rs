//! The event log of a partition: one event for each commit that did something, numbered without gaps in the
//! order of the commits. Only a recovery skips numbers (see [`super::EntryNumbers`]).
//!
//! An event is written together with the effects of its commit, on every replica, so both are equally
//! durable. The log is bounded: each entry deletes the oldest events that exceed the limits.
//!
//! [`commit_event`] describes a commit, and [`append`] decides where its event goes and which old ones are
//! deleted. `storage/event_log.rs` writes and reads the log.

mod commit_event;
mod log;
#[cfg(test)]
mod log_tests;
mod records;

pub(crate) use self::commit_event::{AppliedCommit, OLD_VALUES_BYTES_MAX, commit_event};
pub(crate) use self::log::{EVENT_LOG_LIMITS, LogChange, append};
pub(crate) use self::records::{BlockRecord, BoundsRecord, StoredEvent, class_of, decode};
