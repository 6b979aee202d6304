//! Indexes of objects, and the queries that read them.

pub(crate) mod builder;
pub(crate) mod definitions;
pub(crate) mod keys;
pub(crate) mod query;
pub(crate) mod query_rows;
pub(crate) mod records;
pub(crate) mod rotation;
pub(crate) mod rows;
#[cfg(test)]
mod rows_tests;
pub(crate) mod values;
