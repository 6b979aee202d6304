//! Listening sockets and connections: TLS, HTTP/1.1 and HTTP/2, timeouts and shutdown.

pub(crate) mod connection;
mod connection_monitor;
mod connection_pacer;
mod connection_timeouts;
mod eviction;
mod http2;
mod http2_frame_allowance;
mod http2_response;
mod http2_retained_streams;
mod http2_send_places;
pub(crate) mod listener;
mod responder;
#[cfg(target_os = "linux")]
mod send_queue;
pub(crate) mod tls;
