//! Converts the event stream of an object to the messages of one of its WebSockets.

use std::borrow::Cow;

use axum::extract::ws::{CloseFrame, Message, Utf8Bytes, close_code};
use bytes::Bytes;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::event_stream::hubs::Block;
use crate::handlers::object_json::{WriteKind, read_value};

/// The topic of events for all connections of the object. `socket/ID` is for the connection with this id.
const TOPIC: &str = "socket";
/// The same for events that close connections. It is no suffix, because guests can take the ID from the arguments of a client.
const CLOSE_TOPIC: &str = "socket-close";
/// Size of the reason in a close frame (RFC 6455, 5.5).
pub(super) const REASON_BYTES_MAX: usize = 123;

/// No further message follows.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct StreamEnded {
    /// Why the stream has ended, or misses events.
    pub(super) reason: String,
}

/// The part of an event that is for WebSockets.
#[derive(Deserialize, Default)]
struct EventDocument<'a> {
    #[serde(borrow)]
    emitted: Vec<EmittedDocument<'a>>,
}

#[derive(Deserialize)]
struct EmittedDocument<'a> {
    #[serde(borrow)]
    topic: Cow<'a, str>,
    #[serde(borrow)]
    payload: &'a RawValue,
}

/// The data of the blocks `gap` and `end`.
#[derive(Deserialize, Default)]
struct EndDocument {
    reason: String,
}

/// The messages for `connection` in a chunk of the stream. If the object closes the connection, the last one says so.
///
/// # Errors
/// The stream ends, or misses events.
pub(super) fn messages(chunk: &Bytes, connection: &str) -> Result<Vec<Message>, StreamEnded> {
    let mut messages = Vec::new();
    for block in Block::split(std::str::from_utf8(chunk).unwrap_or_default()) {
        let Some(data) = block.field("data") else {
            continue;
        }; // only a position
        if block.field("event").is_some() {
            let EndDocument { reason } = serde_json::from_str(data).unwrap_or_default();
            return Err(StreamEnded { reason });
        }
        let event: EventDocument<'_> = serde_json::from_str(data).unwrap_or_default();
        for EmittedDocument { topic, payload } in &event.emitted {
            let closes = is_for(topic, CLOSE_TOPIC, connection);
            if !closes && !is_for(topic, TOPIC, connection) {
                continue;
            }
            // the gateway wrote the value, so it is valid
            let payload = read_value(chunk, topic, payload, WriteKind::Replace)
                .ok()
                .flatten();
            if closes {
                let frame =
                    closed_by_object(&String::from_utf8_lossy(&payload.unwrap_or_default()));
                messages.push(Message::Close(Some(frame)));
                return Ok(messages);
            }
            messages.extend(payload.map(message));
        }
    }
    Ok(messages)
}

/// The frame with which an object ends a connection. A `reason` that is a JSON string loses its quotes.
pub(super) fn closed_by_object(reason: &str) -> CloseFrame {
    let reason: String = serde_json::from_str(reason).unwrap_or_else(|_| reason.to_owned());
    CloseFrame {
        code: close_code::POLICY,
        reason: reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].into(),
    }
}

fn is_for(topic: &str, prefix: &str, connection: &str) -> bool {
    let rest = topic.strip_prefix(prefix);
    rest.is_some_and(|rest| rest.is_empty() || rest.strip_prefix('/') == Some(connection))
}

/// A text message, or a binary one if the payload is not UTF-8.
fn message(payload: Bytes) -> Message {
    match Utf8Bytes::try_from(payload.clone()) {
        Ok(text) => Message::Text(text),
        Err(_) => Message::Binary(payload),
    }
}

#[cfg(test)]
mod tests {
    use oprc_types::events::write_members;
    use oprc_types::wire::{Emitted, Event};

    use super::*;
    use crate::event_stream::hubs::{StreamEnd, opening, write_event};

    fn chunk(emitted: &[(&str, &'static [u8])]) -> Bytes {
        let emitted = emitted.iter().map(|&(topic, payload)| Emitted {
            topic: topic.to_owned(),
            payload: Bytes::from_static(payload),
        });
        let mut members = Vec::new();
        write_members(
            &mut members,
            "Room",
            &Event {
                emitted: emitted.collect(),
                ..Event::default()
            },
        );
        let mut chunk = opening("AQ");
        write_event(&mut chunk, "Ag", &members);
        chunk.into()
    }

    #[test]
    fn connection_gets_what_is_for_all_and_for_itself() {
        let chunk = chunk(&[
            ("socket", b"{\"a\": 1}"),
            ("socket/c", b"plain \"text\""),
            ("socket/c", b"\xff"),
            ("socket/d", b"1"),
            ("sockets", b"1"),
            ("other", b"1"),
        ]);
        let expected = [
            Message::Text("{\"a\": 1}".into()),
            Message::Text("plain \"text\"".into()),
            Message::Binary(Bytes::from_static(b"\xff")),
        ];
        assert_eq!(messages(&chunk, "c").unwrap(), expected);
        assert_eq!(messages(&chunk, "e").unwrap(), expected[..1]);
    }

    #[test]
    fn end_of_the_stream_has_its_reason() {
        let ended = messages(&StreamEnd::Slow.block().into(), "c").unwrap_err();
        assert_eq!(ended.reason, "slow-reader");
    }
}
