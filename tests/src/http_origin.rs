//! A server outside the cluster, to which classes send requests. The path selects its behaviour,
//! such as a stall or a redirect. It records the requests.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;

/// A received request.
#[derive(Debug, Clone)]
pub struct ReceivedRequest {
    /// Its method.
    pub method: String,
    /// Its path and query.
    pub path: String,
    /// Its headers.
    pub headers: HeaderMap,
    /// How many bytes its body had.
    pub bytes: usize,
}

/// A running origin server. Dropping it stops it.
pub struct HttpOrigin {
    address: SocketAddr,
    received: Arc<Mutex<Vec<ReceivedRequest>>>,
    /// See [`Self::release`].
    released: watch::Sender<Vec<String>>,
    task: JoinHandle<()>,
}

impl HttpOrigin {
    /// Listens on a port of this machine.
    ///
    /// # Panics
    /// If it cannot bind a port.
    pub async fn new() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a port is free");
        let address = listener.local_addr().expect("it listens");
        let received: Arc<Mutex<Vec<ReceivedRequest>>> = Arc::default();
        let kept = received.clone();
        let (released, open_paths) = watch::channel(Vec::new());
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (kept, open_paths) = (kept.clone(), open_paths.clone());
                let service =
                    service_fn(move |request| answer(kept.clone(), open_paths.clone(), request));
                let serving = hyper::server::conn::http1::Builder::new();
                tokio::spawn(serving.serve_connection(TokioIo::new(stream), service));
            }
        });
        Self {
            address,
            received,
            released,
            task,
        }
    }

    /// The port that it listens on.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// The URL of the origin, with its IP address.
    pub fn url(&self) -> String {
        format!("http://{}", self.address)
    }

    /// Answers the requests for `path`, which begins with `/until-released/`.
    pub fn release(&self, path: &str) {
        self.released.send_modify(|all| all.push(path.to_owned()));
    }

    /// The received requests whose paths begin with `path`.
    pub fn received(&self, path: &str) -> Vec<ReceivedRequest> {
        let received = self.received.lock().unwrap_or_else(PoisonError::into_inner);
        received
            .iter()
            .filter(|received| received.path.starts_with(path))
            .cloned()
            .collect()
    }
}

impl Drop for HttpOrigin {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The body of a response.
enum Answer {
    /// A body of this number of bytes, with or without a Content-Length.
    Bytes {
        left: usize,
        announced: bool,
    },
    Whole(Option<Bytes>),
    /// Sends one piece, and then stalls forever.
    Stalls(bool),
    /// A part of the announced length, and then the connection breaks.
    Breaks(bool),
}

impl Body for Answer {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, std::io::Error>>> {
        let half = || Some(Ok(Frame::data(Bytes::from_static(b"half"))));
        match &mut *self {
            Self::Bytes { left: 0, .. } => Poll::Ready(None),
            Self::Bytes { left, .. } => {
                let piece = (*left).min(16 * 1024);
                *left -= piece;
                Poll::Ready(Some(Ok(Frame::data(vec![b'x'; piece].into()))))
            }
            Self::Whole(whole) => Poll::Ready(whole.take().map(|whole| Ok(Frame::data(whole)))),
            Self::Stalls(begun) => {
                if std::mem::replace(begun, true) {
                    Poll::Pending
                } else {
                    Poll::Ready(half())
                }
            }
            Self::Breaks(begun) => {
                let broken = || Some(Err(std::io::Error::other("as asked")));
                Poll::Ready(if std::mem::replace(begun, true) {
                    broken()
                } else {
                    half()
                })
            }
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Bytes {
                left,
                announced: true,
            } => SizeHint::with_exact(*left as u64),
            Self::Whole(whole) => SizeHint::with_exact(whole.as_ref().map_or(0, Bytes::len) as u64),
            Self::Breaks(false) => SizeHint::with_exact(100),
            _ => SizeHint::default(),
        }
    }
}

async fn answer(
    kept: Arc<Mutex<Vec<ReceivedRequest>>>,
    mut open_paths: watch::Receiver<Vec<String>>,
    request: Request<Incoming>,
) -> Result<Response<Answer>, Infallible> {
    let (parts, body) = request.into_parts();
    let path = parts
        .uri
        .path_and_query()
        .map_or("/", |path| path.as_str())
        .to_owned();
    // a body that breaks off is not recorded: the request never arrived
    let Ok(body) = body.collect().await else {
        return std::future::pending().await;
    };
    let body = body.to_bytes();
    let method = parts.method.to_string();
    let received = ReceivedRequest {
        method,
        path: path.clone(),
        headers: parts.headers,
        bytes: body.len(),
    };
    let bytes = body.len();
    let result = json!({ "method": received.method, "path": received.path, "body": String::from_utf8_lossy(&body) });
    let nth = {
        let mut kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        kept.push(received);
        kept.iter().filter(|received| received.path == path).count()
    };
    let segments: Vec<&str> = parts.uri.path().split('/').skip(1).collect();
    let number = |text: &str| text.parse::<usize>().unwrap_or_default();
    match segments.as_slice() {
        ["after-ms", ms, ..] => tokio::time::sleep(Duration::from_millis(number(ms) as u64)).await,
        ["until-released", ..] => drop(open_paths.wait_for(|all| all.contains(&path)).await),
        _ => {}
    }
    let response = Response::builder();
    let response = match segments.as_slice() {
        ["slow"] => std::future::pending().await,
        ["slow-once"] if nth == 1 => std::future::pending().await,
        ["count"] => response.body(Answer::Whole(Some(nth.to_string().into()))),
        ["unavailable"] => response.status(503).body(Answer::Whole(None)),
        ["status", code] => response.status(*code).body(Answer::Whole(None)),
        ["redirect"] => response
            .status(302)
            .header("location", "/echo")
            .body(Answer::Whole(None)),
        ["announced", bytes] => response.body(Answer::Bytes {
            left: number(bytes),
            announced: true,
        }),
        ["chunked", bytes] => response.body(Answer::Bytes {
            left: number(bytes),
            announced: false,
        }),
        ["stalls"] => response.body(Answer::Stalls(false)),
        ["breaks"] => response.body(Answer::Breaks(false)),
        ["head", bytes] => response
            .header("x-long", "v".repeat(number(bytes)))
            .body(Answer::Whole(None)),
        ["length"] => response.body(Answer::Whole(Some(bytes.to_string().into()))),
        _ => response.body(Answer::Whole(Some(result.to_string().into()))),
    };
    Ok(response.expect("the test's own headers are sound"))
}
