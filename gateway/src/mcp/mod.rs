//! A class as a server of the Model Context Protocol (MCP): the methods in `[class.mcp]` are its
//! tools.
//!
//! The route passes the same layers as every other, and a tool runs as the same request as a call
//! over REST. The crate `rmcp` speaks the protocol, without sessions: each request gets a new
//! server, so that any gateway can answer it. Only a [`plain_call`] is answered without a server.

mod exact_json;
mod plain_call;
mod results;
pub(crate) mod server;
pub(crate) mod sign_in;
mod tasks;
mod tool_call;
mod tool_list;
mod tool_schema;
