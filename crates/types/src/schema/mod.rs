//! The types of methods, as JSON Schema (draft 2020-12).
//!
//! Each method has one [`MethodSchema`]. Its component declares it, or the host derives it from
//! WIT. OpenAPI, MCP, generated clients, the console and the check of a deployment read only that.
//! `docs/reference/components.md` has the format.

mod compatibility;
#[cfg(test)]
mod compatibility_tests;
mod from_wit;
mod keywords;
mod method;
mod text;
mod tolerant;

pub use keywords::{Additional, Definitions, JsonType, Schema};
pub use method::{MethodSchema, ParamSchema};
