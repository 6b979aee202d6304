//! A guest's query that lacks an index is the developer's error, and one hint is enough to fix it.

use futures::{StreamExt as _, stream};
use oprc_tests::{Class, Kind, Reply, Server, embedded, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::FILTER_OBJECTS_MAX;
use serde_json::{Value, json};

use super::queries::{built, index};

embedded!(one_hint_serves_the_count_the_aggregate_and_the_page);

const CANDIDATES_MAX: usize = FILTER_OBJECTS_MAX as usize;

async fn in_guest(class: &Class, request: &Value) -> Reply {
    let arguments = json!([class.name, request.to_string()]);
    let call = class.function("query").json(&arguments);
    call.header("x-request-timeout-ms", 60_000).send().await
}

async fn result_in_guest(class: &Class, request: &Value) -> Value {
    let text = in_guest(class, request).await.expect(200).json();
    serde_json::from_str(text.as_str().unwrap()).unwrap()
}

/// The lines for the manifest in the hint of a problem.
fn hinted_index(problem: &Value) -> String {
    let lines = problem["hint"].as_str().unwrap().lines();
    let lines = lines.skip_while(|line| *line != "[[class.index]]");
    let lines = lines.take_while(|line| line.starts_with('[') || line.contains(" = "));
    let lines: Vec<_> = lines.collect();
    assert!(lines.len() >= 3, "{problem}");
    lines.join("\n")
}

async fn one_hint_serves_the_count_the_aggregate_and_the_page(server: Server) {
    for condition in [
        json!({ "author": "ann" }),
        json!({ "author": { "in": ["ann", "bob"] } }),
        json!({ "tags": { "has_any": ["a", "b"] } }),
    ] {
        let class = Class::deploy(&server, "Post", guests::waiter(), "").await;
        let fields = json!({ "author": "ann", "tags": ["a"], "created": 5 });
        class.object("p").put(&fields).send().await.expect(201);
        let requests = [
            ("count", json!(true)),
            ("aggregate", json!({ "max": ["created"] })),
            ("limit", json!(20)),
        ]
        .map(|(name, value)| json!({ "where": condition, "order": ["-created"], name: value }));

        let mut hints = Vec::new();
        for request in &requests {
            let reply = in_guest(&class, request).await.expect(500);
            hints.push(hinted_index(&reply.problem(Code::MissingIndex)));
        }
        assert!(hints.iter().all(|hint| *hint == hints[0]), "{hints:?}");

        class.redeploy(guests::waiter(), &hints[0]).await.ok();
        built(&class).await;
        let [count, aggregate, page] = &requests;
        assert_eq!(result_in_guest(&class, count).await["count"], 1);
        let groups = &result_in_guest(&class, aggregate).await["groups"];
        assert_eq!(groups[0]["max"]["created"], 5);
        assert_eq!(result_in_guest(&class, page).await["items"][0]["id"], "p");
    }
}

/// An empty page would look as if nothing matched, so the query must fail.
#[test]
#[ignore = "slow"]
fn filter_of_too_many_candidates_names_the_index_to_declare() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest =
            "limits = { wall_ms = 60000, cpu_ms = 10000 }".to_owned() + &index("by-n", &["n"]);
        let class = Class::deploy(&server, "Grown", guests::waiter(), &manifest).await;
        let put = async |n: usize, state: &str| {
            let fields = json!({ "n": n, "state": state });
            let object = class.object(format!("o{n}"));
            object.put(&fields).send().await.expect(201);
        };
        stream::iter(1..CANDIDATES_MAX)
            .for_each_concurrent(64, |n| put(n, "done"))
            .await;
        put(CANDIDATES_MAX + 1, "open").await;

        let open = json!({ "state": "open" });
        let page = json!({ "order": ["n"], "filter": open, "limit": 5 });
        let count = json!({ "order": ["n"], "filter": open, "count": true });
        let found = result_in_guest(&class, &page).await;
        assert_eq!(found["items"][0]["id"], format!("o{}", CANDIDATES_MAX + 1));
        assert_eq!(result_in_guest(&class, &count).await["count"], 1);

        put(CANDIDATES_MAX, "done").await;
        let mut hint = String::new();
        for request in [&count, &page] {
            hint = hinted_index(&in_guest(&class, request).await.problem(Code::MissingIndex));
            let client = class.http.post(format!("{}/query", class.path()));
            let client = client.json(request).header("x-request-timeout-ms", 60_000);
            let problem = client.send().await.problem(Code::Invalid);
            assert_eq!(hinted_index(&problem), hint);
        }

        // A page that is full early examines few candidates.
        let early = json!({ "order": ["n"], "filter": { "state": "done" }, "limit": 5 });
        assert_eq!(
            result_in_guest(&class, &early).await["items"][4]["id"],
            "o5"
        );

        let deployed = class.redeploy(guests::waiter(), &(manifest + &hint)).await;
        deployed.ok();
        built(&class).await;
        let indexed = json!({ "order": ["n"], "where": open, "limit": 5 });
        assert_eq!(
            result_in_guest(&class, &indexed).await["items"],
            found["items"]
        );
    });
}
