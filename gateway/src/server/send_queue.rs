//! Limits the kernel's send queue of a connection. No share counts this queue, and it outlasts the connection.
//!
//! A connection deliberately does not end with a reset, which would discard the end of its last response.

use std::io;
use std::time::Duration;

use socket2::SockRef;
use tokio::net::TcpStream;

use crate::response_buffer::min_data_rate::WINDOW_MS;

/// The kernel accepts no further segment above this. Bytes in flight do not count, so it does not limit the throughput.
const UNSENT_BYTES_MAX: u32 = 128 * 1024;
/// How long the kernel keeps a queue without progress. The gateway's own check of the data rate can need two windows.
const STALL_TIMEOUT: Duration = Duration::from_millis(3 * WINDOW_MS);

/// Sets the limits of `stream`. Without a minimum data rate a client may pause, so the queue then has no timeout.
pub(super) fn limit(stream: &TcpStream, bytes_per_s_min: u64) -> io::Result<()> {
    let socket = SockRef::from(stream);
    socket.set_tcp_user_timeout((bytes_per_s_min > 0).then_some(STALL_TIMEOUT))?;
    socket.set_tcp_notsent_lowat(UNSENT_BYTES_MAX)
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn queue_has_a_timeout_only_with_a_min_data_rate() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        for (bytes_per_s_min, timeout) in [(0, None), (1, Some(STALL_TIMEOUT))] {
            let stream = TcpStream::connect(address).await.unwrap();
            limit(&stream, bytes_per_s_min).unwrap();
            assert_eq!(SockRef::from(&stream).tcp_user_timeout().unwrap(), timeout);
        }
    }
}
