//! Requests with any content are rejected, or parsed as what they say. Parsers that are private to
//! a folder have their fuzz tests there.

mod documents;
mod headers;
mod ids;
mod paths_and_queries;
