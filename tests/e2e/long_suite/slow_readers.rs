//! Responses that clients do not read. HTTP/2 lets a client keep its flow control window closed indefinitely.

use std::time::{Duration, Instant};

use bytes::{BufMut as _, Bytes, BytesMut};
use futures::future::join_all;
use h2_upstream::RecvStream;
use hyper::header::AUTHORIZATION;
use hyper::{Method, Request, Response};
use oprc_tests::grpc::{call, pb};
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Class, Http, Kind, PATIENCE, Server, StalledH2Client, eventually, guests, run, taken_bytes,
};
use oprc_types::error::Code;
use oprc_types::limits::MIB;
use prost::Message as _;
use serde_json::json;
use tokio::time::{sleep, timeout};

use crate::authorization::{close, key};

/// Longer than any timeout in these tests.
const QUIET: Duration = Duration::from_mins(1);

const LARGE_LIMITS: &str =
    "[class.limits]\npayload_kib = 16384\nmemory_mib = 256\ncpu_ms = 10000\nwall_ms = 30000";

/// Starts a server with 16 MiB for unsent responses, and deploys a class with large results.
async fn server() -> (Server, Class) {
    let server = Server::prepare(Kind::Embedded);
    server.set_ingress_args(&[
        "--response-buffer-mib",
        "16",
        "--log",
        "info,oprc_gateway=debug",
    ]);
    server.launch().await;
    let class = Class::deploy(&server, "Miser", guests::prober(), LARGE_LIMITS).await;
    (server, class)
}

async fn stalled_client(server: &Server, window_bytes: u32) -> StalledH2Client {
    StalledH2Client::connect(server.http().address(), window_bytes).await
}

/// A request for a response of this number of bytes.
fn blob(server: &Server, class: &Class, bytes: usize) -> Request<Bytes> {
    let uri = format!("{}{}/invoke/blob", server.url(), class.object("o").path());
    Request::post(uri)
        .header("content-type", "application/json")
        .header("accept", "application/octet-stream")
        .header("x-request-timeout-ms", 60_000) // large responses take long on a busy machine
        .body(json!({ "bytes": bytes }).to_string().into())
        .expect("it is one")
}

/// The same with a text, which the host produces much faster than a list of bytes.
fn text(server: &Server, class: &Class, bytes: usize) -> Request<Bytes> {
    text_of(server, class, "o", bytes)
}

/// A request for a large text of the given object. The calls of one object run one at a time.
fn text_of(server: &Server, class: &Class, object: &str, bytes: usize) -> Request<Bytes> {
    let path = class.object(object).path();
    let bytes = bytes - 2; // the quotes
    Request::post(format!("{}{path}/invoke/letters", server.url()))
        .header("content-type", "application/json")
        .header("x-request-timeout-ms", 60_000)
        .body(json!({ "bytes": bytes }).to_string().into())
        .expect("the request is valid")
}

/// A gRPC request for a large result.
fn blob_by_grpc(server: &Server, class: &Class, bytes: usize) -> Request<Bytes> {
    // a text, because a list of bytes in JSON takes long to encode
    let call = call(class, Some("o"), "letters", &json!({ "bytes": bytes }));
    let message = pb::InvokeRequest {
        call: Some(call),
        consistency: 0,
    };
    let mut body = BytesMut::new();
    body.put_u8(0); // not compressed
    body.put_u32(message.encoded_len() as u32);
    message.encode(&mut body).expect("there is room");
    Request::post(format!("{}/oprc.v1.InvocationService/Invoke", server.url()))
        .header("content-type", "application/grpc")
        .body(body.freeze())
        .expect("it is one")
}

/// A request whose response has only a head, so flow control cannot block it.
fn head(server: &Server) -> Request<Bytes> {
    let request = Request::builder()
        .method(Method::HEAD)
        .uri(format!("{}/healthz", server.url()));
    request.body(Bytes::new()).expect("it is one")
}

async fn waiting_bytes(server: &Server) -> u64 {
    Metrics::of(&server.http())
        .await
        .sum("oprc_gateway_response_buffer_bytes", &[])
}

async fn given_up(server: &Server, reason: &str) -> u64 {
    Metrics::of(&server.http()).await.sum(
        "oprc_gateway_responses_aborted_total",
        &[("reason", reason)],
    )
}

async fn wait_until_no_response_is_buffered(server: &Server) {
    // except for the response with the metrics
    let nothing = || async { (waiting_bytes(server).await < MIB as u64).then_some(()) };
    eventually("nothing waits", nothing).await;
}

