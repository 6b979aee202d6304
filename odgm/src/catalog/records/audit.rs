//! The audit log, in entries of the catalog's log and in its state.
//!
//! The description of an operation is stored as the bytes that the entry contains. So hosts of
//! different versions store the same, even if one of them knows more members.

use bytes::Bytes;
use oprc_types::wire::{AuditedOperation, Initiator};
use prost::Message as _;

/// What an entry adds to the audit log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct AuditEntry {
    /// An encoded [`AuditedOperation`].
    #[prost(bytes = "bytes", tag = "1")]
    pub(crate) operation: Bytes,
    /// The time of the leader that proposes the entry, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "2")]
    pub(crate) at_ms: u64,
}

impl AuditEntry {
    /// An entry without a time, which the leader sets.
    pub(crate) fn new(operation: &AuditedOperation) -> Self {
        Self {
            operation: operation.encode_to_vec().into(),
            at_ms: 0,
        }
    }

    /// The client that has requested the operation; anonymous if the description is damaged.
    pub(crate) fn initiator(&self) -> Initiator {
        AuditedOperation::decode(self.operation.clone())
            .unwrap_or_default()
            .initiator
    }
}

/// A record of the audit log. Its number is in its key.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub(crate) struct StoredAuditRecord {
    #[prost(message, required, tag = "1")]
    pub(crate) entry: AuditEntry,
    /// The version of the class that the operation has deployed; 0 for none.
    #[prost(uint64, tag = "2")]
    pub(crate) version: u64,
    /// The SHA-256 of its component.
    #[prost(bytes = "bytes", tag = "3")]
    pub(crate) digest: Bytes,
}

/// Bounds and size of the audit log.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub(crate) struct AuditLogBounds {
    /// The number of the newest record; 0 if there was none yet.
    #[prost(uint64, tag = "1")]
    pub(crate) last: u64,
    /// How many records were deleted.
    #[prost(uint64, tag = "2")]
    pub(crate) deleted: u64,
    /// Total size of the stored records.
    #[prost(uint64, tag = "3")]
    pub(crate) bytes: u64,
    /// The time of the newest record.
    #[prost(uint64, tag = "4")]
    pub(crate) last_ms: u64,
}
