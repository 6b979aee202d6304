//! The catalog for the rest of the host. [`Catalog`] reads the local copy, and sends commands to
//! the leader of the catalog's Raft group. [`crate::catalog`] decides what they do.

mod client;
mod command_router;
mod voter_changes;

pub use self::client::Catalog;
