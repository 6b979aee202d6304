//! Messages over Zenoh: the session, what it sends and how it is configured.

pub(crate) mod address_book;
pub(crate) mod connection;
mod derived_certificates;
pub(crate) mod endpoint;
pub(crate) mod endpoint_probe;
pub(crate) mod flow_control;
pub(crate) mod frame;
pub(crate) mod half_open_links;
pub(crate) mod key_expressions;
pub(crate) mod open_endpoints;
pub(crate) mod session;
pub(crate) mod traffic_class;
pub(crate) mod zenoh_config;
