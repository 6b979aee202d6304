//! Starting, growing, promoting and ending a canary fails no call. Each change is atomic across
//! crashes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use oprc_tests::{BackgroundLoad, Class, Kind, Server, both, embedded, eventually, guests, run};
use serde_json::{Value, json};

both!(cli_commands);
embedded!(
    #[ignore = "merge: takes seconds of processor time"]
    no_call_fails
);

const CLIENTS: usize = 8;

async fn described(class: &Class) -> Value {
    class.http.get(class.path()).send().await.expect(200).json()
}

/// Starts clients that each increment their own objects, and return their counts at the end.
fn counting(class: &Class, load: &mut BackgroundLoad, calls: &Arc<AtomicU64>) {
    for client in 0..CLIENTS {
        let class = class.clone();
        let calls = Arc::clone(calls);
        load.spawn(move |over| async move {
            let objects: Vec<_> = (0..6)
                .map(|n| class.object(format!("o{client}-{n}")))
                .collect();
            let mut counted = vec![0_u64; objects.len()];
            for at in (0..objects.len()).cycle() {
                let stamped = objects[at]
                    .invoke("stamp", json!({}))
                    .await
                    .expect(200)
                    .json();
                counted[at] += 1;
                assert_eq!(
                    stamped["n"], counted[at],
                    "each call takes effect once, with either version"
                );
                objects[at].method("generation").send().await.expect(200);
                calls.fetch_add(1, Ordering::SeqCst);
                if over.is_over() {
                    break;
                }
            }
        });
    }
}

async fn no_call_fails(server: Server) {
    let readonly = "readonly = [\"generation\"]";
    let class = Class::deploy(&server, "Hot", guests::prober_generation(1), readonly).await;
    let mut load = BackgroundLoad::default();
    let calls = Arc::new(AtomicU64::new(0));
    counting(&class, &mut load, &calls);
    let some_calls = || async {
        let before = calls.load(Ordering::SeqCst);
        eventually("calls answer", || async {
            (calls.load(Ordering::SeqCst) > before + 60).then_some(())
        })
        .await;
    };
    for (generation, last) in [(2, false), (3, true), (4, false), (5, true)] {
        for share in [10, 60] {
            some_calls().await;
            class
                .canary(guests::prober_generation(generation), readonly, share)
                .await
                .expect(201);
            // an acknowledged change applies to every later call
            for id in (0..20).map(|n| format!("new-{generation}-{share}-{n}")) {
                let now = class
                    .object(id.as_str())
                    .method("generation")
                    .send()
                    .await
                    .expect(200)
                    .json();
                assert_eq!(
                    class.is_canary(&id, share),
                    now == guests::generation(generation),
                    "{id}: {now}"
                );
            }
        }
        some_calls().await;
        let ended = if last {
            class.promote().await
        } else {
            class.roll_back(None).await
        };
        ended.expect(201);
        let runs = class.function("generation").send().await.expect(200).json();
        assert_eq!(runs == guests::generation(generation), last, "{runs}");
    }
    some_calls().await;
    load.stop().await;
}

async fn cli_commands(server: Server) {
    let class = Class::deploy(&server, "CliCanary", guests::prober_generation(1), "").await;
    let name = class.name.as_str();
    let wasm = format!("{name}.wasm");
    std::fs::write(server.scratch().join(&wasm), guests::prober_generation(2)).unwrap();
    let output = server.cli(&["deploy", &wasm, "--canary", "10"]).await.ok();
    assert!(
        output.contains("version 2 as a canary for 10% of its objects"),
        "{output}"
    );
    let output = server.cli(&["deploy", &wasm, "--canary", "10"]).await.ok();
    assert!(output.contains("unchanged"), "{output}");
    for command in ["describe", "versions"] {
        let output = server.cli(&["class", command, name]).await.ok();
        assert!(
            output.contains("10%") && output.contains("canary"),
            "{output}"
        );
    }
    assert!(
        server
            .cli(&["class", "ls"])
            .await
            .ok()
            .contains("2 (canary 10%)")
    );
    let document = server
        .cli(&["class", "describe", name, "--output", "json"])
        .await
        .json();
    assert_eq!(
        (&document["version"], &document["canary"]["share"]),
        (&json!(1), &json!(10))
    );
    for share in ["0", "100", "x", "-1", "0.5"] {
        server
            .cli(&["deploy", &wasm, "--canary", share])
            .await
            .fails(2);
    }
    let complaint = server.cli(&["deploy", &wasm]).await.fails(1);
    for part in [
        "conflict",
        "version 2 serves 10%",
        "oprc class promote",
        "oprc class rollback",
    ] {
        assert!(complaint.contains(part), "{part} in {complaint}");
    }
    let output = server.cli(&["class", "rollback", name]).await.ok();
    assert!(
        output.contains("ended the canary") && output.contains("version 1 serves all objects"),
        "{output}"
    );
    assert!(
        server
            .cli(&["class", "promote", name])
            .await
            .fails(1)
            .contains("has no canary")
    );
    server.cli(&["deploy", &wasm, "--canary", "50"]).await.ok();
    let output = server.cli(&["class", "promote", name]).await.ok();
    assert!(output.contains("version 3 to all objects"), "{output}");
    assert_eq!(
        server
            .cli(&["class", "promote", name, "--output", "json"])
            .await
            .code,
        1
    );
    assert!(
        !server
            .cli(&["class", "describe", name])
            .await
            .ok()
            .contains("canary")
    );
}

