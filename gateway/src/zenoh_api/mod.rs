//! The API for Zenoh clients: queries on the key space `oprc/api/...` read and write objects and
//! call methods, like the REST requests. A failed query gets the same problem document as in REST.

#[cfg(test)]
mod fuzz_tests;
mod key_expressions;
mod operations;
mod query_attachment;
mod query_handler;
mod reply;

pub(crate) use self::query_handler::serve;
