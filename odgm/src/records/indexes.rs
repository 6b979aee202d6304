//! The indexes of a class in a partition.

use bytes::Bytes;
use oprc_types::catalog::Index;
use oprc_types::id::ClassId;
use oprc_types::wire::{FieldWrite, Tag};

use super::commit::Change;

/// The indexes that a partition has for a class. Absent if it has none.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct ClassIndexes {
    /// In the order of the manifest.
    #[prost(message, repeated, tag = "1")]
    pub(crate) items: Vec<StoredIndex>,
}

/// An index of a class in a partition. Each commit updates its rows, also while it is being built.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct StoredIndex {
    /// Names its rows; never used again in the partition.
    #[prost(uint64, tag = "1")]
    pub(crate) number: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) definition: Index,
    /// It has all objects.
    #[prost(bool, tag = "3")]
    pub(crate) is_built: bool,
    /// It has all objects up to this id.
    #[prost(string, tag = "4")]
    pub(crate) built_through: String,
    /// Two bits for each field, from the lowest on: a row has had a list there, and a row has had a
    /// list that is too long for a row each. In an index with rules, the next two bits tell that a
    /// field has had an expiry, and that an object has lacked a computed field. One bit for each
    /// field follows, which tells that a row has had no list. A bit is never cleared. A query
    /// searches for such rows only if their bit is set.
    #[prost(uint32, tag = "5")]
    pub(crate) list_bits: u32,
}

/// Changes the indexes of a class.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct IndexChange {
    /// The class's number.
    #[prost(message, required, tag = "1")]
    pub(crate) class: ClassId,
    /// `None` if this build does not know the operation.
    #[prost(oneof = "IndexOperation", tags = "2, 3, 4")]
    pub(crate) operation: Option<IndexOperation>,
}

/// The content of an [`IndexChange`].
#[derive(Clone, PartialEq, prost::Oneof)]
pub(crate) enum IndexOperation {
    #[prost(message, tag = "2")]
    Define(DefineIndexes),
    #[prost(message, tag = "3")]
    Build(BuildIndex),
    #[prost(message, tag = "4")]
    Prepare(PrepareRows),
}

/// Sets the indexes of a class. Those that it had before keep their rows.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct DefineIndexes {
    /// The revision of the class that has these indexes. The entry has no effect after one of a
    /// newer revision.
    #[prost(uint64, tag = "1")]
    pub(crate) revision: u64,
    #[prost(message, repeated, tag = "2")]
    pub(crate) indexes: Vec<Index>,
}

/// Adds objects to an index. The leader lists them, and `apply` takes their values from the state.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct BuildIndex {
    /// See [`StoredIndex::number`].
    #[prost(uint64, tag = "1")]
    pub(crate) index: u64,
    /// The ids of the next objects, in order.
    #[prost(string, repeated, tag = "2")]
    pub(crate) objects: Vec<String>,
    /// The class has no objects after these.
    #[prost(bool, tag = "3")]
    pub(crate) is_last: bool,
}

/// Gives outdated objects the rows that they will have after their upgrade.
#[derive(Clone, PartialEq, prost::Message)]
pub struct PrepareRows {
    /// The indexes of the next state version. Those that the partition lacks are ignored.
    #[prost(message, repeated, tag = "1")]
    pub indexes: Vec<Index>,
    /// Identifies the code, the configuration, the clock and the random numbers with which the
    /// upgrade hook has run. Only hosts interpret it.
    #[prost(bytes = "bytes", tag = "2")]
    pub hook: Bytes,
    /// What it would do to each object.
    #[prost(message, repeated, tag = "3")]
    pub upgrades: Vec<TriedUpgrade>,
    /// The indexes answer queries for another hook, which may remain. So an object keeps its rows
    /// only if both hooks give the same ones, and is stale otherwise.
    #[prost(bool, tag = "4")]
    pub is_serving: bool,
}

/// What the upgrade of an object would change. The members are those of a [`crate::Commit`].
#[derive(Clone, PartialEq, prost::Message)]
pub struct TriedUpgrade {
    /// The object's id.
    #[prost(string, tag = "1")]
    pub object: String,
    /// The version that the hook has read. The upgrade is ignored if the object has another one.
    #[prost(message, required, tag = "2")]
    pub base: Tag,
    /// What happens to the object as a whole.
    #[prost(enumeration = "Change", tag = "3")]
    pub change: i32,
    /// Only the writes to indexed fields.
    #[prost(message, repeated, tag = "4")]
    pub writes: Vec<FieldWrite>,
    /// The collections that are cleared before the writes.
    #[prost(string, repeated, tag = "5")]
    pub cleared: Vec<String>,
    /// The trial does not tell what the upgrade will do, so the object is stale.
    #[prost(bool, tag = "6")]
    pub is_unknown: bool,
}

/// The rows that [`PrepareRows`] has given an object in one index.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct PreparedRows {
    #[prost(string, tag = "1")]
    pub(crate) object: String,
    /// See [`PrepareRows::hook`].
    #[prost(bytes = "bytes", tag = "2")]
    pub(crate) hook: Bytes,
    /// The section and the values of each row.
    #[prost(bytes = "vec", repeated, tag = "3")]
    pub(crate) rows: Vec<Vec<u8>>,
}

/// The value of a row: the id of its object, and then a zero and its version if the row has that.
/// Ids contain no zero.
pub(crate) fn row_value(object: &str, tag: Option<Tag>) -> Vec<u8> {
    let tag = tag.map(|tag| [&[0], &*prost::Message::encode_to_vec(&tag)].concat());
    [object.as_bytes(), &tag.unwrap_or_default()].concat()
}

/// Reads a [`row_value`]. `None` if it is damaged.
pub(crate) fn parse_row_value(value: &[u8]) -> Option<(&str, Option<Tag>)> {
    let mut parts = value.splitn(2, |byte| *byte == 0);
    let object = std::str::from_utf8(parts.next()?).ok()?;
    let tag = parts.next().map(prost::Message::decode).transpose().ok()?;
    Some((object, tag))
}
