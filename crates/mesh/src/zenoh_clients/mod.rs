//! Services for Zenoh clients that are not part of oprc: they can query gateways, subscribe to
//! events, and be workers.

pub(crate) mod client_queries;
pub(crate) mod event_publisher;
mod publications;
mod workers;
