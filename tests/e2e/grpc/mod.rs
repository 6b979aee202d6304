//! The gRPC interface.

mod access;
mod calls;
mod errors;
mod events;
mod objects;
mod protocol;
pub(crate) mod speed;
