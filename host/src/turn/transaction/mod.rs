//! A run of a guest: what it reads, what it has changed so far, and what it does outside its own object.
//!
//! Guests reach the grid only through [`oprc_wasm::ObjectAccess`]. [`turn_transaction`] implements it for methods and
//! [`function_access`] for functions. Every input that comes from outside the object, and every effect that leaves before
//! the commit, passes [`external_access`].

mod atomic_calls;
mod buckets;
pub(crate) mod buffered_changes;
mod callee_requests;
mod durable_calls;
pub(crate) mod emitted_events;
pub(crate) mod external_access;
pub(crate) mod external_effects;
pub(crate) mod field_expirations;
pub(crate) mod function_access;
mod guest_reads;
pub(crate) mod nested_calls;
mod object_queries;
pub(crate) mod remote_objects;
mod request_task;
pub(crate) mod sent_messages;
pub(crate) mod turn_transaction;
pub(crate) mod write_buffer;
