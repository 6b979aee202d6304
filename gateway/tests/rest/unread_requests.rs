//! Trailers that no handler reads, and listings that no client reads, block no call.

use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
use futures::channel::mpsc::{self, UnboundedReceiver, UnboundedSender};
use http_body_util::StreamBody;
use hyper::body::{Frame, Incoming};
use hyper::client::conn::http2::{Builder, SendRequest};
use hyper::header::{ETAG, HeaderValue};
use hyper::http::request;
use hyper::{HeaderMap, Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::test_gateway::{TestGateway, start, text};

type Piece = Result<Frame<Bytes>, Infallible>;
type Client = SendRequest<StreamBody<UnboundedReceiver<Piece>>>;

const OBJECT: &str = "/api/v1/classes/Counter/objects/alice";

/// Connects a client that accepts only the heads of responses.
async fn connect(server: &TestGateway) -> Client {
    let stream = TcpStream::connect(server.address).await.unwrap();
    let mut builder = Builder::new(TokioExecutor::new());
    builder.initial_stream_window_size(0);
    let (client, connection) = builder.handshake(TokioIo::new(stream)).await.unwrap();
    tokio::spawn(connection);
    client
}

/// Starts a request. Returns the writer of its body, and its response.
fn send(
    client: &mut Client,
    head: request::Builder,
) -> (
    UnboundedSender<Piece>,
    impl Future<Output = hyper::Result<Response<Incoming>>> + use<>,
) {
    let (writer, pieces) = mpsc::unbounded();
    let request = head.body(StreamBody::new(pieces)).unwrap();
    (writer, client.send_request(request))
}

#[tokio::test]
async fn trailers_are_ignored() {
    let server = start().await;
    let mut client = connect(&server).await;
    let url = format!("http://{}{OBJECT}/invoke/echo", server.address);
    let (writer, response) = send(&mut client, Request::post(&url));
    let trailers = HeaderMap::from_iter([(ETAG, HeaderValue::from_static("a"))]);
    let frame = Frame::trailers(trailers);
    writer.unbounded_send(Ok(frame)).unwrap();
    let response = timeout(Duration::from_mins(1), response).await.unwrap();
    assert!(response.unwrap().status().is_success());
}

#[tokio::test]
async fn stalled_listing_keeps_no_slot_for_calls() {
    let server = start().await;
    let fields: [(&str, &[u8]); 2] = [("a", b"1"), ("b", b"2")];
    server.host.put_object("Counter", "alice", &fields);
    let mut client = connect(&server).await;
    let method = "oprc.v1.ObjectService/ListFields";
    let head = Request::post(format!("http://{}/{method}", server.address))
        .header("content-type", "application/grpc");
    let (writer, response) = send(&mut client, head);
    let pages_of_one = Bytes::from_static(b"\0\0\0\0\x12\x0a\x07Counter\x12\x05alice\x28\x01");
    writer
        .unbounded_send(Ok(Frame::data(pages_of_one)))
        .unwrap();
    drop(writer);
    let unread = response.await.unwrap();
    assert!(!unread.headers().contains_key("grpc-status"));
    let get = |path| {
        server
            .client
            .get(format!("http://{}{path}", server.address))
    };
    for _ in 0..1_000 {
        text(get(OBJECT), 200).await;
        let metrics = text(get("/metrics"), 200).await;
        if metrics.contains("\noprc_gateway_requests_in_flight 0\n") {
            return;
        }
    }
    panic!("the listing keeps its slot");
}
