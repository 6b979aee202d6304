//! The types of methods, as JSON Schema (draft 2020-12).
//!
//! Each method has one [`MethodSchema`]. Its component declares it, or the host derives it from
//! WIT. OpenAPI, MCP, generated clients, the console and the check of a deployment read only that.
//! Generators of code read it in the form of [`MethodSchema::published`].
//! `docs/reference/components.md` has the format.

mod breaking_changes;
mod compatibility;
#[cfg(test)]
mod compatibility_tests;
mod from_wit;
mod keywords;
mod method;
mod published;
mod text;
mod tolerant;

pub use breaking_changes::BreakingChange;
pub use keywords::{Additional, Definitions, JsonType, Schema};
pub use method::{MethodSchema, ParamSchema};
