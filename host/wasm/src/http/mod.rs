//! The requests that guests send with `wasi:http`, in WASI 0.2 and 0.3.
//!
//! A request that a guest sends passes these modules:
//! 1. [`outgoing_handler`] checks it, adds the host's headers, and waits for the output gate.
//!    [`turn_state`] adapts it to WASI 0.3, and [`request_keys`] makes its `Idempotency-Key`.
//! 2. [`recording`] answers it from the journal of a durable turn, or records its response there.
//! 3. [`client`] takes a slot of the host, [`connect`] applies the egress policy to the addresses,
//!    and [`exchange`] speaks HTTP.

mod body_digest;
mod client;
mod connect;
mod exchange;
mod limited_stream;
mod open_requests;
mod outgoing_handler;
mod recording;
mod request_keys;
#[cfg(test)]
mod response_tests;
mod turn_state;

pub(crate) use client::HttpClient;
pub(crate) use open_requests::OpenRequest;
pub(crate) use outgoing_handler::{OutgoingRequests, headers_bytes};
pub(super) use turn_state::{AsyncRequests, HttpState};
