//! The replay of a durable turn gets the results that its queries had in the first run, whichever
//! operators they use.

use oprc_tests::scripted::steps::{add, call, query, set};
use oprc_tests::scripted::{Gate, deploy, index, read_function, results, write};
use oprc_tests::{Kind, Server, run};
use serde_json::json;

use super::nested_call_crashes::dies_at;

/// The turn's own call changes the result of each query, and the host dies after that call.
#[test]
fn replay_gets_the_first_result_of_each_operator() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let gate = Gate::new().await;
        let reports = deploy(&server, &gate, "").await;
        let class = deploy(&server, &gate, &(index(&["n"]) + &index(&["tags"]))).await;
        for (id, n, next) in [("a", 1, "b"), ("b", 2, "missing"), ("c", 3, "b")] {
            let fields = json!({ "n": n, "tags": [id], "next": next });
            class.object(id).put(&fields).send().await.expect(201);
        }
        let include = json!({ "next": { "class": class.name, "fields": ["n"] } });
        let aggregate = json!({ "group_by": ["next"], "sum": ["n"], "avg": ["n"], "max": ["n"] });
        let filter = json!({ "$or": [{ "n": 2 }, { "$not": { "next": "b" } }] });
        let queries = [
            json!({ "where": { "n": { "in": [1, 2] } }, "order": ["-n"] }),
            json!({ "where": { "n": { "in": [1, 2] } }, "count": true }),
            json!({ "where": { "tags": { "has_any": ["b", "c"] } }, "fields": ["n"] }),
            json!({ "ids": ["b", "missing", "a"], "fields": ["n"] }),
            json!({ "order": ["n"], "filter": filter }),
            json!({ "order": ["n"], "offset": 1, "limit": 1 }),
            json!({ "order": ["n"], "aggregate": aggregate }),
            json!({ "ids": ["a"], "include": include }),
        ]
        .map(|request| query(&class, &request));
        let before = results(read_function(&reports, &queries)).await;

        let changed = class.object("b");
        let change = call(&changed, &[add("n", 10), set("tags", json!([]))]);
        let steps = [&queries[..], &[change, set("is_done", true)]].concat();
        let turn = write(&reports.object("r"), &steps).header("idempotency-key", "k");
        dies_at(&server, "after-call:1", async || {
            drop(turn.clone().try_send().await);
        })
        .await;

        assert_eq!(results(turn).await, before);
        assert_eq!(changed.fields().await["n"], 12, "the call has run once");
        let after = results(read_function(&reports, &queries)).await;
        for (number, query) in queries.iter().enumerate() {
            assert_ne!(after[number], before[number], "{query}");
        }
    });
}
