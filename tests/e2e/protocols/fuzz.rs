//! Noise, by REST, by gRPC and on every key of the mesh, ends no process, stays in none, and harms
//! no data.
//!
//! `OPRC_FUZZ_REQUESTS` says how many requests each client sends, 500 by default.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use oprc_mesh::testing::{ForeignClient, ForeignQuery};
use oprc_tests::grpc::{call, pb};
use oprc_tests::zenoh_client::ZenohClient;
use oprc_tests::{Class, Kind, Resources, Server, both, eventually, guests, raw_http, seed};
use oprc_types::version::ClusterVersion;
use oprc_types::wire::{Op, ReadStatus, Request as Asked};
use prost::Message as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, RngExt as _};
use serde_json::json;
use tokio::net::TcpStream;
use tokio::time::timeout;

/// How long a client reads an open stream before it disconnects.
const LISTEN: Duration = Duration::from_millis(50);
/// Tolerated growth of open files, for idle connections and thread pools.
const FILES_MORE: usize = 32;
const THREADS_MORE: usize = 64;
/// Tolerated growth of memory, for caches and allocators. A leak of the requests would be larger.
const KIB_MORE: usize = 300 * 1024;

fn noise(rng: &mut StdRng, bytes_max: usize) -> Vec<u8> {
    let mut bytes = vec![0; rng.random_range(0..=bytes_max)];
    rng.fill_bytes(&mut bytes);
    bytes
}

/// Corrupts `bytes`: replaces some of them, truncates them, or duplicates them.
fn corrupted(rng: &mut StdRng, mut bytes: Vec<u8>) -> Vec<u8> {
    for _ in 0..rng.random_range(0..4) {
        if let Some(at) = (!bytes.is_empty()).then(|| rng.random_range(0..bytes.len())) {
            bytes[at] = rng.random();
        }
    }
    match rng.random_range(0..8) {
        0 => bytes.truncate(rng.random_range(0..=bytes.len())),
        1 => bytes.extend_from_within(..),
        _ => {}
    }
    bytes
}

/// A request for the object `noise`. Its first line is not spoilt: it could name the class instead,
/// and delete it.
fn rest_request(rng: &mut StdRng, class: &Class) -> Vec<u8> {
    let methods = ["GET", "HEAD", "PUT", "POST", "PATCH", "DELETE", "NOISE"];
    let paths = [
        "",
        "/invoke/add",
        "/fields",
        "/fields/n",
        "/fields/%00",
        "/events",
        "/%FF",
        "?limit=0",
        "/fields?limit=9&cursor=AQ",
    ];
    let headers = [
        "accept: */*",
        "if-match: \"1\"",
        "content-type: application/json",
        "content-type: multipart/form-data; boundary=x",
        "transfer-encoding: chunked",
        "range: bytes=9-1",
        "traceparent: 00-0-0-0",
        "last-event-id: AQE",
        "idempotency-key: k",
    ];
    let body = if rng.random() {
        noise(rng, 300)
    } else {
        corrupted(rng, b"{\"by\": 1}".to_vec())
    };
    let method = methods.choose(rng).unwrap();
    let path = paths.choose(rng).unwrap();
    let line = format!("{method} {}/objects/noise{path} HTTP/1.1\r\n", class.path());
    let header = headers.choose(rng).unwrap();
    let head = format!(
        "host: localhost\r\nconnection: close\r\ncontent-length: {}\r\n{header}\r\n\r\n",
        body.len()
    );
    [
        line.into_bytes(),
        corrupted(rng, [head.into_bytes(), body].concat()),
    ]
    .concat()
}

async fn by_rest(server: &Server, class: &Class, rng: &mut StdRng, count: usize) {
    let port = server.http().address().port();
    for _ in 0..count {
        let request = rest_request(rng, class);
        let answer = raw_http::exchange(port, &request, LISTEN).await;
        assert!(
            !answer.starts_with("HTTP/1.1 500"),
            "{}\n{answer}",
            request.escape_ascii()
        );
    }
}

const METHODS: [&str; 19] = [
    "/oprc.v1.InvocationService/Invoke",
    "/oprc.v1.InvocationService/Submit",
    "/oprc.v1.InvocationService/GetInvocation",
    "/oprc.v1.ObjectService/Get",
    "/oprc.v1.ObjectService/Put",
    "/oprc.v1.ObjectService/Patch",
    "/oprc.v1.ObjectService/Delete",
    "/oprc.v1.ObjectService/GetField",
    "/oprc.v1.ObjectService/PutField",
    "/oprc.v1.ObjectService/DeleteField",
    "/oprc.v1.ObjectService/ListFields",
    "/oprc.v1.ObjectService/List",
    "/oprc.v1.ObjectService/Find",
    "/oprc.v1.ObjectService/Count",
    "/oprc.v1.ObjectService/Query",
    "/oprc.v1.EventService/Watch",
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
];

