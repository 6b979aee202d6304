//! Sends raw bytes, for requests that no HTTP client would send.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::PATIENCE;

/// Sends `request` unchanged, and returns the bytes received until the server closes or is silent
/// for `quiet`.
///
/// # Panics
/// If there is no connection.
pub async fn exchange(port: u16, request: &[u8], quiet: Duration) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port))
        .await
        .expect("the server listens");
    // the server may close during the write; its response until then counts
    let _ = stream.write_all(request).await;
    let mut answer = Vec::new();
    let mut chunk = [0; 4096];
    while let Ok(Ok(read)) = tokio::time::timeout(quiet, stream.read(&mut chunk)).await {
        if read == 0 {
            break;
        }
        answer.extend_from_slice(&chunk[..read]);
    }
    String::from_utf8_lossy(&answer).into_owned()
}

/// The types of HTTP/2 frames (RFC 9113, section 6).
#[derive(Debug, Clone, Copy)]
pub enum FrameType {
    /// A piece of a body.
    Data = 0,
    /// A head, or trailers.
    Headers = 1,
    /// `RST_STREAM`, with an error code of four bytes.
    Reset = 3,
    /// The settings of the sender.
    Settings = 4,
    /// The sender accepts no further streams.
    GoAway = 7,
}

/// An HTTP/2 connection with one request, whose frames the test writes.
pub struct Http2Request(TcpStream);

impl Http2Request {
    /// Sends the head of a POST, and leaves its body open.
    ///
    /// # Panics
    /// If there is no connection, or `path` or `content_type` has more than 126 bytes.
    pub async fn post(address: SocketAddr, path: &str, content_type: &str) -> Self {
        const END_HEADERS: u8 = 4;
        let mut stream = TcpStream::connect(address)
            .await
            .expect("the server listens");
        let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
        stream.write_all(preface).await.expect("it is taken");
        let mut block = Vec::new();
        for (name, value) in [
            (":method", "POST"),
            (":scheme", "http"),
            (":authority", "localhost"),
            (":path", path),
            ("content-type", content_type),
        ] {
            // a literal without indexing (RFC 7541, section 6.2.2)
            block.push(0);
            for text in [name, value] {
                assert!(text.len() < 127, "the length fits into one byte: {text}");
                block.push(text.len() as u8);
                block.extend(text.as_bytes());
            }
        }
        let mut request = Self(stream);
        request.write(FrameType::Settings, 0, 0, &[]).await;
        request
            .write(FrameType::Headers, END_HEADERS, 1, &block)
            .await;
        request
    }

    /// Sends a frame without flags on the stream of the request.
    pub async fn send(&mut self, kind: FrameType, payload: &[u8]) {
        self.write(kind, 0, 1, payload).await;
    }

    /// Ends the body of the request.
    pub async fn finish(&mut self) {
        const END_STREAM: u8 = 1;
        self.write(FrameType::Data, END_STREAM, 1, &[]).await;
    }

    /// Reads until the server closes the connection.
    ///
    /// # Panics
    /// If that does not happen within [`PATIENCE`].
    pub async fn skip_to_end(&mut self) {
        let mut rest = Vec::new();
        // a reset also ends the connection
        let _ = tokio::time::timeout(PATIENCE, self.0.read_to_end(&mut rest))
            .await
            .expect("the connection is closed");
    }

    /// Reads up to and including the next frame of this type.
    ///
    /// # Panics
    /// If the connection ends before, or the frame does not arrive within [`PATIENCE`].
    pub async fn skip_to(&mut self, kind: FrameType) {
        let skip = async {
            loop {
                let mut head = [0; 9];
                self.0.read_exact(&mut head).await.expect("it is open");
                let length = u32::from_be_bytes([0, head[0], head[1], head[2]]);
                let mut payload = vec![0; length as usize];
                self.0.read_exact(&mut payload).await.expect("it is open");
                if head[3] == kind as u8 {
                    return;
                }
            }
        };
        tokio::time::timeout(PATIENCE, skip)
            .await
            .expect("the frame arrives");
    }

    async fn write(&mut self, kind: FrameType, flags: u8, stream: u32, payload: &[u8]) {
        let length = (payload.len() as u32).to_be_bytes();
        let frame = [
            &length[1..],
            &[kind as u8, flags],
            &stream.to_be_bytes(),
            payload,
        ]
        .concat();
        self.0.write_all(&frame).await.expect("it is taken");
    }
}
