//! The gRPC services, on the same port as REST; the media type distinguishes their requests. A service
//! converts its messages to the types of the REST handlers, and calls the same functions. An error becomes a
//! status with details ([`status`]).
//!
//! Each call passes the same admission control as a REST request, with the same limits on size, time and
//! memory, before the gateway parses its message. Long streams count as open streams instead of running
//! calls.

mod dispatch;
mod event_messages;
mod events;
#[cfg(test)]
mod fuzz_tests;
mod health;
mod invocations;
mod list_streams;
mod message_check;
mod object_messages;
mod objects;
mod pb;
mod queries;
mod reflection;
mod request_parsing;
mod status;

pub(crate) use self::dispatch::{handle_request, is_grpc};