/// The failpoints of a deployment, and whether it has taken effect there. It has only at the last
/// one.
const STEPS: [(&str, bool); 3] = [
    ("before-spread", false),
    ("before-revision", false),
    ("after-revision", true),
];

/// The versions of the class, and the objects that run the second generation. The versions come
/// from a host, because a gateway's copy of the catalog may lag.
async fn seen(class: &Class) -> (Value, BTreeSet<String>) {
    let versions = class
        .http
        .get(format!("{}/versions", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    let mut second = BTreeSet::new();
    for id in (0..40).map(|n| format!("o{n}")) {
        let generation = class
            .object(id.as_str())
            .method("generation")
            .send()
            .await
            .expect(200)
            .json();
        if generation != guests::generation(1) {
            second.insert(id);
        }
    }
    (versions["items"].clone(), second)
}

async fn interrupted_by_a_crash(kind: Kind) {
    let server = Server::prepare(kind);
    let _logs_on_panic = server.show_logs_on_panic();
    server.launch().await;
    for (step, happened) in STEPS {
        for share in [None, Some(50)] {
            let class = Class::deploy(&server, "Short", guests::prober_generation(1), "").await;
            let before = seen(&class).await;
            server.kill_host();
            server.start_host_with(&[("OPRC_TEST_CRASH", step)]);
            server.ready().await;
            let mut host = server.take_host();
            let path = share.map_or_else(String::new, |share| format!("?canary={share}"));
            while host.status().is_none() {
                let put = class.http.put(format!("{}{path}", class.path()));
                let put = put.body("application/wasm", guests::prober_generation(2));
                let response = put.header("x-request-timeout-ms", 20_000).try_send().await;
                let done = response.is_ok_and(|reply| matches!(reply.status, 200 | 201));
                assert!(!done, "{step} {share:?}: the request was not acknowledged");
            }
            drop(host);
            server.launch().await;
            let after = seen(&class).await;
            if !happened {
                assert_eq!(after, before, "{step} {share:?}");
                continue;
            }
            let expected = (0..40).map(|n| format!("o{n}"));
            let expected: BTreeSet<_> = expected
                .filter(|id| share.is_none_or(|share| class.is_canary(id, share)))
                .collect();
            assert_eq!(after.1, expected, "{step} {share:?}");
            let current = after.0.as_array().unwrap().last().unwrap();
            let shown = share.map_or(&current["version"], |_| &current["canary"]["version"]);
            assert_eq!(shown, &json!(2), "{step} {share:?}");
        }
    }
}

/// An acknowledged canary is as durable as a deployment, and so is its end.
#[test]
fn a_canary_survives_a_crash() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Kept", guests::prober_generation(1), "").await;
        class
            .canary(guests::prober_generation(2), "", 30)
            .await
            .expect(201);
        for ended in [false, true] {
            let before = seen(&class).await;
            server.kill_host();
            server.launch().await;
            assert_eq!(seen(&class).await, before);
            if !ended {
                class.roll_back(None).await.ok();
            }
        }
        assert_eq!(described(&class).await.get("canary"), None);
    });
}

both!(interrupted_by_a_crash);
