//! Writes the messages of the gateway: events, results and errors, each with the id of the client's message.

use oprc_types::json::write_string;
use oprc_types::wire::Invoked;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::event_stream::hubs::Block;
use crate::handlers::async_invocations::ResultDocument;
use crate::http::api_error::{ApiError, problem_document};

/// The result of a call.
#[derive(Serialize)]
struct ResultMessage<'a> {
    id: &'a str,
    /// `null` for a method without a result.
    result: Option<ResultDocument>,
    /// The object's version after the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// The id of the call in logs.
    invocation_id: &'a str,
    /// The result of an earlier call with the same idempotency key.
    replayed: bool,
}

#[derive(Serialize)]
struct ErrorMessage<'a> {
    id: Option<&'a str>,
    error: Option<Box<RawValue>>,
}

/// The result of a call with the id `invocation_id`.
pub(super) fn result(id: &str, invoked: &Invoked, invocation_id: &str) -> String {
    let message = ResultMessage {
        id,
        result: ResultDocument::new(invoked),
        version: invoked.version,
        invocation_id,
        replayed: invoked.replayed,
    };
    to_text(&message)
}

/// The error of a request. `id` is `None` if the client's message has no valid id.
pub(super) fn error(id: Option<&str>, error: &ApiError) -> String {
    to_text(&ErrorMessage {
        id,
        error: problem_document(error.problem()),
    })
}

/// The documents have only strings, numbers and JSON texts, so this cannot fail.
fn to_text(message: &impl Serialize) -> String {
    serde_json::to_string(message).unwrap_or_default()
}

/// The end of a subscription that the client has ended.
pub(super) fn unsubscribed(id: &str) -> String {
    event(id, "end", None, Some(r#"{"reason":"unsubscribed"}"#))
}

/// Converts the blocks of an event stream to messages. A block without a name is a `message`, as in browsers. One without data
/// only has the position to resume from. Each message repeats the id, so the iterator builds one at a time.
pub(super) fn events(id: &str, chunk: &[u8]) -> impl Iterator<Item = String> + Send {
    let blocks = Block::split(std::str::from_utf8(chunk).unwrap_or_default());
    let message = move |block: Block<'_>| {
        let position = block.field("id");
        let data = block.field("data");
        let default_name = if data.is_some() {
            "message"
        } else {
            "position"
        };
        let name = block.field("event").unwrap_or(default_name);
        (position.is_some() || data.is_some()).then(|| event(id, name, position, data))
    };
    blocks.filter_map(message)
}

fn event(id: &str, name: &str, position: Option<&str>, data: Option<&str>) -> String {
    let mut text = b"{\"id\":".to_vec();
    write_string(&mut text, id);
    text.extend_from_slice(b",\"event\":");
    write_string(&mut text, name);
    if let Some(position) = position {
        text.extend_from_slice(b",\"position\":");
        write_string(&mut text, position);
    }
    if let Some(data) = data {
        text.extend_from_slice(b",\"data\":");
        text.extend_from_slice(data.as_bytes()); // JSON
    }
    text.push(b'}');
    String::from_utf8(text).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event_stream::hubs::{StreamEnd, opening, write_event};

    #[test]
    fn blocks_become_messages_with_the_id_of_the_subscription() {
        let mut chunk = opening("AQ");
        write_event(&mut chunk, "Ag", b",\"object\":\"o\"}");
        chunk.extend_from_slice(b"event: ready\ndata: {\"objects\":1}\n\n: alive\n\n");
        chunk.extend_from_slice(&StreamEnd::Moved.block());
        let messages: Vec<String> = events("a\"", &chunk).collect();
        let expected = [
            r#"{"id":"a\"","event":"position","position":"AQ"}"#,
            r#"{"id":"a\"","event":"message","position":"Ag","data":{"id":"Ag","object":"o"}}"#,
            r#"{"id":"a\"","event":"ready","data":{"objects":1}}"#,
        ];
        assert_eq!(messages[..3], expected);
        assert!(
            messages[3].contains(r#""event":"end","data":{"reason":"class-moved""#),
            "{messages:?}"
        );
        assert_eq!(messages.len(), 4);
    }

    #[test]
    fn error_without_an_id_has_null() {
        let text = error(None, &ApiError::invalid("no"));
        assert!(
            text.starts_with(r#"{"id":null,"error":{"title":"#)
                && text.contains(r#""code":"invalid""#)
        );
    }
}
