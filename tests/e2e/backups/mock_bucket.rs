//! A bucket in memory on loopback, with the faults of real stores and networks.
//!
//! It has the requests that backups use of S3, Google Cloud Storage and Azure, except for the batch
//! deletion of Azure. It also plays their metadata servers. It checks no signature.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures::{StreamExt as _, future, stream};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use oprc_types::id::Digest;
use percent_encoding::percent_decode_str;
use serde_json::json;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

pub(super) const S3: &str = "s3://bucket";
pub(super) const GOOGLE: &str = "gs://bucket";
pub(super) const AZURE: &str = "az://bucket";
/// The key id or token that the metadata servers issue.
pub(super) const MACHINE_IDENTITY: &str = "machine-identity";

const PAGE_FILES: usize = 1_000;
const PACKET_BYTES: usize = 16 * 1024;
const MODIFIED: &str = "Thu, 01 Jan 2026 00:00:00 GMT";

/// What goes wrong with one request.
#[derive(Debug, Clone, Copy)]
pub(super) enum Fault {
    /// The request has no effect, and gets this status and error code.
    Reject(u16, &'static str),
    /// The request has no effect, and its connection stays silent.
    NoResponse,
    /// The request takes effect, and its connection is closed without a response.
    LostResponse,
    /// The connection stays silent after half of the response's body.
    StalledBody,
    /// The connection is closed after half of the response's body.
    CutBody,
}

/// The delay of requests.
#[derive(Clone, Copy, Default)]
pub(super) enum Latency {
    #[default]
    None,
    Fixed(Duration),
    /// Requests wait until no other has arrived for this time, and then continue together. Each
    /// such batch is one round trip, however slow the machine is.
    Lockstep(Duration),
}

/// Chooses the fault of a request from its head and its file, which is empty for a listing.
type Faults = Box<dyn FnMut(&Parts, &str) -> Option<Fault> + Send>;

/// The content and the behaviour of a bucket, which a test can change at any time.
#[derive(Default)]
pub(super) struct State {
    pub(super) files: BTreeMap<String, Bytes>,
    pub(super) latency: Latency,
    /// The rate of a link that all bodies share.
    pub(super) bytes_per_second: Option<u32>,
    pub(super) faults: Option<Faults>,
    /// The method and the file of each request.
    pub(super) requests: Vec<(Method, String)>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    link: tokio::sync::Mutex<()>,
    arrivals: watch::Sender<()>,
    round_trips: watch::Sender<usize>,
}

/// A running bucket. Dropping it stops it.
pub(super) struct MockBucket {
    shared: Arc<Shared>,
    address: String,
    url: String,
    _tasks: JoinSet<()>,
}

type ResponseBody = UnsyncBoxBody<Bytes, io::Error>;

impl MockBucket {
    pub(super) fn start() -> Self {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let listener = socket.listen(1_024).unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let shared = Arc::<Shared>::default();
        let mut tasks = JoinSet::new();
        tasks.spawn(Arc::clone(&shared).release_batches(shared.arrivals.subscribe()));
        let served = Arc::clone(&shared);
        tasks.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                stream.set_nodelay(true).unwrap();
                let shared = Arc::clone(&served);
                let service = service_fn(move |request| Arc::clone(&shared).serve(request));
                connections
                    .spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
            }
        });
        Self {
            shared,
            url: format!("http://{address}"),
            address,
            _tasks: tasks,
        }
    }

    pub(super) fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state()
    }

    /// The batches of [`Latency::Lockstep`] so far.
    pub(super) fn round_trips(&self) -> usize {
        *self.shared.round_trips.borrow()
    }

    /// The environment of a client of any provider. Later entries of the caller can replace these.
    pub(super) fn env(&self) -> Vec<(&str, &str)> {
        vec![
            ("AWS_ENDPOINT_URL", &self.url),
            ("AWS_METADATA_ENDPOINT", &self.url),
            ("AWS_ACCESS_KEY_ID", "dummy"),
            ("AWS_SECRET_ACCESS_KEY", "dummy"),
            ("GOOGLE_BASE_URL", &self.url),
            ("GCE_METADATA_HOST", &self.address),
            ("GCE_METADATA_IP", &self.address),
            ("GOOGLE_BEARER_TOKEN", "dummy"),
            ("AZURE_STORAGE_ENDPOINT", &self.url),
            ("IDENTITY_ENDPOINT", &self.url),
            ("AZURE_STORAGE_ACCOUNT_NAME", "dummy"),
            ("AZURE_STORAGE_ACCOUNT_KEY", "ZHVtbXk="),
            // If a client ignores a variable above, its request still does not leave this machine.
            ("HTTP_PROXY", &self.url),
            ("HTTPS_PROXY", &self.url),
            ("NO_PROXY", "127.0.0.1"),
        ]
    }
}

