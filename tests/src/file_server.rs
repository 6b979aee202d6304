//! A web server with files that a test defines, such as those of an OCI registry.

use std::collections::HashMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{AUTHORIZATION, LOCATION, WWW_AUTHENTICATE};
use hyper::service::service_fn;
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

/// What the server sends for a path with its query.
#[derive(Clone)]
pub enum ServedFile {
    /// A body.
    Content(Bytes),
    /// A body for requests with this header `Authorization`. Others get 401 with this
    /// `WWW-Authenticate`.
    Protected {
        /// The expected header.
        authorization: String,
        /// How to log in.
        challenge: String,
        /// The body.
        content: Bytes,
    },
    /// A redirect to this URL.
    Redirect(String),
}

/// A running file server. Dropping it stops it.
pub struct FileServer {
    port: u16,
    shared: Arc<Mutex<Shared>>,
    task: JoinHandle<()>,
}

#[derive(Default)]
struct Shared {
    files: HashMap<String, ServedFile>,
    /// The path and the header `Authorization` of each request.
    requests: Vec<(String, Option<String>)>,
}

impl FileServer {
    /// Listens on a free port of this machine.
    ///
    /// # Panics
    /// If no port is free.
    pub async fn new() -> Self {
        let listener = TcpListener::bind(("127.0.0.1", 0))
            .await
            .expect("a port is free");
        let port = listener.local_addr().expect("it listens").port();
        let shared: Arc<Mutex<Shared>> = Arc::default();
        let state = shared.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let state = state.clone();
                let service = service_fn(move |request: Request<Incoming>| {
                    let response = respond(&mut lock(&state), &request);
                    async move { Ok::<_, Infallible>(response) }
                });
                let serving = hyper::server::conn::http1::Builder::new();
                tokio::spawn(serving.serve_connection(TokioIo::new(stream), service));
            }
        });
        Self { port, shared, task }
    }

    /// Its address, by IP address and port.
    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Its port.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// Adds or replaces a file.
    pub fn put(&self, path: impl Into<String>, file: ServedFile) {
        lock(&self.shared).files.insert(path.into(), file);
    }

    /// The headers `Authorization` of all requests for a path.
    pub fn authorizations(&self, path: &str) -> Vec<Option<String>> {
        let shared = lock(&self.shared);
        let requests = shared
            .requests
            .iter()
            .filter(|(requested, _)| requested == path);
        requests
            .map(|(_, authorization)| authorization.clone())
            .collect()
    }
}

impl Drop for FileServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn lock(shared: &Mutex<Shared>) -> MutexGuard<'_, Shared> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

fn respond(shared: &mut Shared, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let path = request
        .uri()
        .path_and_query()
        .map_or("/", |path| path.as_str())
        .to_owned();
    let header = request
        .headers()
        .get(AUTHORIZATION)
        .and_then(|value| value.to_str().ok())
        .map(str::to_owned);
    let file = shared.files.get(&path).cloned();
    shared.requests.push((path, header.clone()));
    let response = Response::builder();
    let response = match file {
        Some(ServedFile::Content(content)) => response.body(Full::new(content)),
        Some(ServedFile::Protected {
            authorization,
            content,
            ..
        }) if header.as_ref() == Some(&authorization) => response.body(Full::new(content)),
        Some(ServedFile::Protected { challenge, .. }) => response
            .status(StatusCode::UNAUTHORIZED)
            .header(WWW_AUTHENTICATE, challenge)
            .body(Full::default()),
        Some(ServedFile::Redirect(url)) => response
            .status(StatusCode::TEMPORARY_REDIRECT)
            .header(LOCATION, url)
            .body(Full::default()),
        None => response.status(StatusCode::NOT_FOUND).body(Full::default()),
    };
    response.expect("the test's own headers are valid")
}
