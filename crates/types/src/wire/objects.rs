//! Reading, writing and listing objects and fields.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::Consistency;
use crate::error::Problem;
use crate::id::{ClassId, PartitionId};

/// Reads an object with all its fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ObjectAddress {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// What the read is guaranteed to see.
    #[prost(enumeration = "Consistency", tag = "3")]
    pub consistency: i32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "4")]
    pub revision: u64,
}

/// The version of an object, which its `ETag` represents.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Message)]
pub struct Tag {
    /// The Raft index at which the object was created.
    #[prost(uint64, tag = "1")]
    pub incarnation: u64,
    /// Counts the commits from 1.
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

/// The conditions of a write.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Precondition {
    /// `If-None-Match: *`: the object must not exist.
    #[prost(bool, tag = "1")]
    pub absent: bool,
    /// `If-Match: *`: the object must exist.
    #[prost(bool, tag = "2")]
    pub present: bool,
    /// `If-Match` with tags: the object must have one of these versions. Empty for no such
    /// condition.
    #[prost(message, repeated, tag = "3")]
    pub tags: Vec<Tag>,
}

/// A write of a client to an object.
#[derive(Clone, PartialEq, prost::Message)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent flags of a message"
)]
pub struct WriteObject {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The conditions of the write.
    #[prost(message, optional, tag = "3")]
    pub precondition: Option<Precondition>,
    /// What happens to fields that `fields` does not list.
    #[prost(enumeration = "WriteMode", tag = "4")]
    pub mode: i32,
    /// The fields to set. A field without a value is deleted.
    #[prost(message, repeated, tag = "5")]
    pub fields: Vec<FieldWrite>,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "6")]
    pub revision: u64,
    /// The id of the write. A retry with the same id has no second effect.
    #[prost(string, tag = "7")]
    pub invocation: String,
    /// See [`super::Invoke::keyed`].
    #[prost(bool, tag = "8")]
    pub keyed: bool,
    /// How the host confirms the result of a write that changes nothing.
    #[prost(enumeration = "Consistency", tag = "9")]
    pub consistency: i32,
    /// See [`super::Invoke::class_id`].
    #[prost(message, required, tag = "10")]
    pub class_id: ClassId,
    /// When some of `fields` expire, in milliseconds since the Unix epoch, or [`Self::NEVER`]. The
    /// other written fields do not expire.
    #[prost(btree_map = "string, uint64", tag = "11")]
    pub expires_at_ms: BTreeMap<String, u64>,
    /// When the object expires, in place of the time that `expire_after_hours` would give it.
    #[prost(uint64, optional, tag = "12")]
    pub object_expires_at_ms: Option<u64>,
    /// The values are not checked against the state that the class declares.
    #[prost(bool, tag = "13")]
    pub force: bool,
    /// The write fires no triggers. Needs `Feature::ObjectCopies`.
    #[prost(bool, tag = "17")]
    pub skips_triggers: bool,
    /// The values come from a backup or an export, so the check accepts all that a method of the
    /// class can store. Needs `Feature::StoredValueChecks`.
    #[prost(bool, tag = "20")]
    pub is_lenient: bool,
}

impl WriteObject {
    /// In [`Self::expires_at_ms`], removes the time of a field.
    pub const NEVER: u64 = u64::MAX;
}

/// Writes to different objects. Each write is a separate turn. The host fails the whole
/// request unless it leads the partition of the first object. `Feature::BulkTransfers`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct WriteObjects {
    /// The writes.
    #[prost(message, repeated, tag = "1")]
    pub writes: Vec<WriteObject>,
}

/// The result of [`WriteObjects`]. `Feature::BulkTransfers`.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FailedWrites {
    /// The problems by the positions of their writes, counted from 0. All other writes have
    /// succeeded.
    #[prost(btree_map = "uint32, message", tag = "1")]
    pub problems: BTreeMap<u32, Problem>,
}

/// How a write treats the fields that it does not list.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum WriteMode {
    /// They remain.
    Merge = 0,
    /// They are deleted.
    Replace = 1,
    /// The object is deleted; `fields` is empty.
    Delete = 2,
    /// They remain, and deleting a missing field fails with `not-found`.
    DeleteField = 3,
    /// Like `Delete`, and the object's history becomes unreadable. The object need not exist.
    Erase = 4,
}

impl WriteMode {
    /// The mode that deletes an object, with or without its history.
    pub const fn of_deletion(erases: bool) -> Self {
        if erases { Self::Erase } else { Self::Delete }
    }

    /// Whether the write deletes the whole object.
    pub const fn deletes_object(self) -> bool {
        matches!(self, Self::Delete | Self::Erase)
    }
}

/// A new value of a field.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FieldWrite {
    /// Its key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Its value; absent to delete the field.
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub value: Option<Bytes>,
}

/// The result of a write.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Written {
    /// The version of the object after the write; absent if it was deleted.
    #[prost(message, optional, tag = "1")]
    pub tag: Option<Tag>,
    /// The write created the object.
    #[prost(bool, tag = "2")]
    pub created: bool,
    /// See [`super::Invoked::replayed`].
    #[prost(bool, tag = "3")]
    pub replayed: bool,
    /// The write is a deletion that takes effect when the object's workflows have ended.
    #[prost(bool, tag = "4")]
    pub is_deferred: bool,
    /// The first of the workflows that it still waits for. They are not stored with the outcome.
    #[prost(message, repeated, tag = "5")]
    pub workflows: Vec<AwaitedWorkflow>,
}

