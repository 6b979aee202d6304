//! One running Raft group. [`handle`] starts it, and the other files add its operations.

mod archived_entries;
pub(crate) mod checkpoint;
mod clock;
mod context;
mod handle;
mod health;
mod leader_verification;
mod membership;
mod proposal;
mod rebuild_permit;
#[cfg(test)]
mod replication_tests;

pub(crate) use self::archived_entries::{ArchivedEntries, EntryRun};
pub(crate) use self::context::GroupContext;
pub(crate) use self::handle::Group;
pub(crate) use self::membership::{CAUGHT_UP_ENTRIES, Members};
