//! The connections of clients to objects. A gateway holds each one, and the object's partition
//! stores that it exists.

use std::fmt;
use std::time::Duration;

use crate::id::ClassId;

/// Identifies a connection in the cluster. Guests and clients see it as text.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct ConnectionId {
    /// A random number that the gateway's process has chosen at its start.
    #[prost(fixed64, tag = "1")]
    pub gateway: u64,
    /// Counts the connections of that process.
    #[prost(uint64, tag = "2")]
    pub number: u64,
}

impl ConnectionId {
    /// Reads the text of an id. `None` if no connection can have it.
    pub fn parse(text: &str) -> Option<Self> {
        let (gateway, number) = text.split_once('-')?;
        let id = Self {
            gateway: u64::from_str_radix(gateway, 16).ok()?,
            number: number.parse().ok()?,
        };
        // Guests compare ids as texts, so each has only one spelling.
        (id.to_string() == text).then_some(id)
    }
}

impl fmt::Display for ConnectionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{}", self.gateway, self.number)
    }
}

/// The connection that a turn runs for.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct ConnectionCall {
    /// The connection.
    #[prost(message, required, tag = "1")]
    pub id: ConnectionId,
    /// What happens to it.
    #[prost(enumeration = "ConnectionStep", tag = "2")]
    pub step: i32,
}

impl ConnectionCall {
    /// The call for one step of a connection.
    pub const fn new(id: ConnectionId, step: ConnectionStep) -> Self {
        let step = step as i32;
        Self { id, step }
    }
}

/// What a turn does for a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum ConnectionStep {
    /// Its commit adds the connection.
    Open = 0,
    /// It handles a message of the client, if the connection is still open.
    Message = 1,
    /// Its commit removes the connection, if the object still has it.
    Close = 2,
}

/// What a commit tells connections of its object.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Notice {
    /// The receiver; absent for all connections.
    #[prost(message, optional, tag = "1")]
    pub to: Option<ConnectionId>,
    /// What it says.
    #[prost(enumeration = "NoticeKind", tag = "2")]
    pub kind: i32,
}

impl Notice {
    /// Whether the connection is among its receivers.
    pub fn is_for(&self, connection: ConnectionId) -> bool {
        self.to.is_none_or(|to| to == connection)
    }

    /// Whether it changes the object's connections, if a turn commits it.
    pub fn is_change(&self) -> bool {
        !matches!(self.kind(), NoticeKind::Text | NoticeKind::Binary)
    }
}

/// What a [`Notice`] says.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum NoticeKind {
    /// The payload is a text message.
    Text = 0,
    /// The payload is a binary message.
    Binary = 1,
    /// The object has admitted the connection.
    Opened = 2,
    /// The guest closes the connection. The payload is the reason.
    Close = 3,
    /// The object no longer has the connection.
    Removed = 4,
}

/// Runs `on_close` for a connection and removes it, unless that has happened before.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct CloseConnection {
    /// The name of the class.
    #[prost(string, tag = "1")]
    pub class: String,
    /// The number of the class that has admitted the connection.
    #[prost(message, required, tag = "2")]
    pub class_id: ClassId,
    /// The id of the object.
    #[prost(string, tag = "3")]
    pub object: String,
    /// The connection.
    #[prost(message, required, tag = "4")]
    pub id: ConnectionId,
}

/// Tells a host all connections that a gateway holds. Leaders close those that no gateway reports.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ReportConnections {
    /// See [`ConnectionId::gateway`].
    #[prost(fixed64, tag = "1")]
    pub gateway: u64,
    /// Each [`ConnectionId::number`], in ascending order.
    #[prost(uint64, repeated, tag = "2")]
    pub numbers: Vec<u64>,
}

impl ReportConnections {
    /// The time between two reports of a gateway that has connections.
    pub const INTERVAL: Duration = Duration::from_secs(1);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_has_one_spelling() {
        let id = ConnectionId {
            gateway: 0xab,
            number: 7,
        };
        assert_eq!(ConnectionId::parse("00000000000000ab-7"), Some(id));
        for other in ["", "ab-7", "00000000000000AB-7", "00000000000000ab-07"] {
            assert_eq!(ConnectionId::parse(other), None, "{other}");
        }
    }
}
