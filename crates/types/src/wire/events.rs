//! Events: what a commit changed, and what its guest emitted.

use bytes::Bytes;

use super::{ConnectionId, Field, GroupEnd, Notice, NoticeKind, Tag, TaskRun};
use crate::id::{ClassId, PartitionId};

/// The event of one commit. Events of a partition are numbered from 1 without gaps, in the order of
/// their commits.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Event {
    /// Its number in the partition.
    #[prost(uint64, tag = "1")]
    pub seq: u64,
    /// The id of the object.
    #[prost(string, tag = "2")]
    pub object: String,
    /// The version of the object after the commit; for a deletion, one more than the last version.
    #[prost(message, required, tag = "3")]
    pub tag: Tag,
    /// The change of the object as a whole.
    #[prost(enumeration = "ObjectAction", tag = "4")]
    pub action: i32,
    /// The changed fields, in the order of the writes; up to [`crate::limits::EVENT_CHANGES_MAX`].
    #[prost(message, repeated, tag = "5")]
    pub changes: Vec<FieldChange>,
    /// Number of changed fields that `changes` omits.
    #[prost(uint64, tag = "6")]
    pub unlisted: u64,
    /// What the guest emitted, in order.
    #[prost(message, repeated, tag = "7")]
    pub emitted: Vec<Emitted>,
    /// The notices for the object's connections, which no stream of events shows.
    #[prost(message, repeated, tag = "16")]
    pub to_connections: Vec<Emitted>,
    /// The commit has changed the open connections of the object.
    #[prost(bool, tag = "11")]
    pub connections_changed: bool,
    /// The number of the object's class.
    #[prost(message, required, tag = "8")]
    pub class: ClassId,
    /// The values of the changed fields. They are not stored: the leader adds them if the reader
    /// requests them with [`ReadEvents::values`].
    #[prost(message, optional, tag = "9")]
    pub values: Option<EventValues>,
    /// Set if `emitted` is the output of a task, and not of a turn.
    #[prost(message, optional, tag = "10")]
    pub task: Option<TaskRun>,
    /// The id of the [`super::TaskGroup`] whose output or end this is.
    #[prost(fixed64, optional, tag = "12")]
    pub group: Option<u64>,
    /// Set if the event only says that the last task of `group` has ended. It has no version then,
    /// and only the readers of the group get it.
    #[prost(message, optional, tag = "13")]
    pub group_end: Option<GroupEnd>,
    /// The values that the commit has removed from indexed fields, for the queries of live methods.
    /// No stream of events shows them. A changed field without an item here may have lost any
    /// value. `Feature::QueryOperators`.
    #[prost(message, repeated, tag = "17")]
    pub lost_values: Vec<LostValues>,
}

/// All values or list elements that an object had at one path before a commit, and has no longer.
/// `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LostValues {
    /// The field, in the form of [`crate::indexes::IndexField::path`].
    #[prost(string, tag = "1")]
    pub path: String,
    /// The result of [`crate::dependencies::lost_hashes`]. Empty if the object has lost no value.
    #[prost(fixed32, repeated, tag = "2")]
    pub hashes: Vec<u32>,
}

impl Event {
    /// Whether the event has notices for connections, and nothing for other readers.
    pub fn is_only_for_connections(&self) -> bool {
        !self.to_connections.is_empty()
            && self.emitted.is_empty()
            && self.action() == ObjectAction::None
    }
}

/// The values of the fields that a commit changed, read from one state of the object after the
/// commit.
#[derive(Clone, PartialEq, prost::Message)]
pub struct EventValues {
    /// The version that was read: that of the event or a newer one. Zeros if the object no longer
    /// exists.
    #[prost(message, required, tag = "1")]
    pub tag: Tag,
    /// Those of the changed fields that exist in this version, up to
    /// [`crate::limits::EVENT_VALUES_BYTES_MAX`].
    #[prost(message, repeated, tag = "2")]
    pub fields: Vec<Field>,
    /// The keys of the fields that exceed this limit.
    #[prost(string, repeated, tag = "3")]
    pub omitted: Vec<String>,
}

/// The change of one field.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct FieldChange {
    /// Its key.
    #[prost(string, tag = "1")]
    pub key: String,
    /// The kind of change.
    #[prost(enumeration = "FieldAction", tag = "2")]
    pub action: i32,
}

