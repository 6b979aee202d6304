//! What identifies a call or a read in the journal of a durable turn. Journals store the hashes of
//! these parts, so they must never change.

use oprc_types::error::Problem;
use oprc_types::id::ClassName;
use oprc_types::indexes::{QueryOutput, QueryRequest};
use oprc_types::wire::Condition;
use oprc_wasm::ObjectRead;
use oprc_wasm::journal::{Asked, Journal};
use prost::Message as _;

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
        ObjectRead::Query(QueryRequest { query, output, .. }) => {
            let conditions = encoded(&query.conditions);
            let (kind, limit) = match *output {
                QueryOutput::Page(limit) => ("find", limit),
                QueryOutput::Objects(limit) => ("query", limit.unwrap_or(0)),
                QueryOutput::Count(_) => {
                    return journal.ask(&[b"count", class.as_bytes(), &conditions]);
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

fn encoded(conditions: &[Condition]) -> Vec<u8> {
    conditions
        .iter()
        .flat_map(Condition::encode_length_delimited_to_vec)
        .collect()
}

#[cfg(test)]
#[path = "questions_tests.rs"]
mod tests;
