//! Partitions as the rest of the host uses them: [`handle::Partition`] accepts commits and reads.
//!
//! A commit waits in the [`batch_proposer`], which combines waiting commits into Raft entries. [`pending_entries`]
//! replies to callers whose entry gets no majority. [`local_partitions`] starts and stops partitions as the
//! catalog demands.

mod async_invocations;
mod batch_proposer;
mod commit_space;
mod commit_work;
mod entry_builder;
pub(crate) mod group_command;
pub(crate) mod handle;
pub(crate) mod held_turns;
mod hold_ends;
pub(crate) mod leadership;
pub(crate) mod local_log;
pub(crate) mod local_partitions;
mod messages;
mod outcomes;
mod pending_entries;
mod pending_messages;
pub(crate) mod problems;
mod send_limits;
pub(crate) mod submission;
pub(crate) mod timer_windows;
mod work_shares;
pub(crate) mod write_rates;
