//! HTTP requests that guests send out of the cluster.
//!
//! [`HttpClient::send`] takes a request through five steps: the limit on the requests of its class on this host, one DNS lookup,
//! the egress check of every address, a connection to a checked address, and TLS with the name of the origin. The client
//! connects only to addresses that it checked, so a second DNS answer cannot lead elsewhere. The guest follows redirects
//! itself, under the same checks. Proxy settings in the environment are ignored.
//!
//! Each request has its own connection, which ends with the request, and at the latest with its turn's `wall_ms`.
//! Its socket can then send queued bytes for a few more seconds.

mod body;
mod client;
mod connect;
mod error;
mod exchange;
mod key_locks;
mod limited_stream;
mod origin_socket;
mod timeouts;
mod tls;

pub(crate) use client::{HttpClient, SendOptions};
pub(crate) use exchange::ResponseHead;
pub(crate) use key_locks::KeyLock;
pub(crate) use timeouts::Timeouts;
