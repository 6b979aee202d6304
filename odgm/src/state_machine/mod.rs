//! The replicated state machine of a partition: what commits do to its objects, messages, events
//! and stored outcomes. It calls the `apply` of each feature in turn.
//!
//! Replicas must reach the same state from the same log. So [`BatchApplier`] is a pure function of
//! the log entry and the stored state, without clock, randomness, I/O or `await`. It reads the
//! state through the traits `CommittedState`, `RetainedOutcomes`, `ObjectLocks` and `MessageStore`,
//! and returns [`StateWrite`]s. [`put_writes`] adds these to the batch that also has the entry's
//! index.
//!
//! Entries that change messages without a turn go to [`crate::messaging::apply_command`] instead.

pub(crate) mod apply;
#[cfg(test)]
pub(crate) mod apply_tests;
#[cfg(test)]
mod atomic_methods_model;
mod batch_applier;
mod cross_partition;
#[cfg(test)]
mod cross_partition_tests;
mod entry_numbers;
mod entry_state;
#[cfg(test)]
mod erasure_tests;
#[cfg(test)]
pub(crate) mod model_checker;
mod object_size;
pub(crate) mod state_write;
#[cfg(test)]
pub(crate) mod test_model;

pub(crate) use self::batch_applier::{AppliedBatch, BatchApplier};
pub(crate) use self::cross_partition::apply_cross_partition;
pub(crate) use self::entry_numbers::{EntryNumbers, term_after_recovery};
pub(crate) use self::object_size::sizes_after;
pub(crate) use self::state_write::{StateWrite, put_writes};
#[cfg(test)]
pub(crate) use self::test_model::apply_batch;
