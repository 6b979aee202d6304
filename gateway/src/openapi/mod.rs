//! The OpenAPI 3.1 documents. That of the gateway comes from the `#[utoipa::path]` of the handlers,
//! and [`gateway_document`] adds what all operations share. Each class has one with the types of
//! its methods ([`class_document`]), in forms that client generators read ([`components`]).

mod class_document;
mod components;
mod examples;
mod forms;
mod gateway_document;
pub(crate) mod handlers;
mod names;
mod parameters;
mod shared_types;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod type_tests;

pub(crate) use self::gateway_document::{Document, base};
