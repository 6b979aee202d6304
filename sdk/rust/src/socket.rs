//! Messages to the WebSockets of this object. They are sent when the method has committed.
//! `connection` is the id of one connection; with none, the message is for all. In a task, they are
//! sent at once, as its output.

use crate::event::emit_bytes;
use crate::storage;

/// Sends a text message.
pub fn send_text(connection: Option<&str>, text: &str) {
    emit_bytes(&topic("socket", connection), text.as_bytes());
}

/// Sends a binary message.
pub fn send_binary(connection: Option<&str>, bytes: &[u8]) {
    emit_bytes(&topic("socket-binary", connection), bytes);
}

/// Closes connections with the code 1008 and this reason.
pub fn close(connection: Option<&str>, reason: &str) {
    let reason = storage::to_json("the reason", &reason);
    emit_bytes(&topic("socket-close", connection), &reason);
}

fn topic(name: &str, connection: Option<&str>) -> String {
    connection.map_or_else(|| name.to_owned(), |id| format!("{name}/{id}"))
}
