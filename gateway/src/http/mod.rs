//! HTTP as all handlers use it: routing, tracing, CORS, protection from web pages, parsed requests, responses and errors.

pub(crate) mod allowed_hosts;
pub(crate) mod api_error;
pub(crate) mod client_address;
pub(crate) mod connection_places;
pub(crate) mod cors;
pub(crate) mod counted_io;
pub(crate) mod csrf_protection;
pub(crate) mod dispatch;
pub(crate) mod frame_scanner;
pub(crate) mod request;
pub(crate) mod request_context;
pub(crate) mod request_spans;
pub(crate) mod response;
pub(crate) mod router;
pub(crate) mod upgraded_sessions;
