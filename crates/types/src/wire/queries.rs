//! Queries for objects by the values of their fields.

use bytes::Bytes;

use super::query_operators::{Aggregates, ComparedField, Filter, GroupTotals, ListedObjects};
use super::{Condition, Consistency, Field, ObjectEntry};
use crate::catalog::Index;
use crate::id::{ClassId, PartitionId};

/// Finds one page of a class's objects in the partitions of one group, in the order of an index.
#[derive(Clone, PartialEq, prost::Message)]
#[allow(
    clippy::struct_excessive_bools,
    reason = "independent flags on the wire"
)]
pub struct QueryObjects {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The partitions. The host reads the first one, and those of the others that share its group:
    /// see [`QueryPage::skipped`]. A scan reads only the first one.
    #[prost(message, repeated, tag = "2")]
    pub partitions: Vec<PartitionId>,
    /// The index to read, as the caller knows it.
    #[prost(message, required, tag = "3")]
    pub index: Index,
    /// Conditions for the first fields of the index. Objects meet all of them.
    #[prost(message, repeated, tag = "4")]
    pub conditions: Vec<Condition>,
    /// Read the index from its end to its beginning.
    #[prost(bool, tag = "5")]
    pub is_reversed: bool,
    /// Only objects after this [`QueryMatch::position`]; empty for all.
    #[prost(bytes = "bytes", tag = "6")]
    pub after: Bytes,
    /// Maximum number of items. 0 stands for [`QueryPurpose::IndexState`].
    #[prost(uint32, tag = "7")]
    pub limit: u32,
    /// What the read is guaranteed to see.
    #[prost(enumeration = "Consistency", tag = "8")]
    pub consistency: i32,
    /// See [`super::Invoke::revision`].
    #[prost(uint64, tag = "9")]
    pub revision: u64,
    /// Keys of the fields to return with each object.
    #[prost(string, repeated, tag = "10")]
    pub fields: Vec<String>,
    /// The class does not have [`Self::index`]. The partition computes its rows from the objects,
    /// if there are few.
    #[prost(bool, tag = "11")]
    pub is_scan: bool,
    /// See [`super::Invoke::class_id`].
    #[prost(message, required, tag = "12")]
    pub class_id: ClassId,
    /// The session that the read belongs to. `Feature::ReadSessions`.
    #[prost(message, optional, boxed, tag = "20")]
    pub session: Option<Box<super::ReadSession>>,
    /// Set if the query looks for the objects with some unique keys. `Feature::UniqueIndexes`.
    #[prost(message, optional, boxed, tag = "21")]
    pub probe: Option<Box<super::ProbeKeys>>,
    /// The query lists all keys of a unique index. `Feature::UniqueIndexes`.
    #[prost(bool, tag = "22")]
    pub lists_keys: bool,
    /// The [computed paths](crate::indexes::ComputedPath) in `fields`. An object that lacks such a
    /// value is upgraded before it is returned. `Feature::IndexRules`.
    #[prost(string, repeated, tag = "23")]
    pub computed_fields: Vec<String>,
    /// The query reads these objects, and no index. [`Self::index`] has only the fields of the
    /// order. `Feature::QueryOperators`.
    #[prost(message, optional, boxed, tag = "24")]
    pub listed: Option<Box<ListedObjects>>,
    /// Each object that meets the conditions must also pass it. `Feature::QueryOperators`.
    #[prost(message, optional, boxed, tag = "25")]
    pub filter: Option<Box<Filter>>,
    /// What a count computes for each group of objects. `Feature::QueryOperators`.
    #[prost(message, optional, boxed, tag = "26")]
    pub aggregates: Option<Box<Aggregates>>,
    /// The fields of `filter` and `aggregates`. `Feature::QueryOperators`.
    #[prost(message, repeated, tag = "27")]
    pub compared: Vec<ComparedField>,
    /// The rows of the alternatives of a condition are merged by the rest of their keys. A position
    /// then lacks the values that the conditions select. `Feature::QueryOperators`.
    #[prost(bool, tag = "28")]
    pub is_merged: bool,
    /// A count may read one partition after the other, which is faster than a merge: see
    /// [`QueryCount::unfinished`]. `Feature::QueryOperators`.
    #[prost(bool, tag = "29")]
    pub is_by_partition: bool,
}

/// What a [`QueryObjects`] asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryPurpose<'q> {
    /// The objects that meet the conditions, in the current state version of the class.
    Objects,
    /// Only whether exactly this index is built.
    IndexState,
    /// The objects that have these keys in a unique index. [`QueryMatch::position`] is the key.
    Probe(&'q super::ProbeKeys),
    /// All objects that have a key in a unique index, once the commits in flight have ended.
    /// [`QueryMatch::position`] begins with the key.
    Keys,
}

impl QueryObjects {
    /// A query that asks only whether `index` is built.
    pub fn of_index_state(class: String, index: Index) -> Self {
        Self {
            class,
            index,
            ..Self::default()
        }
    }

