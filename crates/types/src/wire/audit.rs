//! The audit log: which operations of administrators and deployers have changed the cluster.

use bytes::Bytes;

/// The client that has requested an operation.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Initiator {
    /// The name that functions see, such as `key:ci` or `jwt:alice`; empty without authentication.
    #[prost(string, tag = "1")]
    pub caller: String,
    /// The address of the client; empty if it is unknown.
    #[prost(string, tag = "2")]
    pub address: String,
    /// The address of the gateway that has received the request; empty if it is unknown.
    #[prost(string, tag = "3")]
    pub gateway: String,
    /// The public part of the token of an API key in the catalog; absent for the root key and for a
    /// JWT.
    #[prost(fixed64, optional, tag = "5")]
    pub token_id: Option<u64>,
}

/// An operation as its initiator has requested it. `crate::audit` describes each operation. Members
/// that do not apply are empty.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditedOperation {
    /// The client that has requested it.
    #[prost(message, required, tag = "1")]
    pub initiator: Initiator,
    /// Its name, such as `deploy` or `revoke-key`.
    #[prost(string, tag = "2")]
    pub name: String,
    /// The class that it concerns.
    #[prost(string, tag = "3")]
    pub class: String,
    /// The object of this class.
    #[prost(string, tag = "4")]
    pub object: String,
    /// The API key.
    #[prost(string, tag = "5")]
    pub key: String,
    /// The host; 0 for none.
    #[prost(uint64, tag = "6")]
    pub host: u64,
    /// Further properties: the text of a JSON object of up to
    /// [`crate::limits::AUDIT_DETAILS_BYTES_MAX`].
    #[prost(string, tag = "7")]
    pub details: String,
}

/// A record of the audit log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditRecord {
    /// Counts the records of the cluster from 1.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// When it was written, by the catalog's clock, in milliseconds since the Unix epoch. Never
    /// less than that of the record before.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    /// The operation.
    #[prost(message, required, tag = "3")]
    pub operation: AuditedOperation,
    /// The version of the class that the operation has deployed; 0 for none.
    #[prost(uint64, tag = "4")]
    pub version: u64,
    /// The SHA-256 of its component.
    #[prost(bytes = "bytes", tag = "5")]
    pub digest: Bytes,
}

/// Reads one page of the audit log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReadAuditLog {
    /// Only records after this number.
    #[prost(uint64, tag = "1")]
    pub after: u64,
    /// Only records before this number; 0 for all.
    #[prost(uint64, tag = "2")]
    pub before: u64,
    /// Only records from this time on, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "3")]
    pub since_ms: u64,
    /// Begin with the newest record instead of the oldest.
    #[prost(bool, tag = "4")]
    pub newest_first: bool,
    /// Maximum number of items.
    #[prost(uint32, tag = "5")]
    pub limit: u32,
    /// Only operations that concern this class; empty for all.
    #[prost(string, tag = "6")]
    pub class: String,
    /// Only operations of this [`Initiator::caller`]; empty for all.
    #[prost(string, tag = "7")]
    pub caller: String,
}

/// A page of the audit log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AuditPage {
    /// The records that match, in the requested order.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<AuditRecord>,
    /// The number of the last record that was examined. The next page begins after it.
    #[prost(uint64, tag = "2")]
    pub position: u64,
    /// There are further records, which may not match.
    #[prost(bool, tag = "3")]
    pub more: bool,
}
