//! Direct access to objects: their fields and timers, listings and queries.

pub(crate) mod fields;
pub(crate) mod query;
pub(crate) mod whole;
