//! HTTP, OpenAPI, MCP and Zenoh, and what all protocols have in common.

mod fuzz;
mod http;
pub(crate) mod mcp;
mod openapi;
mod openapi_classes;
mod parity;
mod parity_rejections;
mod workers;
mod zenoh_clients;
mod zenoh_writes;