impl Shared {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    async fn serve(
        self: Arc<Self>,
        request: Request<Incoming>,
    ) -> io::Result<Response<ResponseBody>> {
        let (head, mut body) = request.into_parts();
        let path = percent_decode_str(head.uri.path()).decode_utf8_lossy();
        let Some(file) = path.strip_prefix("/bucket") else {
            return Ok(self.send(Response::new(identity(&path).into()), None));
        };
        let file = file.trim_start_matches('/');
        let fault = {
            let mut state = self.state();
            state.requests.push((head.method.clone(), file.to_owned()));
            state.faults.as_mut().and_then(|choose| choose(&head, file))
        };
        self.delay().await;
        let mut content = Vec::new();
        while let Some(frame) = body.frame().await {
            let data = frame
                .map_err(io::Error::other)?
                .into_data()
                .unwrap_or_default();
            for packet in data.chunks(PACKET_BYTES) {
                self.carry(packet.len()).await;
                content.extend_from_slice(packet);
            }
        }
        let response = match fault {
            Some(Fault::Reject(status, code)) => rejection(status, code),
            Some(Fault::NoResponse) => future::pending().await,
            _ => self.state().apply(&head, file, content.into()),
        };
        if matches!(fault, Some(Fault::LostResponse)) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        Ok(self.send(response, fault))
    }

    /// Sends the body of a response over the link.
    fn send(
        self: Arc<Self>,
        response: Response<Bytes>,
        fault: Option<Fault>,
    ) -> Response<ResponseBody> {
        let (mut head, mut content) = response.into_parts();
        head.headers.insert("content-length", content.len().into());
        let half = content.len() / 2;
        let end = match fault {
            Some(Fault::StalledBody) => {
                content.truncate(half);
                stream::pending().boxed()
            }
            Some(Fault::CutBody) => {
                content.truncate(half);
                // hyper sends what it has buffered only while the body is pending.
                let cut = stream::once(tokio::task::yield_now());
                cut.map(|()| Err(io::Error::from(io::ErrorKind::ConnectionReset)))
                    .boxed()
            }
            _ => stream::empty().boxed(),
        };
        let packets: Vec<Bytes> = content
            .chunks(PACKET_BYTES)
            .map(|packet| content.slice_ref(packet))
            .collect();
        let frames = stream::iter(packets).then(move |packet| {
            let shared = Arc::clone(&self);
            async move {
                shared.carry(packet.len()).await;
                Ok(Frame::data(packet))
            }
        });
        Response::from_parts(head, StreamBody::new(frames.chain(end)).boxed_unsync())
    }

    async fn carry(&self, bytes: usize) {
        let rate = self.state().bytes_per_second;
        if let Some(rate) = rate {
            let _link = self.link.lock().await;
            sleep(Duration::from_secs(bytes as u64) / rate).await;
        }
    }

    async fn delay(&self) {
        let latency = self.state().latency;
        match latency {
            Latency::None => {}
            Latency::Fixed(time) => sleep(time).await,
            Latency::Lockstep(_) => {
                let mut batch = self.round_trips.subscribe();
                self.arrivals.send_replace(());
                let _ = batch.changed().await;
            }
        }
    }

