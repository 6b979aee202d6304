//! A query with the form of its result.

use super::ObjectQuery;

/// A query of a client or a guest. It is not checked against a class yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueryRequest {
    /// The objects to find.
    pub query: ObjectQuery,
    /// What to return.
    pub output: QueryOutput,
    /// Whether the query may run without an index.
    pub may_scan: bool,
    /// Whether a transaction commits even if the result has changed in the meantime.
    pub is_unchecked: bool,
}

/// What a query returns.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QueryOutput {
    /// Up to this many objects, with the fields that they have stored. The page can be shorter
    /// although more objects follow, but it then has at least one object.
    Page(usize),
    /// All objects up to the limit, with initial values for the fields that they lack. A result
    /// above [`crate::limits::QUERY_ITEMS_MAX`] or [`crate::limits::QUERY_BYTES_MAX`] is an error.
    Objects(Option<usize>),
    /// The number of objects, up to this maximum.
    Count(u64),
}

impl QueryRequest {
    /// A query that a transaction validates.
    pub fn new(query: ObjectQuery, output: QueryOutput, may_scan: bool) -> Self {
        Self {
            query,
            output,
            may_scan,
            is_unchecked: false,
        }
    }
}
