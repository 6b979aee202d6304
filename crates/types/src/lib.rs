//! The contract between all parts of oprc: identifiers, the catalog, the manifest, limits, errors
//! and the messages that nodes exchange.
//!
//! Everything here is data and pure functions: no I/O, no async code, no dependency on other crates
//! of the workspace. Where to look first:
//! - [`wire`] has the operations of a host and their results.
//! - [`catalog`] has nodes, grids and classes, and finds the partition of an object.
//! - [`error`] has the table of error codes with their HTTP and gRPC status.
//! - [`limits`] has all limits that more than one crate uses.

/// Makes Cargo rebuild the workspace in another clone; see `.cargo/config.toml`.
const _: Option<&str> = option_env!("OPRC_CHECKOUT");

pub mod access;
pub mod audit;
mod backoff;
pub mod catalog;
pub mod clock;
pub mod consent;
pub mod dependencies;
pub mod egress;
pub mod error;
pub mod events;
pub mod export_line;
pub mod float;
pub mod future;
#[cfg(test)]
mod fuzz_tests;
pub mod handover;
mod http_table;
pub mod id;
pub mod indexes;
pub mod invocation_id;
pub mod json;
pub mod key_range;
pub mod limits;
pub mod loopback;
pub mod loose_names;
pub mod manifest;
pub mod mcp;
pub mod ordered_text;
pub mod path_segment;
pub mod plain_json;
pub mod portable_json;
pub mod printable;
pub mod rate_limits;
pub mod read_set;
pub mod scalar;
pub mod schedules;
pub mod schema;
pub mod text;
pub mod triggers;
pub mod version;
mod web_socket_methods;
pub mod wire;
pub mod wit_types;

pub use backoff::Backoff;

/// The text of the WIT package `oprc:odgm`, which guests import.
pub const WIT_PACKAGE: &str = include_str!("../../../wit/odgm.wit");
