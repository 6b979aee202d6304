//! A server with the least memory that can be set stays within that memory, and still accepts the
//! largest requests.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use oprc_tests::{Class, Events, Kind, Resources, Server, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::{COMPONENT_BYTES_MAX, KIB, PAYLOAD_KIB, REQUEST_BYTES_MAX};
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpSocket, TcpStream};

use crate::streams::idle_sockets::raise_file_limit;

const MEMORY_MIB: usize = 512;
const CLIENTS: usize = 1_000;
const AMPLE_TIME: &str = "[class.limits]\ncpu_ms = 10000\nwall_ms = 60000";

async fn small_server(kind: Kind) -> Server {
    raise_file_limit();
    let server = Server::prepare(kind);
    let mib = MEMORY_MIB.to_string();
    server.tune("host-memory-mib", &mib);
    server.start_host_with(&[("OPRC_HOST_MEMORY_MIB", &mib)]);
    server.launch().await;
    server
}

/// The peak includes the mapped code of the program.
fn assert_within_memory(server: &Server) {
    for pid in server.pids() {
        let peak_mib = Resources::of(pid).unwrap().peak_kib / KIB;
        println!("{:?}: a peak of {peak_mib} MiB", server.kind());
        assert!(peak_mib < MEMORY_MIB, "{peak_mib} MiB");
    }
}

/// Half of the clients send the value. The others call a method that creates it, so the limit on
/// request bodies does not restrain them.
async fn write_large_values(kind: Kind) {
    const VALUE_BYTES: usize = 900_000;
    let server = small_server(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Photo", guests::prober(), AMPLE_TIME).await;
    let value: Bytes = (0..VALUE_BYTES).map(|_| rand::random::<u8>()).collect();
    let client = async |number: usize| {
        let object = class.object(format!("o{number}"));
        let write = if number.is_multiple_of(2) {
            object.field("PUT", "photo").octets(value.clone())
        } else {
            let arguments = json!({ "key": "photo", "bytes": VALUE_BYTES });
            object.method("write-one").json(&arguments)
        };
        let write = write.header("x-request-timeout-ms", 60_000);
        let mut written = 0;
        for _ in 0..5 {
            let reply = write.clone().send().await;
            if reply.status < 300 {
                written += 1;
            } else {
                reply.problem(Code::Overloaded);
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
        written
    };

    let written: usize = join_all((0..CLIENTS).map(client)).await.iter().sum();
    println!("{written} writes have succeeded");
    assert!(written > 0);
    assert_within_memory(&server);
    assert_eq!(client(0).await, 5, "the rejections end with the overload");
}

#[test]
#[ignore = "slow"]
fn thousand_large_writes_stay_within_the_memory() {
    run(write_large_values(Kind::Embedded));
}

#[test]
#[ignore = "slow"]
fn thousand_large_writes_stay_within_the_memory_of_separate_processes() {
    run(write_large_values(Kind::Apart));
}

/// Opens an event stream, and reads only its status.
async fn stalled_reader(server: &Server, path: &str) -> TcpStream {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(4_096).unwrap();
    let mut stream = socket.connect(server.http().address()).await.unwrap();
    let request = format!("GET /api/v1{path} HTTP/1.1\r\nhost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut status = [0; 12];
    stream.read_exact(&mut status).await.unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    stream
}

/// The log has small events, and then large ones. Half of the stalled readers resume before each
/// kind.
async fn resume_and_stall(kind: Kind) {
    const SMALL_EVENTS: usize = 200;
    const LARGE_EVENTS: usize = 16;
    let server = small_server(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Feed", guests::prober(), AMPLE_TIME).await;
    let object = class.object("o");
    object.invoke("add", json!({ "by": 1 })).await.expect(200);
    let path = format!("/classes/{}/objects/o/events", class.name);
    let mut live = Events::watch(&server.http(), &path, None).await;
    let mut ids = vec![live.last().to_owned()];
    for kib in [[16; SMALL_EVENTS].as_slice(), &[240; LARGE_EVENTS]].concat() {
        let arguments = json!({ "count": kib, "bytes": 1_000 });
        object.invoke("emit-many", arguments).await.expect(204);
        live.event().await;
        ids.push(live.last().to_owned());
    }

    let paths = [0, SMALL_EVENTS].map(|start| format!("{path}?since={}", ids[start]));
    let readers = (0..CLIENTS).map(|number| stalled_reader(&server, &paths[number % 2]));
    let stalled = join_all(readers).await;
    // Replays read their pages in turns, so the others advance while this one does.
    let mut reader = Events::watch(&server.http(), &path, Some(&ids[0])).await;
    for id in &ids[1..=SMALL_EVENTS] {
        reader.event().await;
        assert_eq!(reader.last(), id);
    }
    assert_within_memory(&server);

    drop(stalled);
    for id in &ids[SMALL_EVENTS + 1..] {
        reader.event().await;
        assert_eq!(reader.last(), id);
    }
}

#[test]
#[ignore = "slow"]
fn thousand_stalled_replays_stay_within_the_memory() {
    run(resume_and_stall(Kind::Embedded));
}

#[test]
#[ignore = "slow"]
fn thousand_stalled_replays_stay_within_the_memory_of_separate_processes() {
    run(resume_and_stall(Kind::Apart));
}

/// Appends a custom section, so that the component has the largest allowed size.
fn padded(component: &[u8]) -> Bytes {
    let size = COMPONENT_BYTES_MAX - component.len() - 5;
    let leb128 =
        [0, 7, 14, 21].map(|shift| (size >> shift) as u8 & 0x7f | u8::from(shift < 21) << 7);
    let mut bytes = [component, &[0], &leb128, b"\x03pad"].concat();
    bytes.resize(COMPONENT_BYTES_MAX, 0);
    bytes.into()
}

#[test]
#[ignore = "slow"]
fn small_host_accepts_the_largest_component_body_and_arguments() {
    run(async {
        let server = small_server(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = format!("{AMPLE_TIME}\npayload_kib = {}", PAYLOAD_KIB.cap);
        let class = Class::deploy(&server, "Large", padded(&guests::prober()), &manifest).await;

        let object = class.object("o");
        let fields = r#"{"fields":{"n":1}}"#;
        let body = fields.to_owned() + &" ".repeat(REQUEST_BYTES_MAX - fields.len());
        let put = server.http().put(object.path()).json_text(&body);
        put.send().await.expect(201);

        let text = "x".repeat(PAYLOAD_KIB.cap as usize * KIB - r#"["",""]"#.len());
        object.invoke("say", json!([text, ""])).await.expect(204);
        assert_within_memory(&server);
    });
}
