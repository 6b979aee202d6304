//! WebSockets (RFC 6455). One task serves a socket, and sends one message at a time
//! ([`client_socket`]). What the client does not read waits in the bounded queues of its
//! subscriptions. All calls and subscriptions have the permissions and limits of REST.
//!
//! - `GET /ws`: one WebSocket for many subscriptions and calls ([`session`]). Each message is a
//!   JSON document with an `id` that the client chooses.
//! - `GET /classes/{class}/objects/{id}/socket`: a WebSocket for a single [`connection`] to an
//!   object ([`object_session`]). `/ws` carries any number of them ([`connection_streams`]).
//!
//! See `docs/call/websockets.md` and `docs/build/object-websockets.md`.

mod call_order;
mod client_message;
mod client_socket;
mod connection;
mod connection_streams;
mod describe;
#[cfg(test)]
mod fuzz_tests;
pub(crate) mod handshake;
mod live_method;
mod object_session;
mod output;
mod output_request;
mod requests;
mod server_message;
mod session;
mod streams;
mod workflows;
