//! The deletion of all that a class has stored.
//!
//! When the catalog has purged a class, the leader of each partition (`leader_tasks/purge.rs`)
//! finds its data ([`reads`]) and proposes entries that [`apply`] deletes it with. The class goes
//! through the states of [`crate::records::PurgeState`]:
//!
//! 1. The first entry deletes objects, outcomes and indexes. From then on, only turns that have
//!    locked their objects can commit.
//! 2. Further entries give up these turns, and then delete timers.
//! 3. The last entry repeats the deletions of the first one.
//!
//! Each entry may be repeated, so a new leader simply begins again.

mod apply;
mod reads;

pub(crate) use self::apply::put_purge;
pub(crate) use self::reads::{
    classes_with, dead_letter_owners, locked_objects, timers_of_classes, unpurged_classes,
};
