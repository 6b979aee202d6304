//! A minimal HTTP/1.1 client connection. Requests are prepared bytes, and only the status and the length of a
//! response are parsed. A general client would use as much processor time as the server, and hide differences
//! between servers.

use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// Limit for the head of a response; the measured servers send few headers.
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Limit for the body of a response.
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a server can be silent before its connection counts as failed.
const READ_TIMEOUT: Duration = Duration::from_mins(2);

pub(super) struct Connection {
    stream: TcpStream,
    buffer: Vec<u8>,
    read_timeout: Duration,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Self, Error> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            buffer: Vec::with_capacity(4 * 1024),
            read_timeout: READ_TIMEOUT,
        })
    }

    /// Sends a request and returns the status and the body of the response.
    pub(super) async fn call(&mut self, request: &[u8]) -> Result<(u16, &[u8]), Error> {
        self.stream.write_all(request).await?;
        self.buffer.clear();
        let head = loop {
            if let Some(head) = Head::parse(&self.buffer)? {
                break head;
            }
            self.fill().await?;
        };
        let end = head.bytes + head.body_bytes;
        while self.buffer.len() < end {
            self.fill().await?;
        }
        if self.buffer.len() > end {
            return Err(Error::new(
                ErrorKind::InvalidData,
                "the response is longer than its content-length",
            ));
        }
        Ok((head.status, &self.buffer[head.bytes..]))
    }

    async fn fill(&mut self) -> Result<(), Error> {
        let read = self.stream.read_buf(&mut self.buffer);
        let Ok(bytes) = tokio::time::timeout(self.read_timeout, read).await else {
            let seconds = self.read_timeout.as_secs();
            let reason = format!("the server sent nothing for {seconds} s");
            return Err(Error::new(ErrorKind::TimedOut, reason));
        };
        match bytes? {
            0 => Err(Error::new(
                ErrorKind::UnexpectedEof,
                "the server closed the connection",
            )),
            _ => Ok(()),
        }
    }
}

/// The relevant parts of a response's head.
#[derive(Debug, PartialEq, Eq)]
struct Head {
    status: u16,
    /// Length including the empty line.
    bytes: usize,
    body_bytes: usize,
}

impl Head {
    /// Returns `None` if the head is incomplete.
    fn parse(buffer: &[u8]) -> Result<Option<Self>, Error> {
        let Some(end) = buffer.windows(4).position(|window| window == b"\r\n\r\n") else {
            return if buffer.len() < HEAD_BYTES_MAX {
                Ok(None)
            } else {
                Err(invalid("the head is too long"))
            };
        };
        let head =
            std::str::from_utf8(&buffer[..end]).map_err(|_| invalid("the head is not text"))?;
        let mut lines = head.split("\r\n");
        let status = lines
            .next()
            .and_then(|line| line.strip_prefix("HTTP/1.1 ")?.get(..3)?.parse().ok());
        let status = status.ok_or_else(|| invalid("there is no status"))?;
        let mut length = None;
        for (name, value) in lines.filter_map(|line| line.split_once(':')) {
            if name.eq_ignore_ascii_case("content-length") {
                length = value
                    .trim()
                    .parse()
                    .ok()
                    .filter(|length| *length <= BODY_BYTES_MAX);
            }
        }
        let without_body = matches!(status, 204 | 304);
        let body_bytes = if without_body { Some(0) } else { length };
        let body_bytes =
            body_bytes.ok_or_else(|| invalid("there is no content-length, or it is too large"))?;
        Ok(Some(Self {
            status,
            bytes: end + 4,
            body_bytes,
        }))
    }
}

fn invalid(why: &str) -> Error {
    Error::new(ErrorKind::InvalidData, format!("invalid response: {why}"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use tokio::net::TcpListener;

    #[test]
    fn complete_head_is_parsed() {
        let response = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nx: y\r\n\r\n5\n";
        assert_eq!(
            Head::parse(response).unwrap(),
            Some(Head {
                status: 200,
                bytes: 44,
                body_bytes: 2
            })
        );
        assert_eq!(Head::parse(&response[..43]).unwrap(), None);
        let nothing = Head::parse(b"HTTP/1.1 204 No Content\r\n\r\n")
            .unwrap()
            .unwrap();
        assert_eq!((nothing.status, nothing.body_bytes), (204, 0));
    }

    #[test]
    fn unsupported_responses_are_rejected() {
        for response in [
            "HTTP/1.1 200 OK\r\n\r\n",
            "HTTP/1.0 200 OK\r\n\r\n",
            "hello\r\n\r\n",
        ] {
            assert!(Head::parse(response.as_bytes()).is_err(), "{response}");
        }
        let chunked = b"HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n";
        assert!(Head::parse(chunked).is_err());
        assert!(Head::parse(&[b'x'; HEAD_BYTES_MAX]).is_err());
    }

    #[tokio::test]
    async fn silent_server_fails_the_call() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let mut connection = Connection::open(address).await.unwrap();
        connection.read_timeout = Duration::from_millis(1);
        let error = connection.call(b"GET").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn response_in_several_packets_is_read_completely() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 3];
            stream.read_exact(&mut request).await.unwrap();
            for piece in [
                "HTTP/1.1 200 OK\r\ncontent-le",
                "ngth: 5\r\n\r",
                "\nhe",
                "llo",
            ] {
                stream.write_all(piece.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
                tokio::task::yield_now().await;
            }
            request
        });
        let mut connection = Connection::open(address).await.unwrap();
        assert_eq!(connection.call(b"GET").await.unwrap(), (200, &b"hello"[..]));
        assert_eq!(&server.await.unwrap(), b"GET");
    }
}
