//! A turn that runs again gets the responses of its first run.

#![allow(clippy::unwrap_used)]

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use oprc_types::egress::EgressPolicy;
use oprc_types::error::Code;
use oprc_types::error::Problem;
use oprc_types::limits::HTTP_RECORDED_BYTES_MAX;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;
use wasmtime_wasi_http::{Error, WasiHttpHooks as _};

use super::HttpClient;
use super::outgoing_handler::OutgoingRequests;
use crate::call::{CallContext, CallOutcome, Callee, ObjectAccess, OutgoingContext};
use crate::journal::GeneratedUuids;
use crate::journal::Journal;
use crate::tests::{MapObject, call};

const SEED: [u8; 32] = [7; 32];

/// An object whose turn may run again.
struct DurableObject {
    object: MapObject,
    journal: Arc<Journal>,
    may_be_replayed: bool,
}

impl ObjectAccess for DurableObject {
    fn call(
        &mut self,
        call: &CallContext,
        callee: Callee,
        deadline: Instant,
    ) -> BoxFuture<'static, Result<CallOutcome, Problem>> {
        self.object.call(call, callee, deadline)
    }

    fn outgoing_http(&self, call: &CallContext) -> OutgoingContext {
        OutgoingContext {
            may_be_replayed: self.may_be_replayed,
            ..self.object.outgoing_http(call)
        }
    }

    fn journal(&self) -> Option<Arc<Journal>> {
        Some(self.journal.clone())
    }
}

/// A server that counts its requests.
struct Origin {
    url: String,
    requests: Arc<AtomicUsize>,
    _task: AbortOnDropHandle<()>,
}

impl Origin {
    /// Starts a server on loopback. `answer` returns the body of the response to the n-th request;
    /// without one, the connection breaks off.
    async fn start(answer: fn(usize) -> Option<Bytes>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(AtomicUsize::new(0));
        let counter = requests.clone();
        let task = tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let counter = counter.clone();
                let service = service_fn(move |request: Request<Incoming>| {
                    let counter = counter.clone();
                    async move {
                        drop(request.into_body().collect().await);
                        let body = answer(counter.fetch_add(1, Ordering::Relaxed));
                        let body =
                            body.ok_or_else(|| std::io::Error::other("the connection breaks off"))?;
                        Ok::<_, std::io::Error>(Response::new(Full::new(body)))
                    }
                });
                let server = hyper::server::conn::http1::Builder::new();
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
            }
        });
        Self {
            url,
            requests,
            _task: AbortOnDropHandle::new(task),
        }
    }

    fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}

/// One run of a turn that sends requests.
struct Run {
    journal: Arc<Journal>,
    requests: OutgoingRequests,
    url: String,
}

impl Run {
    fn new(origin: &Origin, journal: Journal) -> Self {
        Self::with(origin, journal, HttpClient::new(), false)
    }

    fn with(origin: &Origin, journal: Journal, client: HttpClient, may_be_replayed: bool) -> Self {
        let journal = Arc::new(journal);
        let egress = Arc::new(EgressPolicy::parse(std::slice::from_ref(&origin.url), &[]).unwrap());
        let call = Arc::new(CallContext {
            egress,
            ..call("C", "m").unwrap()
        });
        let access = DurableObject {
            object: MapObject::default(),
            journal: journal.clone(),
            may_be_replayed,
        };
        let turn_end = Instant::now() + Duration::from_mins(1);
        let requests =
            OutgoingRequests::new(client, call, &access, GeneratedUuids::default(), turn_end);
        Self {
            journal,
            requests,
            url: origin.url.clone(),
        }
    }

    /// A run that repeats this one after its next effect.
    async fn again(&self, origin: &Origin) -> Self {
        self.journal
            .before_effect(Instant::now() + Duration::from_mins(1))
            .await
            .unwrap();
        Self::new(
            origin,
            Journal::replay(SEED, &[self.journal.take_new().unwrap()]).unwrap(),
        )
    }

    /// Sends a request, and returns the body of the response.
    async fn post(&mut self, body: &'static str) -> Result<Bytes, Error> {
        let length = body.len();
        let body = Full::new(Bytes::from_static(body.as_bytes()))
            .map_err(|never: Infallible| match never {});
        let request = Request::post(format!("{}/a", self.url))
            .header("content-length", length)
            .body(body.boxed_unsync())
            .unwrap();
        let response =
            self.requests
                .send_request(request, None, Box::new(std::future::ready(Ok(()))));
        let (response, driver) = Box::into_pin(response).await?;
        let _driver = AbortOnDropHandle::new(tokio::spawn(Box::into_pin(driver)));
        Ok(response.into_body().collect().await?.to_bytes())
    }

    fn failure(&mut self) -> Option<Code> {
        self.requests.take_misuse().map(|problem| problem.kind())
    }
}

#[tokio::test]
async fn replay_gets_the_first_response_without_a_request() {
    let origin = Origin::start(|n| Some(n.to_string().into())).await;
    let mut first = Run::new(&origin, Journal::new(SEED));
    assert_eq!(first.post("x").await.unwrap(), "0");
    let mut second = first.again(&origin).await;
    assert_eq!(
        (second.post("x").await.unwrap(), origin.requests()),
        ("0".into(), 1)
    );
    assert!(second.journal.is_repeated());
    assert_eq!(
        (second.post("x").await.unwrap(), origin.requests()),
        ("1".into(), 2)
    );
}

