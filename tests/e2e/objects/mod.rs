//! Clients read, write, list and query objects without calling a method.

mod bulk_writes;
mod conditional_create;
mod edits;
mod expiry;
pub(crate) mod expiry_of_values;
mod json_forms;
mod large_writes;
mod lifetimes;
mod listing;
mod listing_fields;
mod model_based;
mod preconditions;
pub(crate) mod queries;
mod queries_cost;
mod queries_crashes;
mod queries_hints;
mod queries_initial_values;
mod queries_json;
mod queries_scans;
mod queries_splits;
mod queries_sqlite;
mod queries_translations;
mod queries_words;
mod recreation;
mod size;
pub(crate) mod walks;
