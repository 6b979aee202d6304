//! `oprc class export` and `oprc class import`: the objects of a class as JSON Lines.
//!
//! Both use only the REST API, so a file says nothing about storage formats or partitions.
//! `line.rs` has the format.

pub(super) mod export;
pub(super) mod import;
mod input;
mod left_out;
mod line;
mod reader;
mod writer;
