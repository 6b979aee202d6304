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
    /// `gt`, `gte`, `starts_with`, `in`, `has`, `has_any` and `search`. An object must meet all
    /// conditions, and an index must serve them.
    #[serde(rename = "where")]
    #[schema(example = json!({"status": "open", "total": {"gte": 5}}))]
    conditions: Option<HashMap<String, Value>>,
    /// Only the objects with these ids, in this order unless the query has an `order`. The query
    /// then needs no index.
    #[schema(max_items = 10_000)]
    ids: Option<Vec<String>>,
    /// Like `where`, with the further members `$or`, `$and` and `$not`. It needs no index, and is
    /// checked on up to 32,000 objects.
    #[schema(example = json!({"$or": [{"paid": true}, {"total": 0}]}))]
    filter: Option<HashMap<String, Value>>,
    /// Fields of an index to order the objects by; a leading `-` stands for descending order.
    order: Option<Vec<String>>,
    /// Keys of the fields to return with each object, up to 32.
    fields: Option<Vec<String>>,
    /// Maps each field that holds an id, or a list of ids, to the objects to return for it.
    include: Option<HashMap<String, QueryInclude>>,
    /// The number of matching objects to skip.
    #[schema(maximum = 1_000_000)]
    offset: Option<u32>,
    /// The maximum number of objects. Without it, the result has all matches, and the query fails
    /// above 10,000 objects or 8 MiB.
    #[schema(minimum = 1, maximum = 10_000)]
    limit: Option<u32>,
    /// `next` of the previous result.
    after: Option<String>,
    /// Return the number of all matches. Excludes `fields`, `include`, `offset`, `limit` and
    /// `after`.
    count: Option<bool>,
    /// Return totals for groups of the matches. Excludes the same members as `count`.
    aggregate: Option<QueryAggregate>,
    /// Allows a query without an index. The default is true for a client, and false for a guest.
    scan: Option<bool>,
    /// Exempts the query from the validation of a transaction. It has no effect for a client.
    snapshot: Option<bool>,
}

/// The objects whose ids are in a field.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct QueryInclude {
    /// Their class, which the caller must be allowed to read.
    class: String,
    /// Keys of the fields to return with each of them.
    fields: Option<Vec<String>>,
}

/// What to compute for each group of objects. Each list but `order` names fields.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct QueryAggregate {
    /// Without it, all objects form one group. A list groups by its elements.
    #[schema(nullable = false)]
    group_by: Option<Vec<String>>,
    #[schema(nullable = false)]
    sum: Option<Vec<String>>,
    #[schema(nullable = false)]
    avg: Option<Vec<String>>,
    #[schema(nullable = false)]
    min: Option<Vec<String>>,
    #[schema(nullable = false)]
    max: Option<Vec<String>>,
    /// The order of the groups; by default that of their keys.
    #[schema(nullable = false, example = json!(["-count()", "sum(total)"]))]
    order: Option<Vec<String>>,
    /// The number of groups to return.
    #[schema(minimum = 1, maximum = 10_000)]
    limit: Option<u32>,
}

/// The objects that a query has found, their number, or their groups.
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
    Groups {
        groups: Vec<QueryGroup>,
    },
}

/// The totals of one group. Each map has the requested fields.
#[derive(Deserialize, ToSchema)]
pub(crate) struct QueryGroup {
    key: HashMap<String, Value>,
    count: u64,
    /// Exact. A sum of decimals that are stored as strings is a string, and so is their average.
    #[schema(nullable = false)]
    sum: Option<HashMap<String, Value>>,
    #[schema(nullable = false)]
    avg: Option<HashMap<String, Value>>,
    #[schema(nullable = false)]
    min: Option<HashMap<String, Value>>,
    #[schema(nullable = false)]
    max: Option<HashMap<String, Value>>,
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
    /// For each field of `include`: an item like this one, null, or an array of items.
    #[schema(nullable = false)]
    included: Option<HashMap<String, Value>>,
}
