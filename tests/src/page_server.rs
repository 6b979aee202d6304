//! The web server of a page that attacks a gateway. It is also the network between them: requests
//! for anything but the page reach the gateway unchanged. So a page can have its host name point to
//! the gateway after it was loaded (DNS rebinding).

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};

use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};

/// A running page server. Dropping it stops it.
pub struct PageServer {
    port: u16,
    shared: Arc<Shared>,
    task: AbortHandle,
}

struct Shared {
    page: String,
    gateway: SocketAddr,
    /// What the pages reported, by the host in their address.
    reports: Mutex<BTreeMap<String, Value>>,
}

impl PageServer {
    /// Serves `page` as `/page` of every host. In the page, `PAGE_PORT` and `GATEWAY_PORT` are
    /// replaced by the ports. A page reports its results as JSON with a POST to `/report`.
    ///
    /// # Panics
    /// If no port is free.
    pub async fn new(page: &str, gateway: SocketAddr) -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a port is free");
        let port = listener.local_addr().expect("it listens").port();
        let page = page.replace("PAGE_PORT", &port.to_string());
        let page = page.replace("GATEWAY_PORT", &gateway.port().to_string());
        let shared = Arc::new(Shared {
            page,
            gateway,
            reports: Mutex::default(),
        });
        let serving = shared.clone();
        let task = tokio::spawn(async move {
            let mut connections = JoinSet::new(); // dropped with this task
            while let Ok((stream, _)) = listener.accept().await {
                let shared = serving.clone();
                connections.spawn(async move { shared.serve(stream).await });
            }
        });
        Self {
            port,
            shared,
            task: task.abort_handle(),
        }
    }

    /// The port that it listens on.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// What the pages reported so far, by the host in their address.
    pub fn reports(&self) -> BTreeMap<String, Value> {
        self.shared
            .reports
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }
}

impl Drop for PageServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Shared {
    /// Serves one request.
    async fn serve(&self, mut stream: TcpStream) -> io::Result<()> {
        // browsers open connections ahead, and close them unused
        let Some(Request { head, body }) = Request::read(&mut stream).await? else {
            return Ok(());
        };
        let path = head.split(' ').nth(1).unwrap_or_default();
        match path {
            "/page" => {
                let length = self.page.len();
                let head = format!(
                    "HTTP/1.1 200 OK\r\ncontent-type: text/html\r\ncontent-length: {length}\r\nconnection: close\r\n\r\n"
                );
                stream.write_all((head + &self.page).as_bytes()).await
            }
            "/report" => {
                let host = header(&head, "host").unwrap_or_default().to_owned();
                let report = serde_json::from_slice(&body).expect("pages report JSON");
                self.reports
                    .lock()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(host, report);
                stream
                    .write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n")
                    .await
            }
            _ => {
                let mut gateway = TcpStream::connect(self.gateway).await?;
                let connection = if header(&head, "upgrade").is_some() {
                    "upgrade"
                } else {
                    "close"
                };
                let lines = head
                    .split("\r\n")
                    .filter(|line| !line.to_ascii_lowercase().starts_with("connection:"));
                let head = lines.collect::<Vec<_>>().join("\r\n");
                gateway
                    .write_all(format!("{head}\r\nconnection: {connection}\r\n\r\n").as_bytes())
                    .await?;
                gateway.write_all(&body).await?;
                copy_bidirectional(&mut stream, &mut gateway)
                    .await
                    .map(drop)
            }
        }
    }
}

/// A request as it was received.
struct Request {
    /// Without the empty line at its end.
    head: String,
    body: Vec<u8>,
}

impl Request {
    /// `None` if the client closes the connection first.
    async fn read(stream: &mut TcpStream) -> io::Result<Option<Self>> {
        let mut received = Vec::new();
        loop {
            let end = received.windows(4).position(|window| window == b"\r\n\r\n");
            if let Some(end) = end {
                let head = String::from_utf8_lossy(&received[..end]).into_owned();
                let length = header(&head, "content-length")
                    .and_then(|length| length.parse().ok())
                    .unwrap_or(0);
                if received.len() >= end + 4 + length {
                    return Ok(Some(Self {
                        head,
                        body: received.split_off(end + 4),
                    }));
                }
            }
            if stream.read_buf(&mut received).await? == 0 {
                return Ok(None);
            }
        }
    }
}

/// The value of a header in the head of a request.
fn header<'h>(head: &'h str, name: &str) -> Option<&'h str> {
    let mut headers = head.split("\r\n").filter_map(|line| line.split_once(':'));
    headers
        .find(|(found, _)| found.eq_ignore_ascii_case(name))
        .map(|(_, value)| value.trim())
}
