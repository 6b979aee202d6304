//! The replicated state machine of a partition: what its log entries do to its objects, messages, events and
//! stored outcomes.
//!
//! Replicas must reach the same state from the same log. So everything in this folder is a pure function of
//! the log entry and the stored state, without clock, randomness, I/O or `await`. It reads the state through
//! the traits [`CommittedState`], [`RetainedOutcomes`], [`holds::ObjectLocks`] and [`messaging::MessageStore`], and returns the
//! writes that `storage` then stores together with the index of the entry.
//!
//! There are two kinds of entries: commits of turns ([`BatchApplier`]), and commands that change messages
//! without a turn ([`messaging::apply_command`]).

pub(crate) mod apply;
#[cfg(test)]
pub(crate) mod apply_tests;
#[cfg(test)]
mod atomic_methods_model;
mod batch_applier;
pub(crate) mod class_usage;
pub(crate) mod committed_state;
mod cross_partition;
#[cfg(test)]
mod cross_partition_tests;
mod entry_numbers;
mod entry_state;
#[cfg(test)]
pub(crate) mod model_checker;
pub(crate) mod state_write;
#[cfg(test)]
pub(crate) mod test_model;

pub(crate) use self::batch_applier::{AppliedBatch, BatchApplier};
pub(crate) use self::class_usage::{ClassUsage, object_bytes_after};
pub(crate) use self::committed_state::CommittedState;
pub(crate) use self::cross_partition::apply_cross_partition;
pub(crate) use self::entry_numbers::{EntryNumbers, term_after_recovery};
pub(crate) use self::state_write::StateWrite;
#[cfg(test)]
pub(crate) use self::test_model::apply_batch;
