//! A class that sends, writes or stores outcomes without end stops at its limits.
//!
//! The manifests lower these limits, because the defaults take minutes or most of the disk to
//! reach.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::Neighbour;

/// Runs an accident of a class with these limits beside a neighbour, on a server of its own.
fn beside_neighbour(limits: &str, accident: impl AsyncFnOnce(&Server, &Class)) {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = format!("[class.limits]\n{limits}");
        let class = Class::deploy(&server, "Buggy", guests::mailer(), &manifest).await;
        let neighbour = Neighbour::start(&server).await;
        accident(&server, &class).await;
        neighbour.assert_unharmed().await;
    });
}

async fn storage(class: &Class) -> Value {
    eventually("the host reports the usage", || async {
        let reply = class
            .http
            .get(format!("{}/statistics", class.path()))
            .send()
            .await;
        reply.expect(200).json().get("storage").cloned()
    })
    .await
}

/// Waits until the host has refused a commit, and the status names the class with `text`.
async fn wait_for_limit(server: &Server, class: &Class, text: &str) {
    let warning = format!("class {} {text}", class.name);
    eventually("the class is at its limit", || async {
        let metrics = Metrics::of_host(server).await;
        let cluster = class
            .http
            .get("/api/v1/cluster")
            .send()
            .await
            .expect(200)
            .json();
        let is_named = cluster["exceeded_quotas"].to_string().contains(&warning);
        (is_named && metrics.sum("oprc_odgm_limit_refusals_total", &[]) > 0).then_some(())
    })
    .await;
}

async fn set_read_only(server: &Server, class: &Class, state: &str) {
    server
        .cli(&["class", "read-only", &class.name, state])
        .await
        .ok();
}

#[test]
#[ignore = "slow"]
fn messages_that_each_send_two_more_stop_at_the_backlog_limit_and_can_be_purged() {
    beside_neighbour("backlog_max = 200", async |server, class| {
        let object = class.object("1");
        object.invoke("spread", json!([])).await.expect(204);
        wait_for_limit(server, class, "has a backlog").await;
        // The backlog can fall for a moment: a message to another group also counts in its outbox
        // until that is trimmed.
        eventually("a call that sends is refused", || async {
            (object.invoke("spread", json!([])).await.status == 429).then_some(())
        })
        .await;
        let listed = server.cli(&["work", "ls", &class.name]).await.ok();
        assert!(listed.contains("spread"), "{listed}");
        let mistyped = class
            .http
            .post("/api/v1/classes/Mistyped/work/purge?queued=true");
        mistyped.send().await.problem(Code::NotFound);

        set_read_only(server, class, "on").await;
        eventually("the backlog is purged", || async {
            server
                .cli(&["work", "purge", &class.name, "--queued"])
                .await
                .ok();
            (storage(class).await["backlog"] == 0).then_some(())
        })
        .await;
        set_read_only(server, class, "off").await;
        eventually("the class can send again", || async {
            (object.invoke("tick", json!([1, 1])).await.status == 204).then_some(())
        })
        .await;
    });
}

#[test]
#[ignore = "slow"]
fn writes_without_end_stop_at_the_quota_and_the_class_can_delete() {
    beside_neighbour("storage_mib = 16", async |server, class| {
        let hoarder = class.object("hoarder");
        let other = class.object("other");
        hoarder.invoke("hoard", json!([])).await.expect(204);
        wait_for_limit(server, class, "stores").await;
        let problem = other
            .invoke("bump", json!([]))
            .await
            .problem(Code::DiskFull);
        assert_eq!(problem["outcome"], "not-run");
        let described = server.cli(&["class", "describe", &class.name]).await.ok();
        assert!(described.contains("of 16 MiB: only reads"), "{described}");

        eventually("the waiting message is purged", || async {
            server
                .cli(&["work", "purge", &class.name, "--queued"])
                .await
                .ok();
            (storage(class).await["backlog"] == 0).then_some(())
        })
        .await;
        hoarder.delete().send().await.expect(204);
        other.invoke("bump", json!([])).await.expect(204);
    });
}

#[test]
#[ignore = "slow"]
fn keys_without_end_are_refused_and_stored_outcomes_stay() {
    beside_neighbour("outcomes_max = 100", async |server, class| {
        let object = class.object("o");
        let bump = || object.method("bump").json(&json!([]));
        let with_key = |key: u32| bump().header("idempotency-key", key.to_string()).send();
        for key in 0..100 {
            with_key(key).await.expect(204);
        }
        with_key(100).await.problem(Code::Overloaded);
        let later = bump().header("prefer", "respond-async");
        later.send().await.problem(Code::Overloaded);
        let described = server.cli(&["class", "describe", &class.name]).await.ok();
        assert!(described.contains("outcomes 100 of 100"), "{described}");
        let again = with_key(0).await.expect(204);
        assert_eq!(again.header("idempotency-replayed"), Some("true"));
        bump().send().await.expect(204);
        assert_eq!(object.fields().await, json!({ "n": 101 }));
    });
}

#[test]
#[ignore = "slow"]
fn asynchronous_calls_without_end_are_refused_and_accepted_ones_run() {
    beside_neighbour(
        "backlog_max = 50\noutcomes_max = 10",
        async |server, class| {
            let object = class.object("o");
            object.invoke("bump", json!([])).await.expect(204);
            let call_later = || {
                object
                    .method("bump")
                    .json(&json!([]))
                    .header("prefer", "respond-async")
                    .send()
            };
            // The calls wait meanwhile.
            set_read_only(server, class, "on").await;
            for _ in 0..50 {
                call_later().await.expect(202);
            }
            call_later().await.problem(Code::Overloaded);
            set_read_only(server, class, "off").await;
            eventually("all accepted calls have run", || async {
                (object.fields().await == json!({ "n": 51 })).then_some(())
            })
            .await;
        },
    );
}
