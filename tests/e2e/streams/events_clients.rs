//! Events reach `oprc watch` and Zenoh clients, and a stream ends with its class or its gateway.

use std::time::Duration;

use oprc_mesh::testing::ForeignClient;
use oprc_tests::{
    Class, Events, Kind, PATIENCE, Process, Server, both, brief, embedded, eventually, guests, run,
    run_on,
};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::streams::events::{path, summary};

both!(stream_ends_with_its_class);
embedded!(watch_command_prints_events, head_request_gets_no_body);

/// A stream ends with a reason when its class is removed. A redeployed class needs a new
/// subscription.
async fn stream_ends_with_its_class(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
    let mut events = Events::watch(&class.http, &path(&class, "o"), None).await;
    class.object("o").put(&json!({})).send().await.expect(201);
    events.event().await;
    let last = events.last().to_owned();
    class
        .http
        .delete(format!("{}?purge=true", class.path()))
        .send()
        .await
        .expect(204);
    assert_eq!(events.named("end").await["reason"], "class-removed");
    assert_eq!(events.next().await, None);
    class
        .http
        .get(format!("/api/v1{}", path(&class, "o")))
        .send()
        .await
        .problem(Code::NotFound);
    class.redeploy(guests::counter(), "").await.expect(201);
    // this is a new class, so the id belongs to none of its events
    let mut events = Events::watch(&class.http, &path(&class, "o"), Some(&last)).await;
    assert_eq!(events.named("gap").await["reason"], "unknown-id");
    class.object("o").put(&json!({})).send().await.expect(201);
    assert_eq!(brief(&events.event().await), summary("o", 1, "create", &[]));
}

async fn watch_command_prints_events(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::prober(), "").await;
    let object = format!("{}/o", class.name);
    class
        .object("o")
        .patch(&json!({ "a": 1 }))
        .send()
        .await
        .expect(201);
    class
        .object("p")
        .patch(&json!({ "a": 1 }))
        .send()
        .await
        .expect(201);
    class
        .object("o")
        .invoke(
            "run",
            json!([[{ "set": ["a", "2"] }, { "emit": ["t", "[1]"] }]]),
        )
        .await
        .expect(200);
    let watch = ["watch", &object, "--since", "oldest", "--limit", "2"];
    let lines = server.cli(&watch).await.ok();
    assert_eq!(
        lines,
        format!("{object} 1 create +a\n{object} 2 update ~a t=[1]\n")
    );
    let with_values = server.cli(&[&watch[..], &["--values"]].concat()).await.ok();
    let expected =
        format!("{object} 1 create +a=2 (values of version 2)\n{object} 2 update ~a=2 t=[1]\n");
    assert_eq!(with_values, expected);
    let json = server
        .cli(&[&watch[..], &["--output", "json"]].concat())
        .await
        .ok();
    let events: Vec<Value> = json
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(
        (&events[0]["version"], &events[1]["emitted"][0]["topic"]),
        (&json!(1), &json!("t"))
    );
    let since = events[0]["id"].as_str().unwrap();
    let rest = server
        .cli(&["watch", &object, "--since", since, "--limit", "1"])
        .await
        .ok();
    assert_eq!(rest, format!("{object} 2 update ~a t=[1]\n"));
    let prefixed = server
        .cli(&[
            "watch",
            &class.name,
            "--prefix",
            "p",
            "--since",
            "oldest",
            "--limit",
            "1",
        ])
        .await
        .ok();
    assert_eq!(prefixed, format!("{}/p 1 create +a\n", class.name));
    server.cli(&["watch", "Nobody"]).await.fails(1);
    server
        .cli(&["watch", &object, "--since", "nonsense"])
        .await
        .fails(1);
    server
        .cli(&["watch", &object, "--prefix", "p"])
        .await
        .fails(2);
}

async fn head_request_gets_no_body(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
    let reply = class
        .http
        .call("HEAD", format!("/api/v1{}", path(&class, "o")))
        .send()
        .await
        .expect(200);
    assert_eq!(
        (reply.header("content-type"), reply.body.len()),
        (Some("text/event-stream"), 0)
    );
    assert_eq!(reply.header("cache-control"), Some("no-store"));
}

