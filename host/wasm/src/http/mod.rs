//! `wasi:http` for guests: [`outgoing_handler`] sends a turn's requests, [`incoming_handler`] serves requests with a class's
//! own handler. [`async_requests`] and [`async_handler`] connect both to WASI 0.3.
//!
//! A turn that may run again gets the same responses in each run: [`response_recording`] puts them into its journal, and
//! [`response_replay`] gives them to a later run.

mod async_handler;
mod async_requests;
mod guest_body;
mod head_response;
mod http_state;
mod incoming_handler;
mod outgoing_handler;
mod received_response;
mod repeatable_request;
mod request_body;
mod response_recording;
mod response_replay;
#[cfg(test)]
mod response_tests;
mod spin_headers;

pub(super) use head_response::add_to_linker as add_head_responses;
pub(super) use http_state::HttpState;
pub use incoming_handler::HttpRequest;
pub use received_response::ReceivedResponse;
pub use request_body::{UploadBody, UploadPiece};
