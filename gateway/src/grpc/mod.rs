//! The gRPC services, on the same port as REST; the media type distinguishes their requests.
//!
//! They are tonic's servers, behind the same layers as the REST handlers. The layers authenticate
//! and limit a request, read its body, and add its [`crate::context::Context`]. A service checks
//! the permission for the class that the message names, converts the message to the types of the
//! REST handlers, and calls the same functions. An error becomes a status with details
//! ([`status`]).

mod events;
#[cfg(test)]
mod fuzz_tests;
mod invocations;
mod list_streams;
mod message_check;
mod object_messages;
mod objects;
mod pb;
mod request_parsing;
mod services;
mod status;

pub(crate) use self::request_parsing::{deadline, is_grpc};
pub(crate) use self::services::{operations, route_of_call, router, serve_call};
pub(crate) use self::status::{status_code, status_name, status_of};
