//! Uploads: the HTTP handler of a class with `upload_mib` reads a body while the client sends it.

use std::io;

use bytes::Bytes;
use futures::channel::mpsc;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::client::conn::{http1, http2};
use hyper::{Request, Response, Version};
use hyper_util::rt::{TokioExecutor, TokioIo};
use oprc_tests::raw_http::{FrameType, Http2Request};
use oprc_tests::{Class, Kind, Server, both, embedded, eventually, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::{KIB, MIB};
use serde_json::{Value, json};
use tokio::net::TcpStream;

use crate::access::authorization::{closed, key};
use crate::guest_http::incoming::{at, web};

both!(
    handler_responds_while_the_client_sends,
    aborted_upload_is_an_error_for_the_handler
);
embedded!(
    sizes_of_uploads_are_bounded,
    silent_client_gets_only_the_time_of_its_class
);

const MANIFEST: &str =
    "[class.limits]\npayload_kib = 64\nupload_mib = 1\ncpu_ms = 10000\nwall_ms = 60000\n";
const PIECE_BYTES: usize = 4 * KIB;

/// The body of a request without a length. Dropping it ends the body.
struct BodyWriter(mpsc::UnboundedSender<Result<Bytes, io::Error>>);

impl BodyWriter {
    fn send(&self, bytes: Vec<u8>) {
        // if the request has failed, its response shows that
        drop(self.0.unbounded_send(Ok(bytes.into())));
    }

    /// Resets the stream on HTTP/2, and closes the connection on HTTP/1.1.
    fn abort(&self) {
        self.0
            .unbounded_send(Err(io::Error::other("aborted")))
            .unwrap();
    }
}

type PendingResponse = BoxFuture<'static, hyper::Result<Response<Incoming>>>;

/// Begins a POST on a new connection.
async fn begin(class: &Class, version: Version, path: &str) -> (BodyWriter, PendingResponse) {
    let address = class.http.address();
    let io = TokioIo::new(TcpStream::connect(address).await.unwrap());
    let (sender, pieces) = mpsc::unbounded::<Result<Bytes, io::Error>>();
    let body = StreamBody::new(pieces.map(|piece| piece.map(Frame::data)));
    let mut request = Request::builder()
        .method("POST")
        .header("x-request-timeout-ms", 100_000);
    if let Some(authorization) = class.http.authorization() {
        request = request.header("authorization", authorization);
    }
    let path = at(class, path);
    let response = if version == Version::HTTP_2 {
        let (mut client, connection) = http2::handshake(TokioExecutor::new(), io).await.unwrap();
        tokio::spawn(connection);
        let request = request.uri(format!("http://{address}{path}"));
        let response = client.send_request(request.body(body).unwrap());
        response.inspect(move |_| drop(client)).boxed()
    } else {
        let (mut client, connection) = http1::handshake(io).await.unwrap();
        tokio::spawn(connection);
        let request = request.uri(path).header("host", address.to_string());
        client.send_request(request.body(body).unwrap()).boxed()
    };
    (BodyWriter(sender), response)
}

/// Sends a body of this size without a length, and returns the status and body of the response.
async fn upload(class: &Class, path: &str, bytes: usize) -> hyper::Result<(u16, Bytes)> {
    let (writer, response) = begin(class, Version::HTTP_11, path).await;
    writer.send(vec![1; bytes]);
    drop(writer);
    let response = response.await?;
    let status = response.status().as_u16();
    Ok((status, response.collect().await?.to_bytes()))
}

/// An upload to a handler that returns each piece.
struct Pipe {
    writer: BodyWriter,
    response: Incoming,
}

impl Pipe {
    /// Begins the upload, and passes a first piece through it.
    async fn open(class: &Class, version: Version, path: &str) -> Self {
        let (writer, response) = begin(class, version, path).await;
        writer.send(vec![0; PIECE_BYTES]);
        let response = response.await.unwrap();
        assert!(response.status().is_success(), "{}", response.status());
        let response = response.into_body();
        let mut pipe = Self { writer, response };
        pipe.expect(&[0; PIECE_BYTES]).await;
        pipe
    }

    async fn expect(&mut self, expected: &[u8]) {
        let mut received = Vec::new();
        while received.len() < expected.len() {
            let frame = self.response.frame().await.unwrap().unwrap();
            received.extend_from_slice(frame.data_ref().unwrap());
        }
        assert!(received == expected, "the handler returned other bytes");
    }

    /// Passes further bytes through it, and ends it.
    async fn finish(mut self, bytes: usize) {
        let bytes: Vec<u8> = (0..251).cycle().take(bytes).collect();
        self.writer.send(bytes.clone());
        self.expect(&bytes).await;
        drop(self.writer);
        assert_eq!(self.response.collect().await.unwrap().to_bytes(), "");
    }
}

/// Checks that the handler at `path` returns each piece before the client sends the next one, in
/// both versions of HTTP.
pub(crate) async fn echoes_an_upload(class: &Class, path: &str) {
    for version in [Version::HTTP_11, Version::HTTP_2] {
        let pipe = Pipe::open(class, version, path).await;
        pipe.finish(100 * KIB).await;
    }
}

fn pipe_path(class: &Class, id: &str) -> String {
    format!("/pipe/{}/{id}", class.name)
}

/// How the body has ended for the handler that reports to the object `id`.
async fn end_for_handler(class: &Class, id: &str) -> Value {
    let object = class.object(id);
    eventually("the handler reports the end of its body", || async {
        (object.get().await.status == 200).then_some(())
    })
    .await;
    object.fields().await["end"]["$text"].clone()
}

async fn handler_responds_while_the_client_sends(server: Server) {
    let manifest = format!("{MANIFEST}[class.allow]\nhttp = [{:?}]", server.url());
    let class = web(&server, &manifest).await;
    for (version, id) in [(Version::HTTP_11, "one"), (Version::HTTP_2, "two")] {
        let pipe = Pipe::open(&class, version, &pipe_path(&class, id)).await;
        pipe.finish(400 * KIB).await;
        assert_eq!(end_for_handler(&class, id).await, "complete");
    }
    // each piece also passes a request of the handler and its response
    let target = at(&class, &pipe_path(&class, "far"));
    let path = format!("/proxy?{}{target}", server.url());
    let pipe = Pipe::open(&class, Version::HTTP_11, &path).await;
    pipe.finish(PIECE_BYTES).await;
    assert_eq!(end_for_handler(&class, "far").await, "complete");
}

async fn aborted_upload_is_an_error_for_the_handler(server: Server) {
    let class = web(&server, MANIFEST).await;
    for (version, id) in [(Version::HTTP_11, "closed"), (Version::HTTP_2, "failed")] {
        let pipe = Pipe::open(&class, version, &pipe_path(&class, id)).await;
        pipe.writer.abort();
        assert_eq!(end_for_handler(&class, id).await, "broken", "{id}");
    }
    // a reset with `CANCEL` or `NO_ERROR` is no regular end either (RFC 9113, section 7)
    for (code, id) in [(8_u32, "cancelled"), (0, "reset")] {
        let path = at(&class, &pipe_path(&class, id));
        let mut request = Http2Request::post(class.http.address(), &path, "text/plain").await;
        request.send(FrameType::Data, &[0; PIECE_BYTES]).await;
        request.skip_to(FrameType::Data).await;
        request.send(FrameType::Reset, &code.to_be_bytes()).await;
        assert_eq!(end_for_handler(&class, id).await, "broken", "{id}");
    }
}

async fn sizes_of_uploads_are_bounded(server: Server) {
    let class = web(&server, MANIFEST).await;
    let with_length = |bytes: usize| {
        let post = class.http.post(at(&class, "/measure"));
        post.octets(vec![1; bytes]).send()
    };
    for bytes in [64 * KIB, 64 * KIB + 1, MIB] {
        let reply = with_length(bytes).await.expect(200);
        assert_eq!(reply.body, format!("{bytes} of {bytes}"));
    }
    with_length(MIB + 1).await.problem(Code::PayloadTooLarge);
    let measured = upload(&class, "/measure", MIB).await.unwrap();
    assert_eq!(measured, (200, MIB.to_string().into()));
    assert_eq!(upload(&class, "/measure", MIB + 1).await.unwrap().0, 413);
    // the response has the same limit
    let (status, body) = upload(&class, &format!("/big/{MIB}"), 1).await.unwrap();
    assert_eq!((status, body.len()), (200, MIB));
    let beyond = upload(&class, &format!("/big/{}", MIB + 1), 1).await;
    assert!(matches!(beyond, Err(_) | Ok((413, _))));
    let without_uploads = web(&server, "[class.limits]\npayload_kib = 64").await;
    let rejected = upload(&without_uploads, "/measure", 64 * KIB + 1).await;
    assert_eq!(rejected.unwrap().0, 413);
}

async fn silent_client_gets_only_the_time_of_its_class(server: Server) {
    let class = web(&server, "[class.limits]\nupload_mib = 1\nwall_ms = 200").await;
    let (writer, response) = begin(&class, Version::HTTP_2, "/measure").await;
    writer.send(vec![0; PIECE_BYTES]);
    let body = response.await.unwrap().collect().await.unwrap().to_bytes();
    let problem: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(problem["code"], "wall-limit", "{problem}");
}

#[test]
fn upload_has_the_limit_of_its_key_and_ends_with_key_or_host() {
    run(async {
        let (server, root) = closed(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = &Class::deploy(&root, "Web", guests::web(), MANIFEST).await;
        let scopes = [format!("call:{}", class.name)];
        let limited =
            json!({ "name": "limited", "scopes": scopes, "limits": { "payload_kib": 1 } });
        let limited = root.post("/api/v1/keys").json(&limited).send().await;
        let limited = root.with_key(limited.expect(201).json()["token"].as_str().unwrap());
        let limited = class.through(&limited);
        assert_eq!(upload(&limited, "/measure", KIB).await.unwrap().0, 200);
        assert_eq!(upload(&limited, "/measure", KIB + 1).await.unwrap().0, 413);

        let single = json!({ "name": "single", "scopes": scopes, "limits": { "concurrency": 1 } });
        let single = root.post("/api/v1/keys").json(&single).send().await;
        let single = root.with_key(single.expect(201).json()["token"].as_str().unwrap());
        let path = pipe_path(class, "counted");
        let pipe = Pipe::open(&class.through(&single), Version::HTTP_11, &path).await;
        let rejected = single.get(at(class, "/plain")).send().await;
        rejected.problem(Code::Overloaded);
        pipe.finish(PIECE_BYTES).await;
        single.get(at(class, "/plain")).send().await.expect(200);

        let (name, client) = key(&root, &scopes).await;
        let path = pipe_path(class, "revoked");
        let pipe = Pipe::open(&class.through(&client), Version::HTTP_11, &path).await;
        let revoked = root.delete(format!("/api/v1/keys/{name}")).send().await;
        revoked.ok();
        eventually("the gateway rejects the key", || async {
            (client.get(at(class, "/plain")).send().await.status == 401).then_some(())
        })
        .await;
        drop(pipe.writer);
        assert!(pipe.response.collect().await.is_err());
        assert_eq!(end_for_handler(class, "revoked").await, "broken");

        let pipe = Pipe::open(class, Version::HTTP_11, &pipe_path(class, "killed")).await;
        server.kill_host();
        assert!(pipe.response.collect().await.is_err());
    });
}