#[tokio::test]
async fn error_is_a_result_too() {
    let origin = Origin::start(|n| (n > 0).then(|| "late".into())).await;
    let mut first = Run::new(&origin, Journal::new(SEED));
    let error = first.post("x").await.unwrap_err();
    let mut second = first.again(&origin).await;
    assert_eq!(
        format!("{:?}", second.post("x").await.unwrap_err()),
        format!("{error:?}")
    );
    assert_eq!(origin.requests(), 1);
}

#[tokio::test]
async fn replay_that_sends_another_body_fails() {
    let origin = Origin::start(|n| Some(n.to_string().into())).await;
    let mut first = Run::new(&origin, Journal::new(SEED));
    first.post("x").await.unwrap();
    let mut second = first.again(&origin).await;
    assert!(second.post("y").await.is_err());
    assert_eq!(
        (second.failure(), origin.requests()),
        (Some(Code::NondeterministicReplay), 1)
    );
}

#[tokio::test]
async fn replay_that_sends_another_request_has_no_further_effects() {
    let origin = Origin::start(|n| Some(n.to_string().into())).await;
    let mut first = Run::new(&origin, Journal::new(SEED));
    first.post("x").await.unwrap();
    let mut second = first.again(&origin).await;
    second.url += "/other";
    assert!(second.post("x").await.is_err());
    assert_eq!(
        (second.failure(), origin.requests()),
        (Some(Code::NondeterministicReplay), 1)
    );
    let until = Instant::now() + Duration::from_mins(1);
    assert!(second.journal.before_effect(until).await.is_err());
}

#[tokio::test]
async fn replay_without_a_slot_for_its_request_is_overloaded() {
    let origin = Origin::start(|_| Some("paid".into())).await;
    let client = HttpClient::new();
    let _slots = client.take_slots(&call("C", "m").unwrap().class.clone());
    let mut first = Run::with(&origin, Journal::new(SEED), client.clone(), false);
    let error = first.post("x").await.unwrap_err();
    assert!(matches!(error, Error::ConnectionLimitReached), "{error:?}");
    assert_eq!(first.failure(), None);
    let mut replay = Run::with(&origin, Journal::new(SEED), client, true);
    let error = replay.post("x").await.unwrap_err();
    assert!(matches!(error, Error::ConnectionTerminated), "{error:?}");
    assert_eq!(replay.failure(), Some(Code::Overloaded));
    let refund = replay.journal.before_effect(Instant::now()).await;
    assert!(refund.is_err(), "it has no further effects");
}

/// The server would reject the repetition, because its key is in use.
#[tokio::test]
async fn replay_waits_for_the_response_to_an_interrupted_request() {
    let mut origin = Origin::start(|_| None).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    origin.url = format!("http://{}", listener.local_addr().unwrap());
    let receive = async || {
        let (mut stream, _) = listener.accept().await.unwrap();
        while stream.read_u8().await.unwrap() != b'$' {}
        stream
    };
    let client = HttpClient::new();
    let mut first = Run::with(&origin, Journal::new(SEED), client.clone(), false);
    let mut interrupted = tokio::select! {
        result = first.post("$") => panic!("{result:?}"),
        stream = receive() => stream,
    };
    drop(first);
    let mut replay = Run::with(&origin, Journal::new(SEED), client, true);
    let server = async {
        let early = timeout(Duration::from_millis(300), listener.accept()).await;
        assert!(early.is_err(), "the key is still in use");
        let response = b"HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\npaid";
        interrupted.write_all(response).await.unwrap();
        receive().await.write_all(response).await.unwrap();
    };
    let (result, ()) = tokio::join!(replay.post("$"), server);
    assert_eq!(result.unwrap(), "paid");
}

/// Larger than the journal.
fn large(byte: u8) -> Bytes {
    vec![byte; HTTP_RECORDED_BYTES_MAX].into()
}

#[tokio::test]
async fn large_response_is_requested_again() {
    let origin = Origin::start(|_| Some(large(b'x'))).await;
    let mut first = Run::new(&origin, Journal::new(SEED));
    assert_eq!(first.post("x").await.unwrap(), large(b'x'));
    let mut second = first.again(&origin).await;
    assert_eq!(second.post("x").await.unwrap(), large(b'x'));
    assert_eq!((second.failure(), origin.requests()), (None, 2));
}

#[tokio::test]
async fn run_fails_if_a_large_response_is_another_one_now() {
    let origin = Origin::start(|n| Some(large(b'x' + n as u8))).await;
    let mut first = Run::new(&origin, Journal::new(SEED));
    first.post("x").await.unwrap();
    let mut second = first.again(&origin).await;
    assert!(second.post("x").await.is_err());
    assert_eq!(
        (second.failure(), origin.requests()),
        (Some(Code::NondeterministicReplay), 2)
    );
    let until = Instant::now() + Duration::from_mins(1);
    assert!(
        second.journal.before_effect(until).await.is_err(),
        "it has no further effects"
    );
}

#[tokio::test]
async fn run_ends_without_an_outcome_if_a_large_response_cannot_be_requested_again() {
    let origin = Origin::start(|n| (n == 0).then(|| large(b'x'))).await;
    let mut first = Run::new(&origin, Journal::new(SEED));
    first.post("x").await.unwrap();
    let mut second = first.again(&origin).await;
    assert!(second.post("x").await.is_err());
    assert_eq!(
        second.failure(),
        Some(Code::CallTimeout),
        "a later run may get it"
    );
}