/// A workflow that the deletion of its object waits for.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct AwaitedWorkflow {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its method.
    #[prost(string, tag = "2")]
    pub method: String,
    /// It needs an operator, unless the cancellation ends the step at which it is paused.
    #[prost(bool, tag = "3")]
    pub is_paused: bool,
}

/// An object with all its fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Object {
    /// Its version.
    #[prost(message, required, tag = "1")]
    pub tag: Tag,
    /// Its fields in key order.
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
    /// For [`Consistency::Stale`]: changes that were acknowledged in the last `stale_ms`
    /// milliseconds may be missing. Absent if that time is unknown.
    #[prost(uint64, optional, tag = "3")]
    pub stale_ms: Option<u64>,
}

/// A field.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Field {
    /// Its key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// Its value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
}

/// Reads one field.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadField {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The key of the field.
    #[prost(string, tag = "3")]
    pub key: String,
    /// What the read is guaranteed to see.
    #[prost(enumeration = "Consistency", tag = "4")]
    pub consistency: i32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "5")]
    pub revision: u64,
    /// See [`super::Invoke::class_id`].
    #[prost(message, required, tag = "6")]
    pub class_id: ClassId,
    /// The session that the read belongs to. `Feature::ReadSessions`.
    #[prost(message, optional, boxed, tag = "20")]
    pub session: Option<Box<super::ReadSession>>,
}

/// The value of a field.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FieldRead {
    /// The version of its object.
    #[prost(message, required, tag = "1")]
    pub tag: Tag,
    /// The value.
    #[prost(bytes = "bytes", tag = "2")]
    pub value: Bytes,
    /// See [`Object::stale_ms`].
    #[prost(uint64, optional, tag = "3")]
    pub stale_ms: Option<u64>,
    /// The time until the field expires, in milliseconds. `Feature::ExpiringReads`.
    #[prost(uint64, optional, tag = "4")]
    pub expires_in_ms: Option<u64>,
}

/// Lists one page of an object's fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListFields {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// Only keys with this prefix.
    #[prost(string, tag = "3")]
    pub prefix: String,
    /// Only keys after this one; empty for all.
    #[prost(string, tag = "4")]
    pub after: String,
    /// Maximum number of items.
    #[prost(uint32, tag = "5")]
    pub limit: u32,
    /// What the read is guaranteed to see.
    #[prost(enumeration = "Consistency", tag = "6")]
    pub consistency: i32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "7")]
    pub revision: u64,
    /// See [`super::Invoke::class_id`].
    #[prost(message, required, tag = "8")]
    pub class_id: ClassId,
    /// The last page has [`FieldPage::timers`]. Needs `Feature::ObjectCopies`.
    #[prost(bool, tag = "9")]
    pub counts_timers: bool,
}

/// A page of fields.
#[derive(Clone, PartialEq, prost::Message)]
pub struct FieldPage {
    /// The version of the object.
    #[prost(message, required, tag = "1")]
    pub tag: Tag,
    /// In key order.
    #[prost(message, repeated, tag = "2")]
    pub items: Vec<Field>,
    /// There are more after the last item.
    #[prost(bool, tag = "3")]
    pub more: bool,
    /// See [`Object::stale_ms`].
    #[prost(uint64, optional, tag = "4")]
    pub stale_ms: Option<u64>,
    /// When those of `items` expire that have a time, in milliseconds since the Unix epoch.
    #[prost(btree_map = "string, uint64", tag = "5")]
    pub expires_at_ms: BTreeMap<String, u64>,
    /// When the object expires unless it is written before.
    #[prost(uint64, optional, tag = "6")]
    pub object_expires_at_ms: Option<u64>,
    /// The number of timers and delayed messages that the object's methods have set, if
    /// [`ListFields::counts_timers`] asks for it. Needs `Feature::ObjectCopies`.
    #[prost(uint64, optional, tag = "9")]
    pub timers: Option<u64>,
}

/// Lists one page of the objects of a class in one partition.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ListObjects {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The partition.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// Only ids with this prefix.
    #[prost(string, tag = "3")]
    pub prefix: String,
    /// Only ids after this one; empty for all.
    #[prost(string, tag = "4")]
    pub after: String,
    /// Maximum number of items.
    #[prost(uint32, tag = "5")]
    pub limit: u32,
    /// What the read is guaranteed to see.
    #[prost(enumeration = "Consistency", tag = "6")]
    pub consistency: i32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "7")]
    pub revision: u64,
    /// See [`super::Invoke::class_id`].
    #[prost(message, required, tag = "8")]
    pub class_id: ClassId,
    /// The session that the read belongs to. `Feature::ReadSessions`.
    #[prost(message, optional, boxed, tag = "20")]
    pub session: Option<Box<super::ReadSession>>,
}

/// A page of objects.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ObjectPage {
    /// In id order.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<ObjectEntry>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// See [`Object::stale_ms`].
    #[prost(uint64, optional, tag = "3")]
    pub stale_ms: Option<u64>,
}

/// An object in a list.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ObjectEntry {
    /// Its id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// Its version.
    #[prost(message, required, tag = "2")]
    pub tag: Tag,
}
