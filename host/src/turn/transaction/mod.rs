//! A run of a guest: what it reads, what it has changed so far, and what it does outside its own object.
//!
//! Guests reach the grid only through [`oprc_wasm::ObjectAccess`]. [`turn_transaction`] implements it for methods and
//! [`function_access`] for functions. Every input that comes from outside the object, and every effect that leaves before
//! the commit, passes [`external_access`].

mod atomic_calls;
pub(crate) mod buffered_changes;
mod durable_calls;
pub(crate) mod external_access;
pub(crate) mod function_access;
mod guest_reads;
mod nested_calls;
pub(crate) mod object_client;
pub(crate) mod turn_transaction;
pub(crate) mod write_buffer;
