//! The purge of a class in a partition.

use oprc_types::id::ClassId;

use super::messaging::ReadyKey;

/// Deletes what a partition stores of a purged class. A purge takes several of these entries, so
/// that none of them takes long.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PurgeClass {
    /// The class's number, which is never used again.
    #[prost(message, required, tag = "1")]
    pub(crate) class: ClassId,
    /// A revision of the catalog that lacks the class. From this entry on, commits to the class are
    /// rejected, because each of them has an earlier revision.
    #[prost(uint64, tag = "2")]
    pub(crate) revision: u64,
    /// Timers to delete. Those of other classes, and those that have fired, are ignored.
    #[prost(message, repeated, tag = "3")]
    pub(crate) timers: Vec<ReadyKey>,
    /// Nothing is left to delete.
    #[prost(bool, tag = "4")]
    pub(crate) is_last: bool,
    /// Ids of locked objects. Their turns are given up.
    #[prost(string, repeated, tag = "5")]
    pub(crate) locked_objects: Vec<String>,
}

/// The highest revision of a class that a commit was applied for. Commits with an earlier one are
/// rejected.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct ClassRevisionRecord {
    #[prost(uint64, tag = "1")]
    pub(crate) revision: u64,
    /// How far the class's data is deleted.
    #[prost(enumeration = "PurgeState", tag = "2")]
    pub(crate) purge: i32,
}

/// How far the data of a class is deleted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub(crate) enum PurgeState {
    /// The class was not purged.
    None = 0,
    /// Objects and outcomes are deleted. Timers and durable turns may be left.
    Begun = 1,
    /// Everything is deleted.
    Complete = 2,
}
