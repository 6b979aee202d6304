//! What clients can do with objects, independent of the protocol: calls, reads, writes and queries.
//!
//! REST, gRPC, WebSockets, MCP and Zenoh parse their requests into the types of this module, and
//! render its results. A check that must hold on each of them belongs here.

pub(crate) mod async_calls;
pub(crate) mod async_id;
pub(crate) mod bulk_write;
pub(crate) mod call;
pub(crate) mod call_document;
pub(crate) mod export;
pub(crate) mod fields;
pub(crate) mod guest_headers;
pub(crate) mod json_query;
pub(crate) mod listing;
pub(crate) mod object_json;
pub(crate) mod objects;
pub(crate) mod query;
pub(crate) mod walk;
