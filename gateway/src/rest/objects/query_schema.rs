//! The JSON of a query and of its result, for the OpenAPI document.
//! [`oprc_types::indexes::QueryRequest`] parses the request, and
//! [`oprc_types::indexes::QueryResult`] writes the result.
#![expect(dead_code, reason = "only the OpenAPI document uses these types")]

use std::collections::HashMap;

use serde::Deserialize;
use serde_json::Value;
use utoipa::ToSchema;

/// A query. All members are optional.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct QueryRequest {
    /// Maps each field to a value, or to an object with the operators `eq`, `ne`, `lt`, `lte`,
    /// `gt`, `gte`, `starts_with`, `has` and `search`. An object must meet all conditions.
    #[serde(rename = "where")]
    #[schema(example = json!({"status": "open", "total": {"gte": 5}}))]
    conditions: Option<HashMap<String, Value>>,
    /// Fields of an index to order the objects by; a leading `-` stands for descending order.
    order: Option<Vec<String>>,
    /// Keys of the fields to return with each object, up to 32.
    fields: Option<Vec<String>>,
    /// The maximum number of objects. Without it, the result has all matches, and the query fails
    /// above 10,000 objects or 8 MiB.
    #[schema(minimum = 1, maximum = 10_000)]
    limit: Option<u32>,
    /// `next` of the previous result.
    after: Option<String>,
    /// Return the number of all matches. Excludes `order`, `fields`, `limit` and `after`.
    count: Option<bool>,
    /// Lets a guest query without an index. A client always may.
    scan: Option<bool>,
    /// Exempts the query from the validation of a transaction. It has no effect for a client.
    snapshot: Option<bool>,
}

/// The objects that a query has found, or their number.
#[derive(Deserialize, ToSchema)]
#[serde(untagged)]
pub(crate) enum QueryResult {
    Objects {
        /// The objects, in the order of the query.
        items: Vec<QueryItem>,
        /// The cursor for `after`; null if no more objects follow.
        #[schema(required = true)]
        next: Option<String>,
    },
    Count {
        count: u64,
    },
}

/// An object that a query has found.
#[derive(Deserialize, ToSchema)]
pub(crate) struct QueryItem {
    id: String,
    /// The number of commits.
    version: u64,
    /// The requested fields whose values are JSON. A field that the object lacks has the default of
    /// the class's state schema, or is absent.
    fields: HashMap<String, Value>,
    /// The requested fields with other values, in base64.
    #[schema(nullable = false)]
    bytes: Option<HashMap<String, String>>,
}
