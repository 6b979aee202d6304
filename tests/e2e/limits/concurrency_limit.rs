//! A gateway answers excess calls with 429, and a class that uses its whole limit does not lock out
//! others.

use oprc_tests::{Class, Kind, Object, Server, embedded, eventually, guests};
use oprc_types::error::Code;
use serde_json::json;
use tokio::task::JoinSet;

use crate::limits::call_floods::{FEW_CALLS, SLEEPY, fill_class};

embedded!(
    more_clients_than_slots_get_only_results_and_rejections,
    class_at_its_limit_does_not_lock_out_another
);

/// The 1,200 clients share HTTP/2 connections, because a test process may be limited to 1,024
/// files.
async fn more_clients_than_slots_get_only_results_and_rejections(kind: Kind) {
    const CONNECTIONS: usize = 24;
    const CLIENTS_PER_CONNECTION: usize = 50;
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Many", guests::prober(), SLEEPY).await;
    let object = |class: &Class, number: usize| class.object(format!("o{number}"));
    let mut clients = JoinSet::new();
    for _ in 0..CONNECTIONS {
        let class = class.through(&server.http().multiplexed().await);
        for number in 0..CLIENTS_PER_CONNECTION {
            clients.spawn(add_three_times(object(&class, number)));
        }
    }
    let admitted: u64 = clients.join_all().await.into_iter().sum();
    let mut stored = 0;
    for number in 0..CLIENTS_PER_CONNECTION {
        let value = object(&class, number)
            .invoke("add", json!({ "by": 0 }))
            .await;
        stored += value.expect(200).json().as_u64().unwrap();
    }
    assert!(admitted > 0);
    assert_eq!(
        stored, admitted,
        "admitted calls ran, and rejected calls did not"
    );
}

/// Returns how many of the calls were admitted.
async fn add_three_times(object: Object) -> u64 {
    let mut admitted = 0;
    for _ in 0..3 {
        let add = object.method("add").json(&json!({ "by": 1 }));
        let reply = add.header("x-request-timeout-ms", 120_000).send().await;
        if reply.status == 200 {
            admitted += 1;
        } else {
            reply.problem(Code::Overloaded);
            assert!(reply.header("retry-after").is_some(), "{reply:?}");
        }
    }
    admitted
}

async fn class_at_its_limit_does_not_lock_out_another(kind: Kind) {
    let server = Server::prepare(kind);
    server.tune("max-concurrency", &FEW_CALLS.to_string());
    server.launch().await;
    let _logs_on_panic = server.show_logs_on_panic();
    let busy = Class::deploy(&server, "Busy", guests::prober(), SLEEPY).await;
    let other = Class::deploy(&server, "Other", guests::prober(), "").await;
    let naps = fill_class(&busy).await;

    let added = other.object("o").invoke("add", json!({ "by": 1 })).await;
    added.expect(200);
    for path in ["/healthz", "/api/v1/cluster"] {
        server.http().get(path).send().await.expect(200);
    }
    other.redeploy(guests::prober(), SLEEPY).await.ok();
    let rejected = busy.object("more").invoke("value", json!({})).await;
    rejected.problem(Code::Overloaded);

    drop(naps);
    eventually(
        "the calls of disconnected clients no longer count",
        || async {
            let reply = busy.object("more").invoke("value", json!({})).await;
            (reply.status == 200).then_some(())
        },
    )
    .await;
}
