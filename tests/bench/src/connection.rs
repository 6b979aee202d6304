//! A minimal HTTP/1.1 client connection. Requests are prepared bytes, and only the status and the
//! length of a response are parsed. A general client would use as much processor time as the
//! server, and hide differences between servers.

use std::io::{Error, ErrorKind};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

/// The response header of a host that does not lead the called object.
const LEADER: &str = "oprc-leader";

/// Limit for the head of a response; the measured servers send few headers.
const HEAD_BYTES_MAX: usize = 16 * 1024;
/// Limit for the body of a response.
const BODY_BYTES_MAX: usize = 16 * 1024 * 1024;
/// How long a server can be silent before its connection counts as failed.
pub(super) const READ_TIMEOUT: Duration = Duration::from_mins(2);

/// One of the measured servers.
#[derive(Debug)]
pub(super) struct Server {
    pub(super) address: SocketAddr,
    /// The whole line of the header `host`.
    pub(super) host_header: String,
}

/// The servers of a client, and which of them gets its next request.
#[derive(Debug, Clone)]
pub(super) struct Route {
    servers: Arc<[Server]>,
    current: usize,
}

impl Route {
    pub(super) fn new(servers: Vec<Server>) -> Self {
        Self {
            servers: servers.into(),
            current: 0,
        }
    }

    /// The address of the server that gets the next request.
    pub(super) fn address(&self) -> SocketAddr {
        self.servers[self.current].address
    }

    fn pass_over(&mut self) {
        self.current = (self.current + 1) % self.servers.len();
    }
}

/// The connections of one client. It stays with a server until that fails or says that another host
/// leads, and then takes the next.
pub(super) struct Connections {
    pub(super) route: Route,
    /// By server. A connection is opened when it is first needed.
    open: Vec<Option<Connection>>,
}

impl Connections {
    /// Connects to the first server that accepts it.
    pub(super) async fn open(route: Route) -> Result<Self, Error> {
        let open = route.servers.iter().map(|_| None).collect();
        let mut all = Self { route, open };
        let connection = all.take().await?;
        all.open[all.route.current] = Some(connection);
        Ok(all)
    }

    /// Takes the connection to the current server, or to the next one that can be reached.
    async fn take(&mut self) -> Result<Connection, Error> {
        let mut untried = self.open.len();
        loop {
            if let Some(connection) = self.open[self.route.current].take() {
                return Ok(connection);
            }
            untried -= 1;
            let address = self.route.address();
            match Connection::open(address).await {
                Ok(connection) => return Ok(connection),
                Err(_) if untried > 0 => self.route.pass_over(),
                Err(error) => return Err(Error::other(format!("{address}: {error}"))),
            }
        }
    }

    /// Sends a request and returns the status and the body of the response. If one of several
    /// servers fails meanwhile, the status is 502: the request has no idempotency key, so it is not
    /// repeated.
    pub(super) async fn call(&mut self, request: &[u8]) -> Result<(u16, &[u8]), Error> {
        let mut connection = self.take().await?;
        let server = self.route.current;
        let host_header = &self.route.servers[server].host_header;
        let head = match connection.call(request, host_header).await {
            Ok(head) => head,
            Err(error) if self.open.len() == 1 => return Err(error),
            Err(_) => {
                self.route.pass_over();
                return Ok((502, b"the connection failed"));
            }
        };
        if head.is_led_elsewhere {
            self.route.pass_over();
        }
        let connection = self.open[server].insert(connection);
        Ok((head.status, &connection.buffer[head.bytes..]))
    }
}

struct Connection {
    stream: TcpStream,
    buffer: Vec<u8>,
    read_timeout: Duration,
}

impl Connection {
    async fn open(address: SocketAddr) -> Result<Self, Error> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream,
            buffer: Vec::with_capacity(4 * 1024),
            read_timeout: READ_TIMEOUT,
        })
    }

    /// Sends a request with `host_header` after its first line, and reads the response into the
    /// buffer.
    async fn call(&mut self, request: &[u8], host_header: &str) -> Result<Head, Error> {
        let line_end = request.iter().position(|byte| *byte == b'\n');
        let (line, rest) = request.split_at(line_end.map_or(0, |end| end + 1));
        self.buffer.clear();
        for part in [line, host_header.as_bytes(), rest] {
            self.buffer.extend_from_slice(part);
        }
        self.stream.write_all(&self.buffer).await?;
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
        Ok(head)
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
    is_led_elsewhere: bool,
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
        let mut is_led_elsewhere = false;
        for (name, value) in lines.filter_map(|line| line.split_once(':')) {
            is_led_elsewhere |= name.eq_ignore_ascii_case(LEADER);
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
            is_led_elsewhere,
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
                body_bytes: 2,
                is_led_elsewhere: false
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
        let error = connection.call(b"GET", "").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn dead_server_and_follower_are_passed_over_and_a_response_can_have_several_packets() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = [0; 3];
            stream.read_exact(&mut request).await.unwrap();
            for piece in [
                "HTTP/1.1 200 OK\r\ncontent-le",
                "ngth: 5\r\noprc-leader: elsewhere\r\n\r",
                "\nhe",
                "llo",
            ] {
                stream.write_all(piece.as_bytes()).await.unwrap();
                stream.flush().await.unwrap();
                tokio::task::yield_now().await;
            }
            request
        });
        let dead = ([127, 0, 0, 1], 1).into();
        let servers = [dead, address, dead].map(|address| Server {
            address,
            host_header: String::new(),
        });
        let mut connection = Connections::open(Route::new(servers.into())).await.unwrap();
        assert_eq!(connection.call(b"GET").await.unwrap(), (200, &b"hello"[..]));
        assert_eq!(connection.route.current, 2);
        assert_eq!(&server.await.unwrap(), b"GET");
    }
}
