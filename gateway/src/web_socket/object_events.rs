//! Converts what an object emits to the messages of one of its WebSockets.

use axum::extract::ws::{Message, Utf8Bytes, close_code};
use oprc_types::json::write_value;
use oprc_types::wire::{Emitted, TaskRun};
use serde_json::json;

use super::client_socket::Ending;

/// The topic of events for all connections of the object. `socket/ID` is for the connection with
/// this id.
const TOPIC: &str = "socket";
/// The same for messages that are binary even if their bytes are UTF-8.
const BINARY_TOPIC: &str = "socket-binary";
/// The same for events that close connections. It is no suffix, because guests can take the ID from
/// the arguments of a client.
const CLOSE_TOPIC: &str = "socket-close";
/// Size of the reason in a close frame (RFC 6455, 5.5).
pub(super) const REASON_BYTES_MAX: usize = 123;

/// The messages for `connection` in the events of a commit, and whether the object closes the
/// connection after them. `task` is set if they are its output.
pub(super) fn messages(
    emitted: &[Emitted],
    task: Option<&TaskRun>,
    connection: &str,
) -> (Vec<Message>, Option<Ending>) {
    let mut messages = Vec::new();
    for Emitted { topic, payload } in emitted {
        if is_for(topic, CLOSE_TOPIC, connection) {
            let reason = String::from_utf8_lossy(payload);
            return (messages, Some(closed_by_object(&reason)));
        }
        if is_for(topic, TOPIC, connection) {
            let text = Utf8Bytes::try_from(payload.clone());
            messages.push(text.map_or_else(|_| Message::Binary(payload.clone()), Message::Text));
        } else if is_for(topic, BINARY_TOPIC, connection) {
            messages.push(Message::Binary(payload.clone()));
        } else if let Some(task) = task.filter(|_| !is_socket_topic(topic)) {
            let mut value = Vec::new();
            write_value(&mut value, payload);
            let topic = json!(topic);
            let value = String::from_utf8_lossy(&value);
            messages.push(task_message(
                task,
                &format!(r#""topic":{topic},"payload":{value}"#),
            ));
        }
    }
    (messages, None)
}

/// Tells a new connection that the event log no longer has all the output so far of a task.
pub(super) fn incomplete_output(task: &TaskRun) -> Message {
    task_message(task, r#""gap":"trimmed""#)
}

/// A JSON object with the task's key and attempt, followed by `members`.
fn task_message(task: &TaskRun, members: &str) -> Message {
    let key = json!(task.key);
    let attempt = task.attempt;
    Message::Text(format!(r#"{{"task":{key},"attempt":{attempt},{members}}}"#).into())
}

/// Whether the topic names its receivers, which may be other connections.
fn is_socket_topic(topic: &str) -> bool {
    matches!(
        topic.split('/').next(),
        Some(TOPIC | BINARY_TOPIC | CLOSE_TOPIC)
    )
}

/// How an object ends a connection. A `reason` that is a JSON string loses its quotes.
pub(super) fn closed_by_object(reason: &str) -> Ending {
    let reason: String = serde_json::from_str(reason).unwrap_or_else(|_| reason.to_owned());
    let end = reason.floor_char_boundary(REASON_BYTES_MAX);
    Ending::close(close_code::POLICY, &reason[..end])
}

fn is_for(topic: &str, prefix: &str, connection: &str) -> bool {
    let rest = topic.strip_prefix(prefix);
    rest.is_some_and(|rest| rest.is_empty() || rest.strip_prefix('/') == Some(connection))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn emit(topic: &str, payload: &'static [u8]) -> Emitted {
        Emitted {
            topic: topic.to_owned(),
            payload: Bytes::from_static(payload),
        }
    }

    #[test]
    fn connection_gets_what_is_for_all_and_for_itself() {
        let emitted = [
            emit("socket", b"{\"a\": 1}"),
            emit("socket/c", b"plain \"text\""),
            emit("socket/c", b"\xff"),
            emit("socket-binary/c", b"hi"),
            emit("socket/d", b"1"),
            emit("sockets", b"1"),
            emit("other", b"1"),
        ];
        let expected = [
            Message::Text("{\"a\": 1}".into()),
            Message::Text("plain \"text\"".into()),
            Message::Binary(Bytes::from_static(b"\xff")),
            Message::Binary(Bytes::from_static(b"hi")),
        ];
        assert_eq!(messages(&emitted, None, "c").0, expected);
        assert_eq!(messages(&emitted, None, "e").0, expected[..1]);
    }

    #[test]
    fn output_of_a_task_is_for_all_unless_its_topic_names_a_connection() {
        let task = TaskRun {
            key: "a\"".into(),
            attempt: 2,
        };
        let emitted = [
            emit("socket/d", b"1"),
            emit("socket-close/d", b"2"),
            emit("socket/c", b"3"),
            emit("token", b"plain"),
        ];
        let token = r#"{"task":"a\"","attempt":2,"topic":"token","payload":{"$text":"plain"}}"#;
        let expected = ["3", token].map(|text| Message::Text(text.into()));
        assert_eq!(messages(&emitted, Some(&task), "c").0, expected);
    }

    #[test]
    fn no_message_follows_the_close() {
        let emitted = [
            emit("socket", b"1"),
            emit("socket-close/c", b"\"bye\""),
            emit("socket", b"2"),
        ];
        let (sent, ending) = messages(&emitted, None, "c");
        assert_eq!(sent, [Message::Text("1".into())]);
        assert!(matches!(ending, Some(Ending::Close(frame)) if frame.reason.as_str() == "bye"));
        assert!(messages(&emitted, None, "d").1.is_none());
    }
}
