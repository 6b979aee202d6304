//! The split of a Raft group makes a query neither miss nor repeat an object, between two pages or
//! between the steps of an aggregate.

use std::cell::Cell;

use futures::{StreamExt as _, stream};
use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use serde_json::{Value, json};

use super::queries::{built, index};

/// Deploys a class whose object `oN` has the number N in `n` and `cost`, and N modulo 3 in `kind`.
/// The index lacks `cost`.
async fn deploy_filled(server: &Server, objects: u64) -> Class {
    let manifest = index("by-kind", &["kind", "n"]);
    let class = Class::deploy(server, "Split", guests::kv(), &manifest).await;
    let put = async |n: u64| {
        let fields = json!({ "n": n, "cost": n, "kind": n % 3 });
        let object = class.object(format!("o{n}"));
        object.put(&fields).send().await.expect(201);
    };
    stream::iter(0..objects).for_each_concurrent(64, put).await;
    built(&class).await;
    class
}

/// Splits the group of a partition, and waits until the grid has this number of groups.
async fn split(server: &Server, partition: &str, groups: usize) {
    eventually("the split begins", || async {
        (server.cli(&["cluster", "split", partition]).await.code == 0).then_some(())
    })
    .await;
    eventually("the split ends", || async {
        let status = server.cli(&["status", "--output", "json"]).await;
        (status.code == 0 && status.json()["groups"].as_array()?.len() == groups).then_some(())
    })
    .await;
}

async fn result(class: &Class, request: &Value) -> Value {
    let call = class.http.post(format!("{}/query", class.path()));
    let call = call.json(request).header("x-request-timeout-ms", 60_000);
    call.send().await.expect(200).json()
}

#[test]
fn cursor_continues_after_a_split() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = deploy_filled(&server, 60).await;
        let kinds = json!({ "kind": { "in": [2, 0] } });
        let ids: Vec<_> = (0..60).map(|n| format!("o{}", n * 7 % 70)).collect();

        let mut begun = Vec::new();
        for mut request in [
            json!({ "where": kinds, "order": ["-n"] }),
            json!({ "where": kinds, "order": ["kind", "n"] }),
            json!({ "where": kinds, "order": ["n"], "filter": { "cost": { "gte": 9 } } }),
            json!({ "ids": ids }),
            json!({ "ids": ids, "order": ["-cost"] }),
        ] {
            let all = result(&class, &request).await["items"].take();
            request["limit"] = json!(2);
            request["after"] = result(&class, &request).await["next"].take();
            begun.push((request, all));
        }

        split(&server, "default/0", 2).await;
        for (mut request, all) in begun {
            request["offset"] = json!(1);
            request["limit"] = json!(100);
            let rest = &all.as_array().unwrap()[3..];
            assert!(!rest.is_empty(), "{request}");
            assert_eq!(
                result(&class, &request).await["items"],
                json!(rest),
                "{request}"
            );
        }
    });
}

/// The class has so many objects that a host reads them in several steps. Queries run without a
/// pause during three splits.
#[test]
#[ignore = "slow"]
fn aggregate_counts_each_object_once_during_splits() {
    const OBJECTS: u64 = 24_000;
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = deploy_filled(&server, OBJECTS).await;
        let is_over = Cell::new(false);

        let repeat = async |request: Value, member: &str, expected: Value| {
            while !is_over.get() {
                assert_eq!(
                    result(&class, &request).await[member],
                    expected,
                    "{request}"
                );
            }
            assert_eq!(
                result(&class, &request).await[member],
                expected,
                "{request}"
            );
        };
        let kinds = json!({ "kind": { "in": [0, 1, 2] } });
        let sums = |field: &str| {
            let group = |kind: u64| {
                let sum: u64 = (kind..OBJECTS).step_by(3).sum();
                json!({ "key": { "kind": kind }, "count": OBJECTS / 3, "sum": { field: sum } })
            };
            let aggregate = json!({ "group_by": ["kind"], "sum": [field] });
            let request = json!({ "where": kinds, "aggregate": aggregate });
            repeat(request, "groups", (0..3).map(group).collect())
        };
        let skipping = json!({ "where": kinds, "order": ["n"], "offset": OBJECTS - 1 });
        let last = json!([{ "id": format!("o{}", OBJECTS - 1), "version": 1, "fields": {} }]);
        let splits = async {
            for (groups, partition) in (2..).zip(["default/0", "default/15", "default/0"]) {
                split(&server, partition, groups).await;
            }
            is_over.set(true);
        };
        tokio::join!(
            sums("n"),
            sums("cost"),
            repeat(skipping, "items", last),
            splits
        );
    });
}