    /// What the query asks.
    pub fn purpose(&self) -> QueryPurpose<'_> {
        match &self.probe {
            Some(probe) => QueryPurpose::Probe(probe),
            None if self.lists_keys => QueryPurpose::Keys,
            None if self.limit == 0 => QueryPurpose::IndexState,
            None => QueryPurpose::Objects,
        }
    }

    /// Whether a condition searches for words.
    pub fn is_search(&self) -> bool {
        self.conditions.iter().any(Condition::is_search)
    }

    /// The condition with `in` or `has_any`. A query has at most one.
    pub fn alternatives(&self) -> Option<&Condition> {
        let mut conditions = self.conditions.iter();
        conditions.find(|condition| condition.operator().has_alternatives())
    }
}

/// A page of objects that a query has found.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueryPage {
    /// In the order of the query.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<QueryMatch>,
    /// There are more after the last item.
    #[prost(bool, tag = "2")]
    pub more: bool,
    /// See [`super::Object::stale_ms`].
    #[prost(uint64, optional, tag = "3")]
    pub stale_ms: Option<u64>,
    /// The partitions have the whole index. Otherwise there are no items: one still builds the
    /// index, or has too many objects for a scan.
    #[prost(bool, tag = "4")]
    pub is_built: bool,
    /// Requested partitions that the host has not read, for example because they have moved to
    /// another group. The caller requests them again. The first partition of a request is never
    /// among them.
    #[prost(message, repeated, tag = "5")]
    pub skipped: Vec<PartitionId>,
    /// The number of objects that the filter has examined. A host stops after one more than
    /// [`crate::limits::FILTER_OBJECTS_MAX`]. `Feature::QueryOperators`.
    #[prost(uint64, tag = "6")]
    pub examined: u64,
    /// The time until the first field expires that the filter has read, in milliseconds.
    /// `Feature::QueryOperators`.
    #[prost(uint64, optional, tag = "7")]
    pub expires_in_ms: Option<u64>,
}

/// An object that a query has found.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueryMatch {
    /// The object.
    #[prost(message, required, tag = "1")]
    pub object: ObjectEntry,
    /// Its position in the result. Positions from all partitions ascend in the order of the query.
    #[prost(bytes = "bytes", tag = "2")]
    pub position: Bytes,
    /// The requested fields that the object has.
    #[prost(message, repeated, tag = "3")]
    pub fields: Vec<Field>,
    /// Keys of large fields that a host of cluster version 32 or earlier has left out.
    #[prost(string, repeated, tag = "4")]
    pub omitted: Vec<String>,
    /// Size of the omitted values. The host has read them, so they count for the size of a page.
    #[prost(uint32, tag = "5")]
    pub omitted_bytes: u32,
    /// The time until the first field expires that the query has compared or returned, in
    /// milliseconds. `Feature::ExpiringReads`.
    #[prost(uint64, optional, tag = "6")]
    pub expires_in_ms: Option<u64>,
}

/// Counts the objects that a query finds.
#[derive(Debug, Clone)]
pub struct CountObjects(pub QueryObjects);

impl From<CountObjects> for QueryObjects {
    fn from(request: CountObjects) -> Self {
        request.0
    }
}

/// The number of objects that a query has found.
#[derive(Clone, PartialEq, prost::Message)]
pub struct QueryCount {
    /// The number of objects from the query's position on, up to its limit.
    #[prost(uint64, tag = "1")]
    pub count: u64,
    /// The [`QueryMatch::position`] of the last examined object; empty if there are no more.
    #[prost(bytes = "bytes", tag = "2")]
    pub last: Bytes,
    /// See [`super::Object::stale_ms`].
    #[prost(uint64, optional, tag = "3")]
    pub stale_ms: Option<u64>,
    /// See [`QueryPage::is_built`].
    #[prost(bool, tag = "4")]
    pub is_built: bool,
    /// See [`QueryPage::skipped`].
    #[prost(message, repeated, tag = "5")]
    pub skipped: Vec<PartitionId>,
    /// See [`QueryPage::examined`]. `Feature::QueryOperators`.
    #[prost(uint64, tag = "6")]
    pub examined: u64,
    /// The time until the first field expires that the count has read, in milliseconds.
    /// `Feature::QueryOperators`.
    #[prost(uint64, optional, tag = "7")]
    pub expires_in_ms: Option<u64>,
    /// The [`QueryObjects::aggregates`] of the counted objects. `Feature::QueryOperators`.
    #[prost(message, repeated, tag = "8")]
    pub groups: Vec<GroupTotals>,
    /// If set, only this partition has more objects after `last`. The other partitions are counted
    /// to their end, or skipped. `Feature::QueryOperators`.
    #[prost(message, optional, tag = "9")]
    pub unfinished: Option<PartitionId>,
}
