//! A stand-in for a language model. It answers each request with the lines that the test gives it,
//! one by one.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use tokio::io::{self, AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::waiting::PATIENCE;

const HEAD: &[u8] = b"HTTP/1.1 200 OK\r\ncontent-type: text/plain\r\ntransfer-encoding: chunked\r\nconnection: close\r\n\r\n";

/// A running model. Dropping it stops it.
pub struct ModelServer {
    address: SocketAddr,
    requests: tokio::sync::Mutex<mpsc::UnboundedReceiver<ModelRequest>>,
    keys: Arc<Mutex<Vec<String>>>,
    task: JoinHandle<()>,
}

/// A request whose response has its head, and no end yet. Dropping it breaks the connection.
pub struct ModelRequest {
    /// Its `Idempotency-Key`; empty if it has none.
    pub key: String,
    stream: BufReader<TcpStream>,
}

impl ModelServer {
    /// Listens on a free port of this machine.
    ///
    /// # Panics
    /// If there is none.
    pub async fn start() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let (sender, requests) = mpsc::unbounded_channel();
        let keys: Arc<Mutex<Vec<String>>> = Arc::default();
        let recorded = keys.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                if let Some(request) = ModelRequest::read(stream).await {
                    recorded.lock().unwrap().push(request.key.clone());
                    let _ = sender.send(request); // fails only when the test is over
                }
            }
        });
        Self {
            address,
            requests: requests.into(),
            keys,
            task,
        }
    }

    /// Its URL, which is also its origin.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// The table of a manifest that allows requests to it.
    pub fn allow(&self) -> String {
        format!("[class.allow]\nhttp = [\"{}\"]\n", self.url())
    }

    /// Waits for the next request.
    ///
    /// # Panics
    /// If none comes.
    pub async fn request(&self) -> ModelRequest {
        let request = timeout(PATIENCE, self.requests.lock().await.recv()).await;
        request.ok().flatten().expect("the model gets a request")
    }

    /// The `Idempotency-Key` of each request so far.
    ///
    /// # Panics
    /// If the server has panicked.
    pub fn keys(&self) -> Vec<String> {
        self.keys.lock().unwrap().clone()
    }
}

impl Drop for ModelServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl ModelRequest {
    /// Reads the head of a request, and begins the response. `None` if the client has gone.
    async fn read(stream: TcpStream) -> Option<Self> {
        stream.set_nodelay(true).ok()?;
        let mut lines = BufReader::new(stream).lines();
        let mut key = String::new();
        let _request_line = lines.next_line().await.ok()??;
        while let Some((name, value)) = lines.next_line().await.ok()??.split_once(':') {
            if name.eq_ignore_ascii_case("idempotency-key") {
                key.push_str(value.trim());
            }
        }
        let mut stream = lines.into_inner();
        stream.write_all(HEAD).await.ok()?;
        Some(Self { key, stream })
    }

    /// Sends a line, to which it adds the line break.
    pub async fn send(&mut self, line: &str) {
        self.send_chunk(&format!("{line}\n")).await;
    }

    /// Ends the response, and waits until the client has closed the connection.
    pub async fn finish(mut self) {
        self.send_chunk("").await;
        self.closed().await;
    }

    /// Waits until the client has closed the connection.
    ///
    /// # Panics
    /// If it does not.
    pub async fn closed(mut self) {
        // An error of the read is a reset, which closes the connection too.
        let end = timeout(PATIENCE, io::copy(&mut self.stream, &mut io::sink())).await;
        assert!(end.is_ok(), "the connection to the model is closed");
    }

    async fn send_chunk(&mut self, text: &str) {
        let chunk = format!("{:x}\r\n{text}\r\n", text.len());
        let sent = self.stream.write_all(chunk.as_bytes()).await;
        sent.expect("the connection to the model is open");
    }
}
