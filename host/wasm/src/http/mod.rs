//! `wasi:http` for guests, in WASI 0.2 and 0.3.
//!
//! A request that a guest sends passes these modules:
//! 1. [`outgoing_handler`] checks it, adds the host's headers, and waits for the output gate. [`turn_state`] adapts it to WASI 0.3.
//! 2. [`recording`] answers it from the journal of a durable turn, or records its response there.
//! 3. [`client`] takes a slot of the host, [`connect`] applies the egress policy to the addresses, and [`exchange`] speaks HTTP.
//!
//! [`incoming_handler`] serves requests with a class's own handler, and [`async_handler`] adapts it to WASI 0.3.

mod async_handler;
mod client;
mod connect;
mod exchange;
mod handler_streams;
mod head_response;
mod incoming_handler;
mod limited_stream;
mod outgoing_handler;
mod recording;
#[cfg(test)]
mod response_tests;
mod turn_state;

pub(crate) use client::HttpClient;
pub use handler_streams::{ReceivedResponse, UploadBody, UploadPiece};
pub(super) use head_response::add_to_linker as add_head_responses;
pub use incoming_handler::HttpRequest;
pub(super) use turn_state::HttpState;
