//! The interfaces that guests may import, except for HTTP.
//!
//! Each file implements one interface for the data of a store, and [`linkers`] puts them together. An import parses the guest's
//! strings into checked types. An invalid one ends the turn with a problem for the caller.

mod arguments;
pub(crate) mod bindings;
mod config;
mod context;
mod fields;
mod keyvalue;
pub(crate) mod linkers;
mod logging;
mod messages;
mod objects;
mod poll;
pub(crate) mod spin;
mod wasi_p3;
