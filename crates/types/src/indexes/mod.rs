//! Indexes of objects by the values of their fields: their form in the manifest, and which of them
//! fits a query.

mod aggregation;
mod computed_values;
mod conditions_json;
mod declared_fields;
mod declared_rules;
mod definition;
#[cfg(test)]
mod fuzz_tests;
mod groups;
mod include;
mod index_choice;
mod missing_index;
mod object_query;
mod parsed_schema;
mod query;
mod request;
mod request_json;
mod result_json;
pub mod search_terms;
mod time;
pub mod value_keys;
pub mod words;
mod write_limits;

pub use aggregation::Aggregation;
pub use computed_values::ComputedPath;
pub use declared_rules::fit_indexes_to_state;
pub use definition::IndexField;
pub(crate) use definition::{IndexTable, check_index_tables};
pub use groups::{Groups, Sum};
pub use include::{Include, Included};
pub use object_query::ObjectQuery;
pub use parsed_schema::add_initial_values;
pub use query::parse_condition;
pub use request::{QueryOutput, QueryRequest};
pub use result_json::QueryResult;
pub use time::IndexTime;
