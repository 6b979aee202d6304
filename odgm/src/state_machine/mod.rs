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

mod apply;
#[cfg(test)]
mod apply_outcome_tests;
#[cfg(test)]
mod apply_tests;
#[cfg(test)]
mod atomic_methods_model;
mod batch_applier;
mod class_usage;
mod committed_state;
mod cross_partition;
#[cfg(test)]
mod cross_partition_tests;
mod entry_numbers;
mod entry_state;
pub(crate) mod events;
mod index_rows;
#[cfg(test)]
mod index_rows_tests;
mod index_values;
pub(crate) mod locks;
pub(crate) mod messaging;
#[cfg(test)]
mod model_checker;
mod outcome_retention;
mod state_write;
#[cfg(test)]
mod test_model;

pub(crate) use self::batch_applier::BatchApplier;
#[cfg(test)]
pub(crate) use self::batch_applier::apply_batch;
pub(crate) use self::class_usage::{ClassUsage, object_bytes_after};
pub(crate) use self::committed_state::CommittedState;
pub(crate) use self::cross_partition::{PartitionBatch, apply_cross_partition};
pub(crate) use self::entry_numbers::{EntryNumbers, term_after_recovery};
pub use self::index_rows::ObjectWrite;
pub(crate) use self::index_rows::index_work;
pub(crate) use self::index_values::IndexValues;
pub(crate) use self::outcome_retention::{RetainedOutcomes, is_under_client_key, outcome_usage};
pub(crate) use self::state_write::{Expiry, StateWrite};
