//! Indexes of objects, and the queries that read them.
//!
//! An index has one row for each object, whose key sorts like the object's values ([`keys`], [`values`]). Each commit moves the
//! [`rows`] of its object in its own batch, so an index is never behind. The leader's [`builder`] proposes the entries that define
//! an index and add the existing objects to it, and [`definitions`] applies them. A [`query`] merges the rows of the partitions of
//! one log ([`query_rows`]).

mod builder;
mod definitions;
pub(crate) mod keys;
pub(crate) mod query;
mod query_rows;
pub(crate) mod records;
pub(crate) mod rows;
#[cfg(test)]
mod rows_tests;
mod values;

pub(crate) use self::builder::maintain_indexes;
pub(crate) use self::definitions::put_index_change;