/// A gRPC frame with `message`, or an invalid frame.
fn framed(rng: &mut StdRng, message: &[u8]) -> Vec<u8> {
    let length = match rng.random_range(0..6) {
        0 => rng.random(),
        1 => u32::MAX,
        _ => u32::try_from(message.len()).unwrap(),
    };
    let flag = if rng.random_ratio(1, 8) {
        rng.random()
    } else {
        0
    };
    [&[flag], &length.to_be_bytes()[..], message].concat()
}

/// The input of a method: noise, or a message that is partly noise.
fn rpc_body(rng: &mut StdRng, class: &Class) -> Vec<u8> {
    let meant = call(class, Some("noise"), "add", &json!({ "by": 1 }));
    let invoke = pb::InvokeRequest {
        call: Some(meant.clone()),
        consistency: 0,
    }
    .encode_to_vec();
    let submit = pb::SubmitRequest { call: Some(meant) }.encode_to_vec();
    let message = match rng.random_range(0..4) {
        0 => noise(rng, 4_000),
        1 => corrupted(rng, submit),
        _ => corrupted(rng, invoke),
    };
    if rng.random_ratio(1, 4) {
        noise(rng, 600)
    } else {
        framed(rng, &message)
    }
}

/// Sends one request, and reads the response for a short time.
async fn rpc(
    sender: &mut http2::SendRequest<Full<Bytes>>,
    address: &str,
    path: &str,
    body: Vec<u8>,
) -> bool {
    let request = Request::post(format!("http://{address}{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(body.into()))
        .unwrap();
    if sender.ready().await.is_err() {
        return false;
    }
    let answered = timeout(Duration::from_secs(20), sender.send_request(request))
        .await
        .expect("an answer begins");
    let Ok(response) = answered else { return false };
    let body = response.into_body().collect();
    let _ = timeout(LISTEN, body).await; // some have no end
    true
}

async fn by_grpc(server: &Server, class: &Class, rng: &mut StdRng, count: usize) {
    let address = server.http().address().to_string();
    let mut sent = 0;
    while sent < count {
        let stream = TcpStream::connect(&address)
            .await
            .expect("it still listens");
        let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
        let (mut sender, connection) = handshake.expect("it still speaks HTTP/2");
        let connection = tokio::spawn(connection);
        for _ in 0..50 {
            let path = *METHODS.choose(rng).unwrap();
            let body = rpc_body(rng, class);
            sent += 1;
            if !rpc(&mut sender, &address, path, body).await {
                break; // the server may hang up on who sends noise
            }
        }
        drop(sender);
        connection.abort();
    }
}

/// A random key below `oprc/api`, which may be valid.
fn query_key(rng: &mut StdRng, class: &Class) -> String {
    let parts = [
        class.name.as_str(),
        "objects",
        "noise",
        "invokes",
        "add",
        "fields",
        "%41",
        "%",
        "*",
        "**",
        "@x",
        "ä",
        "x y",
    ];
    let count = rng.random_range(1..8);
    let rest: Vec<_> = (0..count).map(|_| *parts.choose(rng).unwrap()).collect();
    match rng.random_range(0..3) {
        0 => format!("oprc/api/{}/objects/noise/invokes/add", class.name),
        1 => format!("oprc/api/{}/objects/noise", class.name),
        _ => format!("oprc/api/{}", rest.join("/")),
    }
}

async fn zenoh_queries(client: &ZenohClient, class: &Class, rng: &mut StdRng, count: usize) {
    for _ in 0..count {
        let about = json!({ "timeout-ms": 1_000, "idempotency-key": "k" })
            .to_string()
            .into_bytes();
        let attachment = match rng.random_range(0..4) {
            0 => Vec::new(),
            1 => noise(rng, 20_000),
            _ => corrupted(rng, about),
        };
        let encoding = [
            "",
            "application/json",
            "application/octet-stream",
            "x;y",
            "zenoh/string",
        ]
        .choose(rng)
        .unwrap();
        let payload = match rng.random_range(0..3) {
            0 => noise(rng, 4_000),
            _ => corrupted(rng, b"{\"by\": 1}".to_vec()),
        };
        let query = ForeignQuery {
            payload,
            encoding: (*encoding).to_owned(),
            attachment,
        };
        // the client library rejects invalid key expressions
        if let Ok(heard) = client.stranger.query(&query_key(rng, class), query).await {
            assert!(heard.len() <= 1, "{heard:?}");
        }
    }
}

/// Publishes noise as a foreign client, on every key that mesh nodes subscribe to.
async fn publications(stranger: &ForeignClient, node: &str, rng: &mut StdRng, count: usize) {
    let keys = [
        format!("oprc/n/{node}/call"),
        format!("oprc/n/{node}/u"),
        format!("oprc/n/{node}/d"),
        format!("oprc/n/{node}/b"),
        format!("oprc/n/{node}/leads"),
        format!("oprc/n/{node}/catalog"),
        format!("oprc/n/{node}/alive/x"),
        "oprc/n/0123456789abcdef/leads".to_owned(),
        "oprc/n/*/call".to_owned(),
        "oprc/r/*".to_owned(),
        "oprc/r/0".to_owned(),
        format!("oprc/v/1/f/n/{node}/call"),
        "oprc/v/1/n/2/leads".to_owned(),
        "oprc/v/1/alive/2/x".to_owned(),
        "oprc/events/Noise/o".to_owned(),
        "oprc/api/Noise/objects/o".to_owned(),
        "oprc/**".to_owned(),
    ];
    for _ in 0..count {
        let key = keys.choose(rng).unwrap();
        let meant = Asked {
            version: ClusterVersion::NEWEST.0,
            newest_version: ClusterVersion::NEWEST.0,
            correlation: rng.random(),
            reply_to: 7,
            timeout_ms: 100,
            op: Some(Op::ReadStatus(ReadStatus {})),
            cancelled: false,
            trace: None,
            forward_to: 0,
        };
        let message = if rng.random() {
            noise(rng, 300)
        } else {
            corrupted(rng, meant.encode_to_vec())
        };
        let sent = match rng.random_range(0..3) {
            0 => stranger.put(key, noise(rng, 2_000)).await,
            1 => {
                stranger
                    .put_frame(rng.random(), key, vec![message.into()])
                    .await
            }
            _ => {
                let own = u64::from_str_radix(node, 16).unwrap();
                stranger
                    .put_frame(own, key, vec![message.into(), Bytes::new()])
                    .await
            }
        };
        sent.expect("the link is established");
    }
}

fn used(server: &Server) -> Vec<Option<Resources>> {
    server.pids().into_iter().map(Resources::of).collect()
}

/// Whether the resource use is back at its earlier level, within the tolerances.
fn settled(before: &[Option<Resources>], now: &[Option<Resources>]) -> bool {
    before
        .iter()
        .zip(now)
        .all(|(before, now)| match (before, now) {
            (Some(before), Some(now)) => {
                now.files <= before.files + FILES_MORE
                    && now.threads <= before.threads + THREADS_MORE
                    && now.resident_kib <= before.resident_kib + KIB_MORE
            }
            (None, None) => true, // there is no /proc
            _ => false,
        })
}

/// Checks that every protocol still works.
async fn assert_healthy(server: &Server, class: &Class, client: &ZenohClient, object: &str) {
    let rest = class.object(object);
    assert_eq!(
        rest.invoke("add", json!({ "by": 1 }))
            .await
            .expect(200)
            .json(),
        1
    );
    let grpc = oprc_tests::grpc::Grpc::to(server).await;
    grpc.invoke(call(class, Some(object), "add", &json!({ "by": 1 })))
        .await
        .unwrap();
    let key = format!("oprc/api/{}/objects/{object}/invokes/add", class.name);
    assert_eq!(
        &*client
            .ask(&key, Some(&json!([1])), json!({}))
            .await
            .unwrap()
            .payload,
        b"3"
    );
    assert_eq!(rest.fields().await, json!({ "n": 3 }));
}

async fn noise_does_no_harm(kind: Kind) {
    let mut rng = seed::rng("noise_does_no_harm");
    let server = Server::prepare(kind);
    server.accept_zenoh_queries();
    server.launch().await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Fuzzed", guests::prober(), "").await;
    let client = server.zenoh_client(None).await;
    let at_host = if kind == Kind::Apart {
        Some(server.stranger_at_host().await)
    } else {
        None
    };
    let cluster = server
        .http()
        .get("/api/v1/cluster")
        .send()
        .await
        .expect(200)
        .json();
    let node = cluster["hosts"][0]["id"].as_str().unwrap().to_owned();
    // warm up, so that one-time allocations do not count as leaks
    by_rest(&server, &class, &mut rng, 100).await;
    by_grpc(&server, &class, &mut rng, 100).await;
    zenoh_queries(&client, &class, &mut rng, 100).await;
    assert_healthy(&server, &class, &client, "before").await;
    let before = used(&server);

    let count = std::env::var("OPRC_FUZZ_REQUESTS");
    let count = count.map_or(500, |text| {
        text.parse().expect("OPRC_FUZZ_REQUESTS is a number")
    });
    by_rest(&server, &class, &mut rng, count).await;
    by_grpc(&server, &class, &mut rng, count).await;
    zenoh_queries(&client, &class, &mut rng, count).await;
    for stranger in [Some(&client.stranger), at_host.as_ref()]
        .into_iter()
        .flatten()
    {
        publications(stranger, &node, &mut rng, 3 * count).await;
    }
    assert_healthy(&server, &class, &client, "after").await;
    assert_eq!(class.object("before").fields().await, json!({ "n": 3 }));
    eventually("files, threads and memory are as before", || async {
        let now = used(&server);
        settled(&before, &now).then_some(())
    })
    .await;
    println!("before: {before:?}, after: {:?}", used(&server));
    assert_clean_shutdown(&server).await;
}

/// Checks that no task is left at shutdown. The server waits for all tasks, and logs those that
/// remain.
async fn assert_clean_shutdown(server: &Server) {
    let status = server.stop().await;
    let log = server.host_log() + &server.gateway_log();
    assert!(status.success(), "{status}");
    for sign in [
        "panicked at",
        "drain timeout expired",
        "closed with calls under way",
    ] {
        assert!(!log.contains(sign), "the log says {sign:?}");
    }
}

both!(
    #[ignore = "slow"]
    noise_does_no_harm
);
