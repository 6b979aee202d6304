//! HTTP, OpenAPI, MCP and Zenoh, and what all protocols have in common.

mod external_class;
mod fuzz;
mod http;
pub(crate) mod mcp;
mod openapi;
mod openapi_classes;
mod openapi_generators;
mod openapi_release;
mod parity;
mod parity_rejections;
pub(crate) mod workers;
mod zenoh_clients;
mod zenoh_writes;
