//! Changes to the stored replica of a group that does not run: its destruction, its restore from a
//! backup and an archive, and its continuation without a majority.

mod destroy_replica;
mod replayed_logs;
mod restored_group;
mod sole_voter;
#[cfg(test)]
mod sole_voter_tests;

pub(crate) use self::destroy_replica::{
    delete_tombstone, destroy_replica, finish_destroying_replicas, is_stored, last_entry,
};
pub use self::replayed_logs::ReplayedLogs;
pub use self::restored_group::RestoredGroup;
pub(crate) use self::sole_voter::{
    become_sole_voter, groups_with_entries, stored_partitions, take_over_groups, unapplied_changes,
};
