//! Services for Zenoh clients that are not part of oprc: they can query gateways and subscribe to
//! events.

pub(crate) mod client_queries;
pub(crate) mod event_publisher;
mod publications;
