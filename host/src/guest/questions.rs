//! What identifies a call or a read in the journal of a durable turn. Journals store the hashes of
//! these parts, so they must never change.

use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::indexes::{Aggregation, ObjectQuery, QueryOutput, QueryRequest};
use oprc_types::wire::{Condition, Filter};
use oprc_wasm::ObjectRead;
use oprc_wasm::journal::{Asked, Journal};
use prost::Message as _;
use serde_json::json;

/// Looks for a call in the journal. `subject` is the text of its [`oprc_wasm::Callee`].
pub(super) fn ask_call(journal: &Journal, subject: &str, payload: &[u8]) -> Result<Asked, Problem> {
    journal.ask(&[b"call", subject.as_bytes(), payload])
}

/// Looks for a read in the journal.
pub(super) fn ask_read(
    journal: &Journal,
    class: &ClassName,
    read: &ObjectRead,
) -> Result<Asked, Problem> {
    let class = class.as_str();
    match read {
        ObjectRead::Field(object, key) => {
            journal.ask(&["get", class, object.as_str(), key.as_str()].map(str::as_bytes))
        }
        ObjectRead::List(range) => {
            let parts = [class, &range.prefix, &range.after].map(str::as_bytes);
            let limit = range.limit.to_le_bytes();
            journal.ask(&[b"list", parts[0], parts[1], parts[2], &limit])
        }
        ObjectRead::Query(request) => {
            let QueryRequest { query, output, .. } = &**request;
            let mut conditions = encoded(&query.conditions);
            conditions.extend(further_operators(query));
            let (kind, limit) = match output {
                QueryOutput::Page(limit) => ("find", *limit),
                QueryOutput::Objects(limit) => ("query", limit.unwrap_or(0)),
                QueryOutput::Count(_) => {
                    return journal.ask(&[b"count", class.as_bytes(), &conditions]);
                }
                QueryOutput::Aggregate(wanted) => {
                    let wanted = aggregation(wanted);
                    return journal.ask(&[b"aggregate", class.as_bytes(), &conditions, &wanted]);
                }
            };
            let limit = limit.to_le_bytes();
            let mut question = Vec::from([kind, class, &query.order].map(str::as_bytes));
            question.extend([&query.after[..], &limit[..], &conditions[..]]);
            question.extend(query.fields.iter().map(String::as_bytes));
            journal.ask(&question)
        }
    }
}

/// The ids, the filter and the offset of a query. Empty if it has none of them.
fn further_operators(query: &ObjectQuery) -> Vec<u8> {
    if query.ids.is_none() && query.filter.is_none() && query.offset == 0 {
        return Vec::new();
    }
    let filter = query.filter.as_ref().map(Filter::encode_to_vec);
    json!([query.ids, filter, query.offset]).to_string().into()
}

fn aggregation(wanted: &Aggregation) -> Vec<u8> {
    let functions = [&wanted.sum, &wanted.avg, &wanted.min, &wanted.max];
    let parts = json!([wanted.group_by, functions, wanted.order, wanted.limit]);
    parts.to_string().into()
}

fn encoded(conditions: &[Condition]) -> Vec<u8> {
    conditions
        .iter()
        .flat_map(Condition::encode_length_delimited_to_vec)
        .collect()
}

#[cfg(test)]
#[path = "questions_tests.rs"]
mod tests;