/// A stopping gateway ends its streams with a reason, and does not wait for their subscribers.
#[test]
fn stopping_gateway_ends_its_streams() {
    for kind in [Kind::Embedded, Kind::Apart] {
        run(async {
            let server = Server::start(kind).await;
            let _logs_on_panic = server.show_logs_on_panic();
            let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
            let mut events = Events::watch(&class.http, &path(&class, "o"), None).await;
            let mut gateway = server.take_gateway();
            gateway.terminate();
            assert_eq!(events.named("end").await["reason"], "stopping");
            assert_eq!(events.next().await, None);
            let status = gateway.ended(Duration::from_mins(1)).await;
            assert_eq!(status.code(), Some(0), "{}", gateway.log());
        });
    }
}

/// Any Zenoh client gets the same events as JSON, in order, once the host has seen its
/// subscription.
#[test]
fn zenoh_client_gets_events() {
    run_on(Kind::Apart, |server| async move {
        let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
        let key = format!("oprc/events/{}/*", class.name);
        let mut client = ForeignClient::connect(
            &server.mesh_endpoint(),
            &server.secret().link_options(false),
        )
        .await
        .unwrap();
        client.subscribe(&key).await.unwrap();
        let mut watched = Events::watch(&class.http, &path(&class, "o"), None).await;
        let write = async || {
            class
                .object("o")
                .field("PUT", "n")
                .octets("1")
                .send()
                .await
                .ok()
        };
        let mut first = None;
        while first.is_none() {
            write().await;
            first = timeout(Duration::from_millis(200), client.next())
                .await
                .ok()
                .flatten();
        }
        let (key, document) = first.unwrap();
        assert_eq!(key, format!("oprc/events/{}/o", class.name));
        let mut last: Value = serde_json::from_slice(&document).unwrap();
        for _ in 0..20 {
            write().await;
        }
        let version = class.object("o").version().await;
        while last["version"].as_u64() < Some(version) {
            let next = timeout(PATIENCE, client.next())
                .await
                .expect("events come")
                .unwrap();
            let event: Value = serde_json::from_slice(&next.1).unwrap();
            assert_eq!(
                event["version"].as_u64(),
                last["version"].as_u64().map(|version| version + 1)
            );
            last = event;
        }
        // the document, with its id, equals the one of the stream
        let mut streamed = watched.event().await;
        while streamed["version"] != last["version"] {
            streamed = watched.event().await;
        }
        assert_eq!(streamed, last);
        client.leave().await;
    });
}

/// `oprc watch` resumes after a restart of the server.
#[test]
fn watch_command_resumes_after_a_crash() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
        let address = format!("{}/o", class.name);
        let write = async |count: u64| {
            class
                .object("o")
                .patch(&json!({ "n": count }))
                .send()
                .await
                .ok();
        };
        write(1).await;
        let url = server.url();
        let args = [
            "watch", &address, "--server", &url, "--since", "oldest", "--limit", "4", "--output",
            "json",
        ];
        let log = server.scratch().join("watch.log");
        let mut watch = Process::spawn("watch", &args.map(str::to_owned), &log);
        let versions = || -> Vec<u64> {
            let log = watch.log();
            let events = log
                .lines()
                .filter_map(|line| serde_json::from_str::<Value>(line).ok());
            events
                .filter_map(|event| event["version"].as_u64())
                .collect()
        };
        eventually("the first is seen", || async {
            (versions() == [1]).then_some(())
        })
        .await;
        write(2).await;
        server.kill_host();
        server.launch().await;
        write(3).await;
        write(4).await;
        eventually("all are seen", || async {
            (versions() == [1, 2, 3, 4]).then_some(())
        })
        .await;
        assert_eq!(
            watch.ended(PATIENCE).await.code(),
            Some(0),
            "{}",
            watch.log()
        );
    });
}
