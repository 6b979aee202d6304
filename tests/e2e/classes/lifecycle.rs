//! The lifecycle of a class: rollbacks, incompatible deployments, and purges across a crash.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use oprc_tests::{Class, Kind, Server, both, embedded, eventually, guests, multipart, run};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::task::JoinSet;

both!(cli_commands);
embedded!(
    rolled_back,
    invalid_rollbacks_are_rejected,
    rolled_back_under_load,
    breaking_changes_are_rejected
);

async fn generation(class: &Class) -> String {
    class
        .function("generation")
        .send()
        .await
        .expect(200)
        .json()
        .as_str()
        .unwrap()
        .to_owned()
}

async fn versions(class: &Class) -> Vec<Value> {
    let listed = class
        .http
        .get(format!("{}/versions", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    listed["items"].as_array().unwrap().clone()
}

/// A rollback creates a new version with the component, methods and manifest of an earlier one.
/// Objects are unchanged.
async fn rolled_back(server: Server) {
    let class = Class::deploy(
        &server,
        "Back",
        guests::prober_generation(1),
        "readonly = [\"value\"]",
    )
    .await;
    let object = class.object("o");
    object.invoke("add", json!({ "by": 5 })).await.expect(200);
    class
        .redeploy(
            guests::prober_generation(2),
            "[class.limits]\nwrite_keys = 7",
        )
        .await
        .expect(201);
    class.redeploy(guests::counter(), "").await.expect(201);
    let back = class.roll_back(None).await.expect(201).json()["classes"][0].take();
    assert_eq!(
        (&back["version"], &back["class"]),
        (&json!(4), &json!(class.name))
    );
    // a repeated rollback neither returns to version 3 nor goes on to version 1
    let repeated = class.roll_back(None).await.problem(Code::Conflict);
    assert!(repeated["hint"].to_string().contains("--to"), "{repeated}");
    assert_eq!(generation(&class).await, guests::generation(2));
    let described = class.http.get(class.path()).send().await.expect(200).json();
    assert_eq!(
        (&described["version"], &described["limits"]["write_keys"]),
        (&json!(4), &json!(7))
    );
    assert_eq!(
        class.roll_back(Some(1)).await.expect(201).json()["classes"][0]["version"],
        5
    );
    assert_eq!(generation(&class).await, guests::generation(1));
    let described = class.http.get(class.path()).send().await.expect(200).json();
    assert_eq!(described["readonly"], json!(["value"]));
    // a rollback to the current state changes nothing
    assert_eq!(
        class.roll_back(Some(5)).await.expect(200).json()["classes"][0]["version"],
        5
    );
    assert_eq!(
        class.roll_back(Some(1)).await.expect(200).json()["classes"][0]["version"],
        5
    );
    let versions = versions(&class).await;
    let digests: Vec<_> = versions
        .iter()
        .map(|version| version["digest"].clone())
        .collect();
    assert_eq!(digests.len(), 5);
    assert_eq!((&digests[3], &digests[4]), (&digests[1], &digests[0]));
    assert_eq!(
        object
            .invoke("add", json!({ "by": 1 }))
            .await
            .expect(200)
            .json(),
        6
    );
}

async fn invalid_rollbacks_are_rejected(server: Server) {
    let class = Class::deploy(&server, "Back", guests::counter(), "").await;
    class.roll_back(None).await.problem(Code::Conflict);
    let problem = class.roll_back(Some(2)).await.problem(Code::NotFound);
    assert!(
        problem["detail"].as_str().unwrap().contains("no version 2"),
        "{problem}"
    );
    let absent = Class {
        http: class.http.clone(),
        name: "NoSuchClass".into(),
    };
    absent.roll_back(None).await.problem(Code::NotFound);
    assert_eq!(versions(&class).await.len(), 1);
    class.http.delete(class.path()).send().await.ok();
    class.roll_back(Some(1)).await.problem(Code::NotFound);
}

const GENERATIONS: u32 = 6;

/// No call fails during a rollback. Every call that begins after its acknowledgement runs the
/// restored code.
async fn rolled_back_under_load(server: Server) {
    let class = Class::deploy(&server, "Back", guests::prober_generation(1), "").await;
    for generation in 2..=GENERATIONS {
        class
            .redeploy(guests::prober_generation(generation), "")
            .await
            .expect(201);
    }
    let most = Arc::new(AtomicU32::new(GENERATIONS));
    let over = Arc::new(AtomicBool::new(false));
    let calls = Arc::new(AtomicU64::new(0));
    let mut clients = JoinSet::new();
    for client in 0..8 {
        let object = class.object(format!("o{client}"));
        let most = Arc::clone(&most);
        let over = Arc::clone(&over);
        let calls = Arc::clone(&calls);
        clients.spawn(async move {
            let mut done = 0;
            while !over.load(Ordering::SeqCst) {
                let most = most.load(Ordering::SeqCst);
                let stamped = object.invoke("stamp", json!({})).await.expect(200).json();
                let generation: u32 = stamped["generation"].as_str().unwrap()[16..]
                    .parse()
                    .unwrap();
                assert!(
                    generation <= most,
                    "generation {generation} ran after {most} was brought back"
                );
                done += 1;
                calls.fetch_add(1, Ordering::SeqCst);
            }
            assert_eq!(
                object.fields().await["n"],
                done,
                "each call takes effect once"
            );
        });
    }
    for version in (1..GENERATIONS).rev() {
        let before = calls.load(Ordering::SeqCst);
        eventually("calls answer", || async {
            assert_eq!(clients.len(), 8, "a client failed");
            (calls.load(Ordering::SeqCst) > before + 50).then_some(())
        })
        .await;
        class.roll_back(Some(version.into())).await.expect(201);
        most.store(version, Ordering::SeqCst);
    }
    over.store(true, Ordering::SeqCst);
    clients.join_all().await;
    assert_eq!(generation(&class).await, guests::generation(1));
}

/// An incompatible deployment is rejected with a list of the breaking changes, unless it is forced.
async fn breaking_changes_are_rejected(server: Server) {
    let readonly = "readonly = [\"value\"]";
    let class = Class::deploy(&server, "Broken", guests::counter(), readonly).await;
    let object = class.object("o");
    object
        .invoke("increment", json!({ "by": 5 }))
        .await
        .expect(200);
    let problem = class
        .redeploy_carefully(guests::account(), "")
        .await
        .problem(Code::Conflict);
    let detail = problem["detail"].as_str().unwrap();
    for part in [
        "increment(by: int64): int64 is removed",
        "value(): int64 is removed",
        "version 1",
    ] {
        assert!(detail.contains(part), "{part} in {detail}");
    }
    assert!(
        problem["hint"].as_str().unwrap().contains(".value:removed"),
        "{problem}"
    );
    let problem = class
        .redeploy_carefully(guests::counter(), "")
        .await
        .problem(Code::Conflict);
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("value is no longer read-only"),
        "{problem}"
    );
    class
        .redeploy_carefully(guests::kv(), "")
        .await
        .problem(Code::Conflict);
    // none of them created a version
    assert_eq!(versions(&class).await.len(), 1);
    assert_eq!(
        object.invoke("value", json!({})).await.expect(200).json(),
        5
    );
    let limits = format!("{readonly}\n[class.limits]\ncpu_ms = 400");
    class
        .redeploy_carefully(guests::counter(), &limits)
        .await
        .expect(201);
    class.redeploy(guests::account(), "").await.expect(201);
    object
        .invoke("value", json!({}))
        .await
        .problem(Code::NotFound);
    // a rollback succeeds although it breaks callers of the account
    class.roll_back(Some(1)).await.expect(201);
    assert_eq!(
        object.invoke("value", json!({})).await.expect(200).json(),
        5
    );
    let with_options = |query: &str| {
        let call = class.http.put(format!("{}?{query}", class.path()));
        let manifest = b"class.readonly = ['balance']";
        multipart(
            call,
            &[("manifest", manifest), ("component", &guests::account())],
        )
        .send()
    };
    with_options("").await.problem(Code::Conflict);
    with_options("force=no").await.problem(Code::Invalid);
    with_options("force=true").await.expect(201);
    // a removed class has no callers
    class.http.delete(class.path()).send().await.ok();
    class
        .redeploy_carefully(guests::counter(), "")
        .await
        .expect(201);
}

async fn cli_commands(server: Server) {
    let class = Class::deploy(&server, "Cli", guests::counter(), "").await;
    let name = class.name.as_str();
    std::fs::write(
        server.scratch().join(format!("{name}.wasm")),
        guests::account(),
    )
    .unwrap();
    let wasm = format!("{name}.wasm");
    let complaint = server.cli(&["deploy", &wasm]).await.fails(1);
    for part in [
        "conflict",
        "increment(by: int64): int64 is removed",
        ".increment:removed --accept ",
    ] {
        assert!(complaint.contains(part), "{part} in {complaint}");
    }
    let complaint = server
        .cli(&["deploy", &wasm, "--output", "json"])
        .await
        .fails(1);
    let problem: Value = serde_json::from_str(&complaint).unwrap();
    assert_eq!(problem["code"], "conflict");
    let preview = server
        .cli(&["deploy", &wasm, "--force", "--dry-run"])
        .await
        .ok();
    assert!(
        preview.contains("version 2 of") && preview.contains("method withdraw"),
        "{preview}"
    );
    let described = server.cli(&["class", "describe", name]).await.ok();
    assert!(
        described.contains("version 1") && !described.contains("withdraw"),
        "{described}"
    );
    let deployed = server.cli(&["deploy", &wasm, "--force"]).await.ok();
    assert!(
        deployed.contains("version 2") && deployed.contains("withdraw"),
        "{deployed}"
    );
    let output = server.cli(&["class", "rollback", name]).await.ok();
    assert!(
        output.contains("version 3") && output.contains("increment(by: int64): int64"),
        "{output}"
    );
    let back = server
        .cli(&["class", "rollback", name, "--to", "2", "--output", "json"])
        .await
        .json();
    assert_eq!(
        (&back["version"], &back["class"]),
        (&json!(4), &json!(name))
    );
    let output = server
        .cli(&["class", "rollback", name, "--to", "4"])
        .await
        .ok();
    assert!(output.contains("unchanged"), "{output}");
    assert!(
        server
            .cli(&["class", "rollback", name, "--to", "9"])
            .await
            .fails(1)
            .contains("no version 9")
    );
    server
        .cli(&["class", "rollback", name, "--to", "0"])
        .await
        .fails(2);
    server.cli(&["class", "rollback"]).await.fails(2);
    let described = server.cli(&["class", "describe", name]).await.ok();
    assert!(
        described.contains("version 4") && described.contains("withdraw("),
        "{described}"
    );
    assert!(
        server
            .cli(&["rm", name, "--purge"])
            .await
            .ok()
            .contains(name)
    );
    assert!(
        server
            .cli(&["rm", name, "--purge"])
            .await
            .fails(1)
            .contains("not-found")
    );
}

/// A purge is atomic across SIGKILL: the class keeps all its objects, or it is gone and a new
/// deployment has no objects. Rollbacks survive the crash like deployments.
async fn purge_is_atomic_across_a_crash(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let mut purges = 0;
    for round in 0..6_u64 {
        let class = Class::deploy(&server, "Purged", guests::counter(), "").await;
        let mut filling = JoinSet::new();
        for client in 0..8 {
            let class = class.clone();
            filling.spawn(async move {
                for n in (client..80).step_by(8) {
                    class
                        .object(format!("o{n}"))
                        .invoke("increment", json!({ "by": 1 }))
                        .await
                        .expect(200);
                }
            });
        }
        filling.join_all().await;
        let purge = class.http.delete(format!("{}?purge=true", class.path()));
        let purging = tokio::spawn(async move {
            purge
                .try_send()
                .await
                .is_ok_and(|reply| reply.status == 204)
        });
        // kill at any time from before the request arrives until after it has completed
        tokio::time::sleep(std::time::Duration::from_millis(round * 2)).await;
        server.kill_host();
        let acknowledged = purging.await.unwrap();
        server.launch().await;
        // a host says: a gateway's own copy may lag for a moment
        let status = class
            .http
            .get(format!("{}/versions", class.path()))
            .send()
            .await
            .status;
        assert!(
            status == 404 || (status == 200 && !acknowledged),
            "round {round}: {status}, {acknowledged}"
        );
        purges += u32::from(status == 404);
        if status == 200 {
            for n in 0..80 {
                class.object(format!("o{n}")).get().await.expect(200);
            }
            class
                .http
                .delete(format!("{}?purge=true", class.path()))
                .send()
                .await
                .expect(204);
            server.kill_host();
            server.launch().await;
        }
        class.redeploy(guests::counter(), "").await.expect(201);
        let listed = class
            .http
            .get(format!("{}/objects", class.path()))
            .send()
            .await
            .expect(200)
            .json();
        assert_eq!(listed["items"], json!([]), "round {round}");
        class.object("o1").get().await.problem(Code::NotFound);
        assert_eq!(
            versions(&class).await.len(),
            1,
            "a purged class starts from scratch"
        );
    }
    println!("{purges} of 6 purges happened before the kill");
}

/// An acknowledged rollback is as durable as a deployment.
#[test]
fn a_rollback_survives_a_crash() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class::deploy(&server, "Back", guests::prober_generation(1), "").await;
        class
            .redeploy(guests::prober_generation(2), "")
            .await
            .expect(201);
        class.roll_back(None).await.expect(201);
        let before = class.http.get(class.path()).send().await.expect(200).json();
        server.kill_host();
        server.launch().await;
        assert_eq!(
            class.http.get(class.path()).send().await.expect(200).json(),
            before
        );
        assert_eq!(generation(&class).await, guests::generation(1));
    });
}

both!(purge_is_atomic_across_a_crash);
