//! Objects and their fields.

pub(crate) mod cache;
pub(crate) mod cached_records;
pub(crate) mod cached_state;
pub(crate) mod field_range;
pub(crate) mod field_times;
pub(crate) mod garbage_collector;
#[cfg(test)]
mod large_value_tests;
pub(crate) mod reader;
#[cfg(test)]
mod reader_tests;