/// A gRPC rejection is a Trailers-Only response, so it needs no window. Clients look for the status only there.
#[test]
fn a_refusal_needs_no_window() {
    run(async {
        let (server, class) = server().await;
        let nobody = Class {
            name: "Nobody".to_owned(),
            ..class
        };
        let mut stalled_client = stalled_client(&server, 0).await;
        let answer = stalled_client
            .head_of(blob_by_grpc(&server, &nobody, 1))
            .await
            .expect("it is answered");
        assert_eq!(answer.headers()["grpc-status"], "5");
        assert!(answer.body().is_end_stream());
    });
}

/// Sends a request and does not read the response until the server aborts it. Returns whether the connection stays
/// open.
async fn connection_survives_abort(
    server: &Server,
    window_bytes: u32,
    request: Request<Bytes>,
) -> bool {
    let mut stalled_client = stalled_client(server, window_bytes).await;
    let mut answer = stalled_client
        .head_of(request)
        .await
        .expect("it is answered")
        .into_body();
    let ends = async {
        let mut is_open = true;
        loop {
            match timeout(Duration::from_secs(1), answer.data()).await {
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(_))) => {
                    return is_open && stalled_client.head_of(head(server)).await.is_ok();
                }
                Ok(None) => panic!("the response was delivered completely"),
                // other traffic on the connection does not matter
                Err(_) => is_open = stalled_client.head_of(head(server)).await.is_ok(),
            }
        }
    };
    // a response that made some progress is checked a second time
    timeout(2 * QUIET, ends)
        .await
        .expect("the server aborts it")
}

#[test]
fn unread_responses_are_aborted() {
    run(async {
        let (server, class) = server().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let events = Request::get(format!("{}{}/events", server.url(), class.path()));
        let events = events.body(Bytes::new()).expect("it is one");
        let tries = [
            // no window at all
            (0, blob(&server, &class, 100)),
            (0, blob_by_grpc(&server, &class, 100)),
            (0, events),
            // a window for all but one byte
            (65_535, blob(&server, &class, 65_536)),
            (65_535, blob_by_grpc(&server, &class, 100_000)),
        ];
        let streams = join_all(
            tries.map(|(window, request)| connection_survives_abort(&server, window, request)),
        );
        // a small response has already left its stream, so the server closes the connection
        let connections =
            join_all((1..3).map(|window| {
                connection_survives_abort(&server, window, blob(&server, &class, 100))
            }));
        let (streams, connections) = futures::join!(streams, connections);
        assert_eq!((streams, connections), (vec![true; 5], vec![false; 2]));
        assert_eq!(given_up(&server, "stuck").await, 7);
        wait_until_no_response_is_buffered(&server).await;
    });
}

/// A response that is read slowly, but at the minimum data rate, is delivered completely. The idle timeout does not
/// apply meanwhile.
#[test]
fn slow_reader_is_not_idle() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.set_ingress_args(&["--idle-timeout", "1s"]);
        server.launch().await;
        let class = Class::deploy(&server, "Slow", guests::prober(), "").await;
        let mut stalled_client = stalled_client(&server, 0).await;
        let answer = stalled_client
            .head_of(blob(&server, &class, 1_000))
            .await
            .expect("it is answered");
        sleep(Duration::from_secs(5)).await;
        stalled_client.open();
        assert_eq!(taken_bytes(answer).await, 1_000);
    });
}

/// Fills the response memory with unread responses, each on its own connection. Returns the clients once a call is
/// rejected.
async fn fill(server: &Server, class: &Class) -> Vec<(StalledH2Client, Response<RecvStream>)> {
    let end = Instant::now() + PATIENCE;
    while Instant::now() < end {
        let requests = (0..6).map(|n| async move {
            let mut stalled_client = stalled_client(server, 0).await;
            let answer = stalled_client
                .head_of(text_of(server, class, &format!("o{n}"), 5 * MIB))
                .await;
            (stalled_client, answer.expect("it is answered"))
        });
        let all = join_all(requests).await;
        let call = class.object("o").invoke("add", json!({ "by": 1 })).await;
        if call.status == 429 {
            call.problem(Code::Overloaded);
            return all;
        }
    }
    panic!("no call is refused");
}

async fn there_is_room(class: &Class) {
    let room = || async {
        (class
            .object("o")
            .invoke("add", json!({ "by": 1 }))
            .await
            .status
            == 200)
            .then_some(())
    };
    eventually("there is room again", room).await;
}

/// While the response memory is full, calls are rejected until slow responses are aborted. Responses that are being
/// read continue, and administrative requests work.
#[test]
fn slowest_readers_are_evicted() {
    run(async {
        let (server, class) = server().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let all = fill(&server, &class).await;
        server.http().get("/healthz").send().await.expect(200);
        server
            .http()
            .get("/api/v1/classes")
            .send()
            .await
            .expect(200);
        there_is_room(&class).await;
        let mut whole = 0;
        for (stalled_client, answer) in all {
            stalled_client.open();
            whole += usize::from(taken_bytes(answer).await == 5 * MIB);
        }
        assert!(whole < 6, "no response was aborted");
        assert!(given_up(&server, "slow").await > 0);
        let metrics = Metrics::of(&server.http()).await;
        assert_eq!(
            metrics.sum("oprc_gateway_response_buffer_max_bytes", &[]),
            16 * MIB as u64
        );
        assert!(metrics.sum("oprc_gateway_shed_total", &[("reason", "responses")]) > 0);
        wait_until_no_response_is_buffered(&server).await;
    });
}

