//! Source code of clients for the callers of a class: one file with a typed function for each
//! exported method.
//!
//! The files in `runtime` are clients of the class `MyClass` without types and methods. Python
//! and Rust insert these, from the [`ClassInterface`] that the server describes. TypeScript gets
//! only types, for the package in `sdk/client`. `named_types` turns the JSON Schemas of the methods
//! into the `types` that all languages write.

mod interface;
mod json_rule;
mod named_types;
mod names;
mod python;
mod rust;
mod schema_forms;
mod template;
#[cfg(test)]
mod tests;
mod text;
mod types;
mod typescript;

pub(crate) use interface::ClassInterface;
pub(crate) use python::python_client;
pub(crate) use rust::rust_client;
pub(crate) use typescript::typescript_client;
