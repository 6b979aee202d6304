//! The entries of the catalog's log.
//!
//! The leader decides what a command does, and the entry has only the resulting writes. So replicas
//! run no checks of their own, and a release can correct a check without a new cluster version.

use oprc_types::id::ClassId;

use super::audit::StoredAuditRecord;
use super::state::CatalogRecord;

/// One entry of the catalog's log.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct CatalogEntry {
    /// The position in the log that follows the state from which the writes were computed. At any
    /// other position, the entry has no effect.
    #[prost(uint64, tag = "1")]
    pub(crate) position: u64,
    /// In the order in which they are applied.
    #[prost(message, repeated, tag = "2")]
    pub(crate) writes: Vec<RecordWrite>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) audit_records: Vec<StoredAuditRecord>,
}

impl CatalogEntry {
    /// Whether this build knows all its records. Otherwise the entry must stop the host, because
    /// newer hosts apply it.
    pub(crate) fn is_known(&self) -> bool {
        self.writes.iter().all(|write| match &write.change {
            Some(RecordChange::Put(record)) => record.item.is_some(),
            change => change.is_some(),
        })
    }
}

/// One write of a [`CatalogEntry`].
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct RecordWrite {
    #[prost(oneof = "RecordChange", tags = "1, 2, 3, 4, 5")]
    pub(crate) change: Option<RecordChange>,
}

/// The content of a [`RecordWrite`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum RecordChange {
    #[prost(message, tag = "1")]
    Put(Box<CatalogRecord>),
    #[prost(string, tag = "2")]
    DeleteGrid(String),
    #[prost(string, tag = "3")]
    DeleteClass(String),
    #[prost(message, tag = "4")]
    DeleteVersion(VersionKey),
    #[prost(string, tag = "5")]
    DeleteApiKey(String),
}

/// Names a version of a class.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct VersionKey {
    #[prost(message, required, tag = "1")]
    pub(crate) class: ClassId,
    #[prost(uint64, tag = "2")]
    pub(crate) version: u64,
}
