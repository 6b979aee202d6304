//! Tests of HTTP/2 bodies, with a client and a server of h2 in one task.

#![allow(clippy::unwrap_used)]
use std::future::poll_fn;

use futures::FutureExt as _;
use h2::{SendStream, client, server};
use hyper::Request;
use tokio::io::{DuplexStream, duplex};
use tokio::task::yield_now;
use tokio_util::task::TaskTracker;

use super::*;
use crate::http::client_address::ClientSource;
use crate::http::request::body::{BodyDiscarder, RequestBody};
use crate::http::request::incoming_body::IncomingBody;

/// The initial window of RFC 9113.
const WINDOW_BYTES: usize = 65_535;

/// Both ends of a connection with one request.
struct Exchange {
    client: client::Connection<DuplexStream>,
    server: server::Connection<DuplexStream, Bytes>,
    writer: SendStream<Bytes>,
    bodies: OpenBodies,
    response: server::SendResponse<Bytes>,
    _guard: ReceiveGuard,
}

impl Exchange {
    async fn start() -> (Self, Http2Body) {
        let (near, far) = duplex(4 * WINDOW_BYTES);
        let (mut requests, mut client) = client::handshake(near).await.unwrap();
        let request = Request::post("http://localhost/").body(()).unwrap();
        let (_, writer) = requests.send_request(request, false).unwrap();
        assert!(futures::poll!(&mut client).is_pending());
        let mut server = server::handshake(far).await.unwrap();
        let (request, response) = server.accept().await.unwrap().unwrap();
        let mut bodies = OpenBodies::default();
        let (body, guard) = bodies.add(request.into_body(), None);
        let exchange = Self {
            client,
            server,
            writer,
            bodies,
            response,
            _guard: guard,
        };
        (exchange, body)
    }

    async fn send(&mut self, bytes: usize, is_last: bool) {
        let data = Bytes::from(vec![7; bytes]);
        self.writer.send_data(data, is_last).unwrap();
        self.transfer().await;
    }

    /// Moves frames in both directions until none is left.
    async fn transfer(&mut self) {
        for _ in 0..8 {
            let _ = futures::poll!(&mut self.client);
            let _ = self.server.accept().now_or_never();
            self.bodies.receive();
            yield_now().await;
        }
    }
}

/// Reads what has arrived. Returns the size of each chunk.
fn read_chunks(body: &mut Http2Body) -> Vec<usize> {
    let cx = Context::from_waker(Waker::noop());
    let mut sizes = Vec::new();
    while let Poll::Ready(Some(Ok(chunk))) = body.poll_chunk(&cx) {
        sizes.push(chunk.len());
    }
    sizes
}

async fn next(body: &mut Http2Body) -> Option<Result<Bytes, Reason>> {
    poll_fn(|cx| body.poll_chunk(cx)).await
}

#[tokio::test]
async fn frames_are_merged_up_to_the_size_of_a_chunk() {
    let (mut exchange, mut body) = Exchange::start().await;
    for bytes in [1, CHUNK_BYTES_MAX - 2, 1, 1] {
        exchange.send(bytes, false).await;
    }
    assert_eq!(read_chunks(&mut body), [CHUNK_BYTES_MAX, 1]);
    assert!(!body.is_end_stream());
    exchange.send(0, true).await;
    assert!(body.is_end_stream());
    assert_eq!(next(&mut body).await, None);
}

#[tokio::test]
async fn client_gets_its_window_back_only_for_data_that_was_read() {
    let (mut exchange, mut body) = Exchange::start().await;
    exchange.send(WINDOW_BYTES + 1, true).await;
    assert_eq!(read_chunks(&mut body).iter().sum::<usize>(), WINDOW_BYTES);
    exchange.transfer().await;
    assert_eq!(read_chunks(&mut body), [1]);
}

#[tokio::test]
async fn dropped_body_is_discarded() {
    let (mut exchange, body) = Exchange::start().await;
    exchange.send(3 * WINDOW_BYTES, true).await;
    assert_eq!(exchange.bodies.0.len(), 1);
    drop(body);
    exchange.transfer().await;
    assert!(exchange.bodies.0.is_empty(), "it has arrived completely");
}

#[tokio::test]
async fn reset_without_an_error_is_no_complete_body() {
    let (mut exchange, mut body) = Exchange::start().await;
    exchange.writer.send_reset(Reason::NO_ERROR);
    exchange.transfer().await;
    assert!(!body.is_end_stream());
    assert_eq!(next(&mut body).await, Some(Err(Reason::NO_ERROR)));
}

#[tokio::test]
async fn end_of_the_connection_wakes_the_reader() {
    let (exchange, mut body) = Exchange::start().await;
    let reader = tokio::spawn(async move { next(&mut body).await });
    yield_now().await;
    drop(exchange.bodies);
    assert_eq!(reader.await.unwrap(), Some(Err(Reason::CANCEL)));
}

#[tokio::test]
async fn full_discarder_gives_up_a_body_of_the_largest_source() {
    let tasks = TaskTracker::new();
    let discarder = BodyDiscarder::new(tasks.clone(), 2);
    let (head, ()) = Request::new(()).into_parts();
    let mut exchanges = Vec::new();
    for (peer, expected) in [("192.0.2.1:1", 1), ("192.0.2.2:1", 2), ("192.0.2.2:1", 2)] {
        let (mut exchange, body) = Exchange::start().await;
        let source = ClientSource::of_peer(peer.parse().unwrap());
        RequestBody::new(IncomingBody::Http2(body), &head, source, &discarder, 0).discard();
        exchange.transfer().await;
        assert_eq!(tasks.len(), expected);
        exchanges.push(exchange);
    }
    exchanges[0].send(0, true).await;
    assert_eq!(tasks.len(), 1, "the oldest body was read to its end");
}

#[tokio::test]
async fn panic_of_h2_ends_only_its_task() {
    struct Panic;

    impl std::task::Wake for Panic {
        fn wake(self: Arc<Self>) {
            panic!("h2 wakes a stream while it has its lock");
        }
    }

    let task = tokio::spawn(async {
        let (mut exchange, _unread_body) = Exchange::start().await;
        exchange.send(1, false).await;
        let waker = Waker::from(Arc::new(Panic));
        let reset = exchange
            .response
            .poll_reset(&mut Context::from_waker(&waker));
        assert!(reset.is_pending());
        exchange.writer.send_reset(Reason::CANCEL);
        exchange.transfer().await;
    });
    let panic = task.await.unwrap_err().into_panic();
    assert!(
        panic
            .downcast_ref::<&str>()
            .unwrap()
            .starts_with("h2 wakes")
    );
}
