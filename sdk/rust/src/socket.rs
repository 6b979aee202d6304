//! The connections of clients to this object. `[class.socket]` in the manifest names the methods
//! that serve them.
//!
//! Messages are sent when the method has committed, and those of a task at once. `connection` is
//! the id of one connection; with none, the message is for all. A unit test has no connections.

pub use crate::bindings::odgm::connections::Connection;
use crate::bindings::odgm::connections::Receiver;
use crate::host::connections as host;

/// Returns the open connections, oldest first: with the new one in `on_connect`, and without the
/// closed one in `on_close`.
pub fn connections() -> Vec<Connection> {
    host::list()
}

/// Sends a text message.
pub fn send_text(connection: Option<&str>, text: &str) {
    host::send_text(&receiver(connection), text);
}

/// Sends a binary message.
pub fn send_binary(connection: Option<&str>, bytes: &[u8]) {
    host::send_bytes(&receiver(connection), bytes);
}

/// Closes connections with the code 1008 and this reason.
pub fn close(connection: Option<&str>, reason: &str) {
    host::close(&receiver(connection), reason);
}

fn receiver(connection: Option<&str>) -> Receiver {
    connection.map_or(Receiver::All, |id| Receiver::Connection(id.to_owned()))
}
