//! The socket of one request. Its kernel buffers are limited, and it ends with a reset.
//!
//! After an orderly close, the kernel would keep the send queue for minutes, and the local port for a minute (`TIME_WAIT`).
//! No limit would count these.

use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd as _, OwnedFd};
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use oprc_types::id::ClassName;
use oprc_types::limits::KIB;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::Handle;
use tokio::time::timeout;

use crate::limits::ClassPool;

/// The kernel's buffer for each direction. The throughput is at most this size in each round trip.
const BUFFER_BYTES: usize = 512 * KIB;
/// Dropped sockets of a host that still send; half of them can be of one class. Further ones are reset at once.
pub(super) const DRAINING_SOCKETS_MAX: usize = 64;
/// How long a dropped socket can go on sending.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Opens a connection with limited buffers. Closing it sends a reset.
pub(super) async fn connect_to(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    let size = (BUFFER_BYTES / 2) as u32; // Linux doubles it
    socket.set_send_buffer_size(size)?;
    socket.set_recv_buffer_size(size)?;
    socket.set_zero_linger()?;
    socket.set_nodelay(true)?;
    socket.connect(address).await
}

/// A connection from [`connect_to`] that sends its queued bytes before the reset. A server can answer before it reads the request.
pub(super) struct OriginSocket {
    stream: TcpStream,
    /// Has [`DRAINING_SOCKETS_MAX`] slots.
    draining: ClassPool,
    class: ClassName,
}

impl OriginSocket {
    pub(super) fn new(stream: TcpStream, draining: ClassPool, class: ClassName) -> Self {
        Self {
            stream,
            draining,
            class,
        }
    }
}

impl Drop for OriginSocket {
    fn drop(&mut self) {
        if let Ok(slot) = self.draining.take(&self.class)
            && let Ok(runtime) = Handle::try_current()
            && let Ok(socket) = self.stream.as_fd().try_clone_to_owned()
        {
            runtime.spawn(async move {
                drop(timeout(DRAIN_TIMEOUT, drain(socket)).await);
                drop(slot);
            });
        }
    }
}

/// Waits until all bytes are sent, and all but the last 3 KiB are acknowledged. With these options, only then is the socket writable.
async fn drain(socket: OwnedFd) -> io::Result<()> {
    let options = SockRef::from(&socket);
    options.set_send_buffer_size(0)?;
    #[cfg(target_os = "linux")]
    options.set_tcp_notsent_lowat(1)?;
    TcpStream::from_std(socket.into())?.writable().await
}

impl AsyncRead for OriginSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(cx, buf)
    }
}

impl AsyncWrite for OriginSocket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    /// Sends no FIN. The server's answer to it would start `TIME_WAIT`, and the socket would always be writable for [`drain`].
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;
    use crate::limits::test_class;

    /// Returns both ends of a connection.
    async fn connection(draining: &ClassPool) -> (OriginSocket, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = connect_to(listener.local_addr().unwrap()).await.unwrap();
        let socket = OriginSocket::new(stream, draining.clone(), test_class("C"));
        (socket, listener.accept().await.unwrap().0)
    }

    /// Writes until the send queue is full, and then closes the socket as hyper does. Returns the number of written bytes.
    async fn fill_and_close(mut socket: OriginSocket) -> usize {
        socket.stream.writable().await.unwrap();
        let written = std::iter::from_fn(|| socket.stream.try_write(&[0; 8 * KIB]).ok()).sum();
        socket.shutdown().await.unwrap();
        written
    }

    /// Returns the number of bytes that arrive before the reset.
    async fn read_until_reset(mut server: TcpStream) -> usize {
        let mut received = Vec::new();
        let error = server.read_to_end(&mut received).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
        received.len()
    }

    #[tokio::test]
    async fn server_that_reads_late_gets_all_bytes_and_then_a_reset() {
        let (socket, server) = connection(&ClassPool::new(1)).await;
        let written = fill_and_close(socket).await;
        assert!(written < 2 * BUFFER_BYTES, "{written}");
        assert_eq!(read_until_reset(server).await, written);
    }

    #[tokio::test]
    async fn send_queue_is_discarded_if_the_server_does_not_read() {
        let draining = ClassPool::new(1);
        let (socket, server) = connection(&draining).await;
        let written = fill_and_close(socket).await;
        assert_eq!(draining.usage().in_use, 1);
        while draining.usage().in_use > 0 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        assert!(read_until_reset(server).await < written);
    }

    #[tokio::test]
    async fn socket_past_the_share_of_its_class_is_reset_at_once() {
        let draining = ClassPool::new(DRAINING_SOCKETS_MAX);
        let take = |_| draining.take(&test_class("C")).unwrap();
        let _others: Vec<_> = (0..DRAINING_SOCKETS_MAX / 2 - 1).map(take).collect();
        let (last, last_server) = connection(&draining).await;
        let (past, past_server) = connection(&draining).await;
        let last_bytes = fill_and_close(last).await;
        let past_bytes = fill_and_close(past).await;
        assert!(read_until_reset(past_server).await < past_bytes);
        assert_eq!(read_until_reset(last_server).await, last_bytes);
    }
}
