//! Partitions as the rest of the host uses them: [`handle::Partition`] accepts commits and reads.
//!
//! A commit must pass the [`admission`] check of its class, and fit into its [`bytes_in_flight`].
//! Then it waits in the [`batch_proposer`], which combines waiting commits into Raft entries. [`pending_entry`]
//! replies to callers whose entry gets no majority. [`local_partitions`] starts and stops partitions as the
//! catalog demands.

pub(crate) mod admission;
mod batch_proposer;
mod bytes_in_flight;
mod commit_work;
mod entry_builder;
pub(crate) mod group_command;
pub(crate) mod handle;
pub(crate) mod leadership;
pub(crate) mod local_log;
pub(crate) mod local_partitions;
mod pending_entry;
pub(crate) mod problems;
mod side_commits;
pub(crate) mod submission;
