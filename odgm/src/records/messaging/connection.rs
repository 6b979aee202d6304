//! A connection of a client to an object. It is stored as a hidden timer that is never due, so it
//! needs no stored object, and moves, is backed up and is purged like the other timers.

use bytes::Bytes;
use oprc_types::wire::ConnectionId;

/// The name of the timer begins with this, and the id follows. Guests and clients can neither see
/// nor cancel it, because their names have no control characters.
pub(crate) const CONNECTION_PREFIX: &str = "\0connection/";
/// The due time of all these timers, so that they are one range of keys, oldest first.
pub(crate) const CONNECTION_DUE_MS: u64 = u64::MAX - 1;

/// What an object stores about a connection.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Connection {
    /// Its id.
    #[prost(message, required, tag = "1")]
    pub id: ConnectionId,
    /// The name of the client; empty without authentication.
    #[prost(string, tag = "2")]
    pub caller: String,
    /// The claims with which the client has connected, for `on_close`.
    #[prost(bytes = "bytes", tag = "3")]
    pub claims: Bytes,
    /// A turn has closed it. It only remains until `on_close` has run.
    #[prost(bool, tag = "4")]
    pub is_closed: bool,
}

impl Connection {
    /// The approximate size. It does not change while the connection is stored.
    pub(super) fn bytes(&self) -> usize {
        self.caller.len() + self.claims.len()
    }
}

/// The name of the timer that stores a connection.
pub(crate) fn connection_timer(id: ConnectionId) -> String {
    format!("{CONNECTION_PREFIX}{id}")
}