    async fn release_batches(self: Arc<Self>, mut arrivals: watch::Receiver<()>) {
        while arrivals.changed().await.is_ok() {
            let latency = self.state().latency;
            if let Latency::Lockstep(quiet) = latency {
                while timeout(quiet, arrivals.changed()).await.is_ok() {}
            }
            self.round_trips.send_modify(|count| *count += 1);
        }
    }
}

impl State {
    fn apply(&mut self, head: &Parts, file: &str, content: Bytes) -> Response<Bytes> {
        if file.is_empty() {
            return Response::new(self.listing(head).into());
        }
        if head.method == Method::DELETE {
            self.files.remove(file);
            return Response::default();
        }
        if head.method == Method::PUT {
            self.files.insert(file.to_owned(), content);
        }
        let Some(stored) = self.files.get(file) else {
            return rejection(404, "NoSuchKey");
        };
        let response = Response::builder()
            .header("etag", format!("\"{}\"", Digest::of(stored)))
            .header("last-modified", MODIFIED);
        let response = if head.method == Method::PUT {
            response.body(Bytes::new())
        } else if let Some(range) = head.headers.get("range") {
            // A client asks for the rest of an interrupted download.
            let range = range.to_str().unwrap().trim_start_matches("bytes=");
            let first: usize = range.split_once('-').unwrap().0.parse().unwrap();
            response
                .status(206)
                .header("content-range", format!("bytes {range}/{}", stored.len()))
                .body(stored.slice(first..))
        } else {
            response.body(stored.clone())
        };
        response.unwrap()
    }

    /// One page of the files in a folder, which must have no subfolders.
    fn listing(&self, head: &Parts) -> String {
        let parameter = |name: &str| {
            let mut pairs = head.uri.query()?.split('&');
            let value = pairs.find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
            Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
        };
        let is_azure = parameter("restype").is_some();
        let prefix = parameter("prefix").unwrap_or_default();
        let after = parameter(if is_azure {
            "marker"
        } else {
            "continuation-token"
        });
        let after = after.unwrap_or_else(|| prefix.clone());
        let later = self.files.range((Bound::Excluded(after), Bound::Unbounded));
        let page: Vec<_> = later
            .take_while(|(name, _)| name.starts_with(&prefix))
            .take(PAGE_FILES)
            .collect();
        let mut files = String::new();
        for (name, content) in &page {
            let size = content.len();
            if is_azure {
                write!(
                    files,
                    "<Blob><Name>{name}</Name><Properties><Last-Modified>{MODIFIED}</Last-Modified>\
                     <Content-Length>{size}</Content-Length><Content-Type>a/b</Content-Type></Properties></Blob>"
                )
            } else {
                write!(
                    files,
                    "<Contents><Key>{name}</Key><Size>{size}</Size>\
                     <LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
                )
            }
            .unwrap();
        }
        let tag = if is_azure {
            "NextMarker"
        } else {
            "NextContinuationToken"
        };
        let last = page.get(PAGE_FILES - 1);
        let next = last.map_or_else(String::new, |(name, _)| format!("<{tag}>{name}</{tag}>"));
        if is_azure {
            format!("<EnumerationResults><Blobs>{files}</Blobs>{next}</EnumerationResults>")
        } else {
            format!("<ListBucketResult>{files}{next}</ListBucketResult>")
        }
    }
}

fn rejection(status: u16, code: &str) -> Response<Bytes> {
    let body = format!("<Error><Code>{code}</Code></Error>");
    Response::builder()
        .status(status)
        .body(body.into())
        .unwrap()
}

/// The response of a metadata server. One document has the members of all three providers.
fn identity(path: &str) -> String {
    if path.ends_with("/api/token") || path.ends_with("/security-credentials/") {
        return "role".to_owned();
    }
    let credentials = json!({
        "AccessKeyId": MACHINE_IDENTITY, "SecretAccessKey": "dummy", "Token": "dummy",
        "Expiration": "2100-01-01T00:00:00Z",
        "access_token": MACHINE_IDENTITY, "expires_in": 3_600, "expires_on": "4102444800",
    });
    credentials.to_string()
}
