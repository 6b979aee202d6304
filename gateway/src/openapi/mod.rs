//! The OpenAPI 3.1 documents. That of the gateway comes from the `#[utoipa::path]` of the handlers,
//! and [`gateway_document`] adds what all operations share. Each class has one with the types of
//! its methods ([`class_document`]).

mod class_document;
mod examples;
mod gateway_document;
pub(crate) mod handlers;
mod parameters;
#[cfg(test)]
mod tests;

pub(crate) use self::gateway_document::{Document, base};