/// Data that a guest emitted.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Emitted {
    /// Its topic, which has the syntax of a field key.
    #[prost(string, tag = "1")]
    pub topic: String,
    /// Any bytes.
    #[prost(bytes = "bytes", tag = "2")]
    pub payload: Bytes,
    /// Set, in place of a topic, if it is for connections.
    #[prost(message, optional, tag = "3")]
    pub notice: Option<Notice>,
}

impl Emitted {
    /// A notice for one connection, or for all.
    pub fn for_connections(to: Option<ConnectionId>, kind: NoticeKind, payload: Bytes) -> Self {
        let kind = kind as i32;
        Self {
            topic: String::new(),
            payload,
            notice: Some(Notice { to, kind }),
        }
    }
}

/// How a commit changed an object as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ObjectAction {
    /// Fields changed.
    Update = 0,
    /// The object was created.
    Create = 1,
    /// All fields were replaced: those that `changes` does not list are deleted.
    Replace = 2,
    /// The object was deleted.
    Delete = 3,
    /// The object was deleted and created again: it has a new incarnation, at version 1.
    Recreate = 4,
    /// The object did not change; the turn only emitted data. The version is the previous one.
    None = 5,
}

impl ObjectAction {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Update => "update",
            Self::Create => "create",
            Self::Replace => "replace",
            Self::Delete => "delete",
            Self::Recreate => "recreate",
            Self::None => "none",
        }
    }
}

/// How a commit changed a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum FieldAction {
    /// An existing field was written.
    Update = 0,
    /// The field was created.
    Create = 1,
    /// The field was deleted.
    Delete = 2,
}

impl FieldAction {
    /// The name in JSON documents.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Update => "update",
            Self::Create => "create",
            Self::Delete => "delete",
        }
    }
}

/// Reads events of a class from the leader of a partition, oldest first.
#[derive(Clone, PartialEq, prost::Message)]
pub struct ReadEvents {
    /// The partition.
    #[prost(message, required, tag = "1")]
    pub partition: PartitionId,
    /// The name of the class.
    #[prost(string, tag = "2")]
    pub class: String,
    /// Return events after this number. Absent: return no events, only the end of the log.
    #[prost(uint64, optional, tag = "3")]
    pub after: Option<u64>,
    /// Only events of objects whose ids have this prefix; empty for all.
    #[prost(string, tag = "4")]
    pub prefix: String,
    /// Only events of the object whose id equals `prefix`.
    #[prost(bool, tag = "5")]
    pub exact: bool,
    /// How long to wait for an event if there is none.
    #[prost(uint64, tag = "6")]
    pub wait_ms: u64,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "7")]
    pub revision: u64,
    /// Add [`Event::values`].
    #[prost(bool, tag = "8")]
    pub values: bool,
    /// If it is not empty, the events contain only which objects changed, and what concerns the
    /// field with this key: its change, its lost values, and in [`Event::values`] its value.
    #[prost(string, tag = "15")]
    pub field: String,
}

/// The result of [`ReadEvents`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct EventPage {
    /// Oldest first. A page is limited in size, so there may be more events.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<Event>,
    /// All requested events up to this number are in `items`, except those in a gap. The next read
    /// continues after it.
    #[prost(uint64, tag = "2")]
    pub read_up_to: u64,
    /// The events after the requested number, up to this one, are no longer in the log. The items
    /// follow the gap.
    #[prost(uint64, optional, tag = "3")]
    pub gap: Option<u64>,
    /// More events are available now.
    #[prost(bool, tag = "4")]
    pub more: bool,
    /// The tasks of the object that run at `read_up_to` and have output. Only for a read with
    /// `exact` and without `after`.
    #[prost(message, repeated, tag = "5")]
    pub running: Vec<OutputStart>,
}

/// Where the output of a running task begins in the event log.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct OutputStart {
    /// The task and its attempt.
    #[prost(message, required, tag = "1")]
    pub task: TaskRun,
    /// All its output follows the event with this number, and none of an earlier task with the same
    /// key does.
    #[prost(uint64, tag = "2")]
    pub after: u64,
}
