//! Partitions as the rest of the host uses them: [`handle::Partition`] accepts commits and reads.
//!
//! A commit must pass the [`admission`] check of its class, and fit into its [`bytes_in_flight`].
//! Then it waits in the [`batch_proposer`], which combines waiting commits into Raft entries.
//! [`pending_entry`] replies to callers whose entry gets no majority. [`local_partitions`] starts
//! and stops partitions as the catalog demands. [`locks`], [`messages`] and [`outcomes`] add the
//! operations of these features.

mod accept_delivery;
pub(crate) mod admission;
mod awaited_calls;
mod batch_proposer;
mod bytes_in_flight;
mod class_snapshots;
mod commit_growth;
mod commit_work;
pub(crate) mod conflicts;
mod entry_builder;
pub(crate) mod group_command;
pub(crate) mod handle;
mod large_fields;
pub(crate) mod leadership;
pub(crate) mod local_log;
pub(crate) mod local_partitions;
mod locks;
mod messages;
mod outcomes;
mod pending_entry;
pub(crate) mod problems;
mod sender_locks;
mod side_commits;
pub(crate) mod submission;

pub(crate) use self::accept_delivery::accept_delivery;
pub use self::locks::Cancellation;
pub use self::messages::READY_HORIZON;
