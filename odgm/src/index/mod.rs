//! Indexes of objects, and the queries that read them.
//!
//! An index has one row for each object, whose key sorts like the object's values ([`keys`],
//! [`values`]). Each commit moves the [`rows`] of its object in its own batch, so an index is never
//! behind. `leader_tasks/index_builder.rs` proposes the entries that define an index and add the
//! existing objects to it, and [`definitions`] applies them. A [`query`] merges the rows of the
//! partitions of one log ([`query_rows`]).
//!
//! An object also has one row for each distinct element of an indexed list. These rows are in a
//! section of their own for each field. A query with `has` reads the rows of one element there, and
//! other queries read only the main section, so no query meets an object twice.
//!
//! The beginnings of the words of a text have rows like the elements of a list. A [`search`] finds
//! the objects that the rows of all its words have in common.
//!
//! Objects that are not upgraded to the state version of an index have [`outdated_rows`], and
//! objects with fields that expire have [`expiry_rows`].
//!
//! A query reads the [`query_ranges`] of its conditions; [`range_rows`] reads many of them at once.
//! The rows name [`candidates`], which a [`filter`] can still reject, and which a count can add up
//! to [`aggregates`].
//!
//! A query in a transaction also sees its [`own_writes`], and reports its [`extent`] for the
//! validation. A [`unique`] index has the same rows as any other index.

mod aggregates;
mod candidates;
mod conditions;
mod count_step;
mod definitions;
mod expiry_rows;
pub(crate) mod extent;
mod filter;
pub(crate) mod keys;
pub(crate) mod lost_values;
mod outdated_rows;
#[cfg(test)]
mod outdated_rows_tests;
pub(crate) mod own_writes;
mod prepared_objects;
pub(crate) mod query;
mod query_ranges;
mod query_rows;
mod range_rows;
pub(crate) mod rows;
#[cfg(test)]
mod rows_tests;
mod search;
pub(crate) mod state_versions;
pub(crate) mod unique;
mod values;

pub(crate) use self::definitions::{put_index_change, put_list_bits};
pub(crate) use self::values::IndexValues;
