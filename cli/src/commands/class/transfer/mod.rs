//! `oprc class export` and `oprc class import`: the objects of a class as JSON Lines or a table.
//!
//! Both use only the REST API, so a file says nothing about storage formats or partitions.
//! `line.rs` has the format, and `table` converts it.

mod bulk;
pub(super) mod export;
mod format;
pub(super) mod import;
mod input;
mod json_array;
mod left_out;
mod line;
mod object;
mod read_error;
mod reader;
mod selection;
mod source;
mod table;
mod writer;
