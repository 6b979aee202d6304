//! An HTTP/2 client that stalls responses by flow control, until the test releases them.

use std::net::SocketAddr;

use bytes::Bytes;
use h2_upstream::RecvStream;
use h2_upstream::client::{Builder, ResponseFuture, SendRequest};
use hyper::{Request, Response};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A window that is large enough for all responses in the tests.
const OPEN: u32 = 64 * 1024 * 1024;

/// How much of the responses a client reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Takes {
    /// As much as its windows allow.
    Window,
    /// All.
    All,
    /// Nothing: it does not read from the socket.
    Nothing,
}

/// An HTTP/2 client whose flow control window the test controls.
pub struct StalledH2Client {
    send: SendRequest<Bytes>,
    takes: watch::Sender<Takes>,
    connection: JoinHandle<()>,
}

impl StalledH2Client {
    /// Connects with a flow-control window of this number of bytes for each response.
    ///
    /// # Panics
    /// If there is no connection.
    pub async fn connect(address: SocketAddr, window_bytes: u32) -> Self {
        let stream = TcpStream::connect(address).await.expect("it listens");
        let mut builder = Builder::new();
        builder
            .initial_window_size(window_bytes)
            .initial_connection_window_size(OPEN);
        let (send, mut connection) = builder.handshake(stream).await.expect("it speaks HTTP/2");
        let (takes, mut taking) = watch::channel(Takes::Window);
        let connection = tokio::spawn(async move {
            tokio::select! {
                _ = &mut connection => return,
                changed = taking.changed() => if changed.is_err() { return },
            }
            connection
                .set_initial_window_size(OPEN)
                .expect("it is not being changed");
            if *taking.borrow() == Takes::All {
                let _ = connection.await; // however it ends
            } else {
                let _ = futures::poll!(&mut connection); // so that the server hears of it
                std::future::pending::<()>().await;
            }
        });
        Self {
            send,
            takes,
            connection,
        }
    }

    /// Sends a request, and returns the future of its response.
    ///
    /// # Errors
    /// If the connection is closed.
    pub async fn ask(
        &mut self,
        request: Request<Bytes>,
    ) -> Result<ResponseFuture, h2_upstream::Error> {
        let (parts, body) = request.into_parts();
        let mut send = self.send.clone().ready().await?;
        let (answer, mut rest) = send.send_request(Request::from_parts(parts, ()), false)?;
        rest.send_data(body, true)?;
        Ok(answer)
    }

    /// Sends a request, and waits for the head of its response.
    ///
    /// # Errors
    /// If the connection is closed, or the stream is reset.
    pub async fn head_of(
        &mut self,
        request: Request<Bytes>,
    ) -> Result<Response<RecvStream>, h2_upstream::Error> {
        self.ask(request).await?.await
    }

    /// Opens the windows of all current and future responses.
    pub fn open(&self) {
        self.takes.send_replace(Takes::All);
    }

    /// Opens all windows, and stops reading from the socket.
    pub fn stall(&self) {
        self.takes.send_replace(Takes::Nothing);
    }
}

impl Drop for StalledH2Client {
    fn drop(&mut self) {
        self.connection.abort();
    }
}

/// Reads the body until it ends or is aborted. Returns the number of bytes.
pub async fn taken_bytes(answer: Response<RecvStream>) -> usize {
    let mut body = answer.into_body();
    let mut bytes = 0;
    while let Some(Ok(piece)) = body.data().await {
        bytes += piece.len();
    }
    bytes
}
