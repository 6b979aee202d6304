//! Writes the messages of the gateway: events, results and errors, each with the id of the client's
//! message.

use oprc_telemetry::trace::Span;
use oprc_types::clock::now_ms;
use oprc_types::wire::{Invocation, Invoked};
use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use crate::error::{ApiError, retry_after_ms};
use crate::events::Item;
use crate::operations::async_calls::{InvocationDocument, ResultDocument};
use crate::operations::async_id::AsyncInvocationId;

/// The result of a call.
#[derive(Serialize)]
struct ResultMessage<'a> {
    id: &'a str,
    /// `null` for a method without a result.
    result: Option<ResultDocument>,
    /// The object's version after the call.
    #[serde(skip_serializing_if = "Option::is_none")]
    version: Option<u64>,
    /// The version of the class that ran, whose types the result has.
    #[serde(skip_serializing_if = "Option::is_none")]
    class_version: Option<u64>,
    /// The id of the call in logs.
    invocation_id: &'a str,
    /// The result of an earlier call with the same idempotency key.
    replayed: bool,
}

#[derive(Serialize)]
struct ErrorMessage<'a> {
    id: Option<&'a str>,
    error: Option<Box<RawValue>>,
    /// As the header `Retry-After`.
    #[serde(skip_serializing_if = "Option::is_none")]
    retry_after_ms: Option<u64>,
    /// The error of an earlier call with the same idempotency key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    replayed: bool,
}

#[derive(Serialize)]
struct InvocationMessage<'a> {
    id: &'a str,
    invocation: InvocationDocument,
    #[serde(skip_serializing_if = "Option::is_none")]
    class_version: Option<u64>,
}

#[derive(Serialize)]
struct AnswerMessage<'a, T> {
    id: &'a str,
    result: &'a T,
}

/// The result of a request that the gateway answers itself.
pub(super) fn answer(id: &str, result: &impl Serialize) -> String {
    to_text(&AnswerMessage { id, result })
}

/// The time of the gateway, by which tokens expire. The clock of a client can be far off.
pub(super) fn time(id: &str) -> String {
    answer(id, &json!({ "now_ms": now_ms() }))
}

/// The reply to a call that has not run, because the one that it follows has no outcome.
pub(super) fn skipped(id: &str) -> String {
    to_text(&json!({ "id": id, "skipped": true }))
}

/// The state of an asynchronous call.
pub(super) fn invocation(id: &str, call: &AsyncInvocationId, state: &Invocation) -> String {
    to_text(&InvocationMessage {
        id,
        invocation: InvocationDocument::new(call, state),
        class_version: state.invoked.as_ref().and_then(|it| it.class_version),
    })
}

/// The result of a call with the id `invocation_id`.
pub(super) fn result(id: &str, invoked: &Invoked, invocation_id: &str) -> String {
    let message = ResultMessage {
        id,
        result: ResultDocument::new(invoked),
        version: invoked.version,
        class_version: invoked.class_version,
        invocation_id,
        replayed: invoked.replayed,
    };
    to_text(&message)
}

/// The error of a request. `id` is `None` if the client's message has no valid id.
pub(super) fn error(id: Option<&str>, error: &ApiError) -> String {
    to_text(&ErrorMessage {
        id,
        error: error.embedded_document(),
        retry_after_ms: retry_after_ms(error.problem()),
        replayed: error.problem().replayed,
    })
}

/// Adds the member `traceparent` to a reply, if this gateway records the `span` of its request.
pub(super) fn with_span(mut reply: String, span: &Span) -> String {
    if span.is_recorded()
        && let Some(traceparent) = span.traceparent()
        && let Some(end) = reply.rfind('}')
    {
        reply.insert_str(end, &format!(r#","traceparent":"{traceparent}""#));
    }
    reply
}

/// The documents have only strings, numbers and JSON texts, so this cannot fail.
pub(super) fn to_text(message: &impl Serialize) -> String {
    serde_json::to_string(message).unwrap_or_default()
}

/// The end of a subscription that the client has ended.
pub(super) fn unsubscribed(id: &str) -> String {
    event(id, "end", None, Some(r#"{"reason":"unsubscribed"}"#))
}

/// An item of the subscription `id`. A commit is a `message`, as in browsers. A heartbeat only has
/// the position to resume from.
pub(super) fn item(id: &str, item: &Item) -> String {
    let data = item.json();
    let default_name = if data.is_some() {
        "message"
    } else {
        "position"
    };
    let name = item.name().unwrap_or(default_name);
    event(id, name, item.position(), data.as_deref())
}

/// `data` is JSON. Names and positions have no characters that need an escape.
pub(super) fn event(id: &str, name: &str, position: Option<&str>, data: Option<&str>) -> String {
    let mut text = format!(r#"{{"id":{},"event":"{name}""#, json!(id));
    if let Some(position) = position {
        text.extend([r#","position":""#, position, "\""]);
    }
    if let Some(data) = data {
        text.extend([r#","data":"#, data]);
    }
    text + "}"
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use oprc_types::wire::Event;

    use super::*;
    use crate::events::{Commit, StreamEnd};

    #[test]
    fn items_become_messages_with_the_id_of_the_subscription() {
        let message = |of: Item| item("a\"", &of);
        let opened = message(Item::Opened("AQ".into()));
        assert_eq!(opened, r#"{"id":"a\"","event":"position","position":"AQ"}"#);
        let commit = Commit::new("Ag".into(), &"C".parse().unwrap(), Event::default());
        let commit = message(Item::Commit(commit));
        let begin =
            r#"{"id":"a\"","event":"message","position":"Ag","data":{"id":"Ag","class":"C","#;
        assert!(
            commit.starts_with(begin) && commit.ends_with("]}}"),
            "{commit}"
        );
        let end = message(Item::End(StreamEnd::Moved));
        assert!(
            end.contains(r#""event":"end","data":{"reason":"class-moved""#),
            "{end}"
        );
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
