//! Which calls of read-only methods get a memoized result. `memoized_results.rs` compares such
//! results with fresh runs. Each test has its own server, because the metrics have no labels.

use futures::future::join_all;
use oprc_tests::grpc::{Grpc, call, json_of};
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Object, Server, guests, run};
use serde_json::{Value, json};

use crate::access::authorization::{closed, key};
use crate::objects::expiry_of_values::{in_hours, write_expiring};
use crate::protocols::mcp::Client;
use crate::streams::web_sockets::Socket;

const MANIFEST: &str = "readonly = ['view']\nallow.methods = ['view']\n";

/// Returns the numbers of hits and misses during `calls`.
pub(crate) async fn hits_and_misses(class: &Class, calls: impl Future) -> [u64; 2] {
    let before = Metrics::of(&class.http).await;
    calls.await;
    let after = Metrics::of(&class.http).await;
    ["oprc_host_memo_hits_total", "oprc_host_memo_misses_total"]
        .map(|name| after.sum(name, &[]) - before.sum(name, &[]))
}

async fn view(object: &Object, input: &str) -> Value {
    let reply = object.invoke("view", json!([input, 0])).await;
    reply.expect(200).json()
}

async fn view_twice(object: &Object, input: &str) {
    view(object, input).await;
    view(object, input).await;
}

#[test]
fn only_a_function_of_the_fields_is_memoized() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Viewer", guests::viewer(0), MANIFEST).await;
        let object = class.object("a");
        object.put(&json!({ "value": 1 })).send().await.ok();
        let counts = async |input| hits_and_misses(&class, view_twice(&object, input)).await;

        for input in ["field", "scan", "id", "version", "configuration"] {
            assert_eq!(counts(input).await, [1, 1], "{input}");
        }
        for input in [
            "user",
            "header",
            "calling-class",
            "invocation",
            "deadline",
            "wall-clock",
            "monotonic-clock",
            "random",
            "hash-seed",
            "log",
            "http",
            "connections",
            "other-object",
            "listing",
            "query",
        ] {
            assert_eq!(counts(input).await, [0, 2], "{input}");
            // These hits keep the method worth memoizing.
            assert_eq!(counts("field").await, [2, 0]);
        }
        // The callee is memoized, but its caller is not.
        assert_eq!(counts("call").await, [1, 3]);

        write_expiring(&object, "value", json!(1), in_hours(1)).await;
        assert_eq!(counts("field").await, [0, 2]);

        let reused = format!("{MANIFEST}instances = 'reused'");
        class.redeploy(guests::viewer(0), &reused).await.ok();
        let other = class.object("b");
        let calls = view_twice(&other, "field");
        assert_eq!(hits_and_misses(&class, calls).await, [0, 0]);
    });
}

#[test]
fn concurrent_calls_and_all_protocols_share_one_run() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let manifest = format!("{MANIFEST}mcp = {{ object = 'argument', tools = ['view'] }}");
        let class = Class::deploy(&server, "Viewer", guests::viewer(0), &manifest).await;
        let object = class.object("a");
        let arguments = json!({ "input": "field", "nonce": 0 });

        for value in 0..3 {
            object.put(&json!({ "value": value })).send().await.ok();
            let calls = (0..16).map(|_| async {
                let reply = object.invoke("view", arguments.clone()).await;
                assert_eq!(
                    reply.expect(200).json(),
                    format!("viewer-edition-0 {value}")
                );
            });
            assert_eq!(hits_and_misses(&class, join_all(calls)).await, [15, 1]);
        }

        let expected = "viewer-edition-0 2";
        let calls = async {
            let request = call(&class, Some("a"), "view", &arguments);
            let response = Grpc::to(&server).await.invoke(request).await.unwrap();
            assert_eq!(json_of(&response), expected);

            let mut socket = Socket::open(&class.http).await;
            let request = json!({
                "class": class.name, "object": "a", "method": "view", "payload": arguments,
            });
            socket.send(&json!({ "id": "1", "call": request })).await;
            assert_eq!(socket.next().await["result"], expected);

            let request = json!({ "input": "field", "nonce": 0, "object_id": "a" });
            let result = Client::Newer.call(&class, "view", request).await;
            assert_eq!(result["structuredContent"]["result"], expected);
        };
        assert_eq!(hits_and_misses(&class, calls).await, [3, 0]);
    });
}

#[test]
fn authorize_runs_for_each_hit() {
    run(async {
        let (_server, root) = closed(Kind::Embedded).await;
        let class = Class::deploy(&root, "Viewer", guests::viewer(0), MANIFEST).await;
        let (name, client) = key(&root, &["call".to_owned()]).await;
        let object = class.through(&client).object("a");

        let calls = view_twice(&object, "admitted");
        assert_eq!(hits_and_misses(&class, calls).await, [1, 1]);
        let runs = "oprc_host_guest_memory_peak_bytes_count";
        assert_eq!(Metrics::of(&root).await.sum(runs, &[]), 2);

        let ban = class
            .object("a")
            .put(&json!({ "banned": format!("key:{name}") }));
        ban.send().await.ok();
        object
            .invoke("view", json!(["admitted", 0]))
            .await
            .expect(403);
    });
}

#[test]
fn results_stay_within_their_part_of_the_memory() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.tune("host-memory-mib", "512");
        server.launch().await;
        let class = Class::deploy(&server, "Viewer", guests::viewer(0), MANIFEST).await;

        // 12 MB in all
        for number in 0..60 {
            view(&class.object(format!("o{number}")), "large").await;
        }
        let metrics = Metrics::of_host(&server).await;
        let bytes = metrics.sum("oprc_host_memo_used_bytes", &[]);
        assert!((4 << 20..=8 << 20).contains(&bytes), "{bytes}");
    });
}
