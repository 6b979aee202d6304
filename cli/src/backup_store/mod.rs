//! The place where backups are stored: a directory, or a bucket of an object store.
//!
//! [`BackupStore`] knows the layout: backups, manifests and pieces. [`files::Files`] below it only
//! puts, gets, lists and deletes whole files.

mod archive;
mod bucket;
mod directory;
mod files;
mod manifest;
mod read_ahead;
mod restorable_times;
mod store;
mod writer;

pub(crate) use archive::Segment;
pub(crate) use manifest::{GroupState, Manifest, Origin, Piece};
pub(crate) use restorable_times::{ReplayPlan, SegmentName, TimeRange, Timeline};
pub(crate) use store::{BackupStore, TRANSFERS_MAX};
pub(crate) use writer::BackupWriter;
