//! The parts of a query that go beyond the range of an index: listed objects, filters and
//! aggregates. All of them belong to `Feature::QueryOperators`.

use super::Condition;
use crate::catalog::FieldRule;
use crate::id::PartitionId;

/// The objects that a query reads by their ids. `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListedObjects {
    /// In the order of their ranks.
    #[prost(message, repeated, tag = "1")]
    pub items: Vec<ListedObject>,
}

/// An object that need not exist. `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ListedObject {
    /// A valid id.
    #[prost(string, tag = "1")]
    pub id: String,
    /// The partition that would store the object.
    #[prost(message, required, tag = "2")]
    pub partition: PartitionId,
    /// Its position in the caller's list, which orders a result that has no other order.
    #[prost(uint32, tag = "3")]
    pub rank: u32,
}

/// A predicate on an object. The default matches all objects. `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Filter {
    /// How `conditions` and `parts` are joined.
    #[prost(enumeration = "FilterKind", tag = "1")]
    pub kind: i32,
    /// Conditions on single fields.
    #[prost(message, repeated, tag = "2")]
    pub conditions: Vec<Condition>,
    /// Nested filters.
    #[prost(message, repeated, tag = "3")]
    pub parts: Vec<Filter>,
}

/// How many of the conditions and parts of a [`Filter`] must hold. `Feature::QueryOperators`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum FilterKind {
    /// All of them.
    All = 0,
    /// At least one of them.
    Any = 1,
    /// Fewer than all of them.
    NotAll = 2,
}

impl Filter {
    /// Whether it has neither conditions nor parts.
    pub fn is_empty(&self) -> bool {
        self.conditions.is_empty() && self.parts.is_empty()
    }

    /// The number of its conditions on all levels. An empty part counts as a condition.
    pub fn size(&self) -> usize {
        let nested = self.parts.iter().map(|part| part.size().max(1));
        self.conditions.len() + nested.sum::<usize>()
    }

    /// The conditions of the filter and of all its parts.
    pub fn all_conditions(&self) -> Vec<&Condition> {
        let nested = self.parts.iter().flat_map(Self::all_conditions);
        self.conditions.iter().chain(nested).collect()
    }
}

/// A field that a query reads from objects, with the rules that an index would have for it.
/// `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ComparedField {
    /// See [`crate::indexes::IndexField::path`].
    #[prost(string, tag = "1")]
    pub path: String,
    /// Its values are times.
    #[prost(bool, tag = "2")]
    pub is_time: bool,
    /// Its default and its collation.
    #[prost(message, required, tag = "3")]
    pub rule: FieldRule,
}

/// What hosts compute for each group of objects. Each string is the path of a field.
/// `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Aggregates {
    /// The objects of a group have equal values, or an equal element, in each of these fields.
    #[prost(string, repeated, tag = "1")]
    pub group_by: Vec<String>,
    /// The fields whose sums or averages are wanted.
    #[prost(string, repeated, tag = "2")]
    pub sums: Vec<String>,
    /// The fields whose least values are wanted.
    #[prost(string, repeated, tag = "3")]
    pub minima: Vec<String>,
    /// The fields whose greatest values are wanted.
    #[prost(string, repeated, tag = "4")]
    pub maxima: Vec<String>,
}

impl Aggregates {
    /// The paths of all fields. A path can repeat.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        let lists = [&self.group_by, &self.sums, &self.minima, &self.maxima];
        lists.into_iter().flatten().map(String::as_str)
    }
}

/// The [`Aggregates`] of some objects of one group. Each list has one item for each field of the
/// request. `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct GroupTotals {
    /// The values that the objects have in common.
    #[prost(message, repeated, tag = "1")]
    pub key: Vec<SortedValue>,
    /// The number of objects.
    #[prost(uint64, tag = "2")]
    pub count: u64,
    /// See [`Aggregates::sums`].
    #[prost(message, repeated, tag = "3")]
    pub sums: Vec<PartialSum>,
    /// See [`Aggregates::minima`].
    #[prost(message, repeated, tag = "4")]
    pub minima: Vec<SortedValue>,
    /// See [`Aggregates::maxima`].
    #[prost(message, repeated, tag = "5")]
    pub maxima: Vec<SortedValue>,
}

/// A value with its position in the order of its field. The default stands for no value.
/// `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct SortedValue {
    /// See [`crate::indexes::value_keys`].
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The value as an object has stored it.
    #[prost(string, tag = "2")]
    pub json: String,
}

/// The sum of the values of one field that are not null. `Feature::QueryOperators`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct PartialSum {
    /// The exact sum as a decimal number.
    #[prost(string, tag = "1")]
    pub total: String,
    /// The number of values.
    #[prost(uint64, tag = "2")]
    pub values: u64,
}