/// A connection whose socket is not read cannot receive a stream reset, so the server closes it.
#[test]
fn stalled_connection_is_evicted() {
    run(async {
        let (server, class) = server().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let all = fill(&server, &class).await;
        for (stalled_client, _) in &all {
            stalled_client.stall();
        }
        there_is_room(&class).await;
        wait_until_no_response_is_buffered(&server).await;
        drop(all);
    });
}

/// Responses of calls that were admitted below the limit are buffered up to a hard ceiling. Responses beyond it are
/// aborted.
#[test]
fn response_memory_has_a_ceiling() {
    run(async {
        let (server, class) = server().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let mut stalled_client = stalled_client(&server, 0).await;
        let mut requests = Vec::new();
        for n in 0..10 {
            requests.push(
                stalled_client
                    .ask(text_of(&server, &class, &format!("o{n}"), 5 * MIB))
                    .await
                    .expect("the request is sent"),
            );
        }
        let heads: Vec<_> = join_all(requests).await.into_iter().flatten().collect();
        let held = waiting_bytes(&server).await;
        assert!(held <= 33 * MIB as u64, "{held}");
        server.http().get("/healthz").send().await.expect(200);
        stalled_client.open();
        let mut whole = 0;
        let mut refused = 0;
        for answer in heads {
            if answer.status() == 200 {
                whole += usize::from(taken_bytes(answer).await == 5 * MIB);
            } else {
                assert_eq!(answer.status(), 429);
                refused += 1;
            }
        }
        assert!(whole <= 6, "{whole}");
        let none = given_up(&server, "memory").await;
        let slow = given_up(&server, "slow").await;
        assert!(none + slow + refused > 0, "10 answers of 5 MiB");
        class
            .object("o")
            .invoke("add", json!({ "by": 1 }))
            .await
            .expect(200);
    });
}

#[test]
fn unread_responses_of_one_key_reject_no_call_of_another() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &["--response-buffer-mib", "16"]).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&root, "Miser", guests::prober(), LARGE_LIMITS).await;
        let (_, stalling) = key(&root, &["invoke".to_owned()]).await;
        let status_of = async |http: &Http| {
            let object = class.through(http).object("p");
            object.invoke("add", json!({ "by": 1 })).await.status
        };
        for blob in [text, blob_by_grpc] {
            // the gateway aborts such responses after two seconds, so a slow machine needs several attempts
            eventually("one key has used its share", || async {
                let mut client = stalled_client(&server, 0).await;
                let mut responses = Vec::new();
                for _ in 0..6 {
                    let mut request = blob(&server, &class, 4 * MIB);
                    let token = stalling.authorization().unwrap().parse().unwrap();
                    request.headers_mut().insert(AUTHORIZATION, token);
                    responses.push(client.ask(request).await.expect("it is sent"));
                }
                let _heads = join_all(responses).await;
                let is_full = status_of(&stalling).await == 429;
                assert_eq!(status_of(&root).await, 200);
                (is_full && status_of(&stalling).await == 429).then_some(())
            })
            .await;
            eventually("the responses are gone", || async {
                (status_of(&stalling).await == 200).then_some(())
            })
            .await;
        }
    });
}

#[test]
fn unread_errors_without_a_key_use_an_eighth_of_the_buffer() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let root = close(&server, &["--response-buffer-mib", "16"]).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let uri = format!("{}/api/v1/classes", server.url());
        // more than 3 MiB of errors
        let mut unread = Vec::new();
        for _ in 0..16 {
            let mut client = stalled_client(&server, 0).await;
            let mut responses = Vec::new();
            for _ in 0..100 {
                let request = Request::get(&uri).body(Bytes::new()).unwrap();
                // beyond the share and the reserve, the gateway resets the stream
                responses.extend(client.ask(request).await);
            }
            unread.push((join_all(responses).await, client));
        }
        let metrics = Metrics::of(&root).await;
        let held = metrics.sum("oprc_gateway_response_buffer_bytes", &[]);
        // a response counts for a moment before it is rejected
        assert!(held <= 5 * MIB as u64 / 2, "{held}");
        // clients that read still get their responses
        let reading = server.http();
        reading.get("/healthz").send().await.expect(200);
        reading.get("/api/v1/classes").send().await.expect(401);
        root.get("/api/v1/classes").send().await.expect(200);
    });
}
