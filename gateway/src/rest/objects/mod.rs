//! Direct access to objects: their fields and timers, listings and queries.

pub(crate) mod export;
pub(crate) mod fields;
pub(crate) mod query;
mod query_schema;
pub(crate) mod whole;
