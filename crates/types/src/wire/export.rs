//! Reading the objects of a class as the lines of an export.

use bytes::Bytes;

use super::Consistency;
use super::query_operators::ListedObjects;
use crate::id::PartitionId;

/// Reads one page of an export from the partitions of one group. `Feature::BulkTransfers`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExportObjects {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The host reads the first partition, and those of the others that share its group.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionId>,
    /// Only ids after this one; empty for all.
    #[prost(string, tag = "3")]
    pub after: String,
    /// Only these objects, which are in id order.
    #[prost(message, optional, tag = "4")]
    pub listed: Option<ListedObjects>,
    /// The page ends with the object that brings it to this size.
    #[prost(uint32, tag = "5")]
    pub bytes: u32,
    /// What the read is guaranteed to see.
    #[prost(enumeration = "Consistency", tag = "6")]
    pub consistency: i32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "7")]
    pub revision: u64,
}

/// A page of an export. `Feature::BulkTransfers`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExportPage {
    /// In id order.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<ExportedObject>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// The requested partitions that the host has not read.
    #[prost(message, repeated, tag = "3")]
    pub skipped: Vec<PartitionId>,
}

/// An object in a page of an export. `Feature::BulkTransfers`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ExportedObject {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The whole object as an [`ExportLine`](crate::export_line::ExportLine). If it is absent, the
    /// object need not exist, and the client must read it with [`super::ListFields`].
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub line: Option<Bytes>,
    /// The version that `line` shows.
    #[prost(uint64, tag = "3")]
    pub version: u64,
    /// The [`super::FieldPage::timers`] of that version.
    #[prost(uint64, tag = "4")]
    pub timers: u64,
}

impl ExportedObject {
    /// An object without a line.
    pub fn unread(id: String) -> Self {
        Self {
            id,
            ..Self::default()
        }
    }
}
