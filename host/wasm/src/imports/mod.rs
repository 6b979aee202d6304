//! The interfaces that guests may import, except for the HTTP client.
//!
//! Each file implements one interface for the data of a store, and [`linkers`] puts them together.
//! An import parses the guest's strings into checked types. An invalid one ends the turn with a
//! problem for the caller.

mod arguments;
pub(crate) mod bindings;
mod config;
mod connections;
mod context;
mod events;
mod fields;
mod head_response;
mod keyvalue;
mod linkers;
mod logging;
mod messages;
mod objects;
mod poll;
mod primitives;
mod random;
mod request_headers;
mod sockets;
mod spin;
mod tasks;
mod tls;
mod typed_calls;
mod typed_signature;
mod wasi_p3;
mod workflows;

pub(crate) use context::identity;
pub use events::output_piece;
pub(crate) use linkers::Linkers;
pub(crate) use spin::{is_spin_interface, missing_spin_imports, with_spin_imports};
pub(crate) use typed_calls::link_typed_imports;
pub(crate) use typed_signature::{TYPED_IMPORT_HINT, TypedImport, is_typed_import};
