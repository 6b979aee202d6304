//! The work of a query is proportional to its page, also after its log was split.

use futures::future::join_all;
use oprc_tests::metrics::Metrics;
use oprc_tests::{Class, Kind, Server, eventually, guests, run};
use oprc_types::limits::DEFAULT_GRID_PARTITIONS;
use serde_json::json;

use crate::objects::queries::{built, guest_condition, index, page};

const OBJECTS: u64 = 100;
const PAGE: u64 = 10;
const PARTITIONS: u64 = DEFAULT_GRID_PARTITIONS as u64;

/// What a host has read for queries.
#[derive(Debug, Clone, Copy)]
struct Cost {
    requests: u64,
    rows: u64,
    objects: u64,
}

impl Cost {
    async fn total(server: &Server) -> Self {
        let metrics = Metrics::of_host(server).await;
        let reads = |kind| metrics.sum("oprc_odgm_query_reads_total", &[("kind", kind)]);
        Self {
            requests: metrics.sum("oprc_odgm_queries_total", &[]),
            rows: reads("row"),
            objects: reads("object"),
        }
    }
}

/// Repeats a query until it costs no more than `expected`. A late or repeated request can add to a
/// single measurement.
async fn costs<F: Future<Output = ()>>(server: &Server, expected: Cost, query: impl Fn() -> F) {
    eventually(&format!("a query costs {expected:?}"), || async {
        let before = Cost::total(server).await;
        query().await;
        let after = Cost::total(server).await;
        let is_expected = after.requests - before.requests == expected.requests
            && after.objects - before.objects == expected.objects
            && (1..=expected.rows).contains(&(after.rows - before.rows));
        is_expected.then_some(())
    })
    .await;
}

#[test]
fn page_needs_one_request_for_each_log() {
    run(async {
        let server = Server::start(Kind::Apart).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Paged", guests::prober(), &index("by-n", &["n"])).await;
        let put = |n: &u64| class.object(format!("o{n}")).put(&json!({ "n": n })).send();
        let numbers: Vec<u64> = (0..OBJECTS).collect();
        for some in numbers.chunks(20) {
            for reply in join_all(some.iter().map(put)).await {
                reply.expect(201);
            }
        }
        built(&class).await;
        check_costs(&server, &class, 1).await;
        eventually("the split begins", || async {
            let split = server.cli(&["cluster", "split", "default/0"]).await;
            (split.code == 0).then_some(())
        })
        .await;
        eventually("the split ends", || async {
            let status = server.cli(&["status", "--output", "json"]).await;
            (status.code == 0 && status.json()["groups"].as_array()?.len() == 2).then_some(())
        })
        .await;
        built(&class).await; // both logs have a leader
        check_costs(&server, &class, 2).await;
    });
}

#[test]
fn search_costs_the_same_among_ten_times_the_objects() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let manifest = index("search", &["name"]) + "words = [\"name\"]";
        let class = Class::deploy(&server, "Person", guests::kv(), &manifest).await;
        let put = |n: &u64| {
            let family = if *n < PAGE { "Quigley" } else { "Lee" };
            let name = json!({ "name": format!("{family}, Benjamín") });
            class.object(format!("o{n}")).put(&name).send()
        };
        // With a rare word, two seeks for each result, and some to begin and end each partition.
        let cost = Cost {
            requests: 1,
            rows: 3 * (PARTITIONS + PAGE),
            objects: PAGE,
        };
        for numbers in [0..OBJECTS, OBJECTS..10 * OBJECTS] {
            for some in numbers.collect::<Vec<_>>().chunks(50) {
                for reply in join_all(some.iter().map(put)).await {
                    reply.expect(201);
                }
            }
            built(&class).await;
            for text in ["benjamin%20q", "ben%20le", "b"] {
                let search = || async {
                    let query = format!("where=name~%3D{text}&limit={PAGE}");
                    assert_eq!(page(&class, &query).await.0.len() as u64, PAGE);
                };
                costs(&server, cost, search).await;
            }
        }
    });
}

#[test]
fn operators_cost_the_same_among_ten_times_the_objects() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let manifest = index("by-author", &["author", "n"]);
        let class = Class::deploy(&server, "Post", guests::kv(), &manifest).await;
        let put = |n: &u64| {
            let fields = json!({ "author": n % 5, "n": n });
            class.object(format!("o{n}")).put(&fields).send()
        };
        let authors = json!({ "in": [0, 2, 4] });
        // A seek for each value in each partition, and then one row for each match that is passed.
        // Reading ahead can double that. An offset takes a second request for the fields of its
        // page, and an aggregate reads the stored JSON of each group's key from one object.
        let cost = |requests: u64, values: u64, matches: u64, objects: u64| Cost {
            requests,
            rows: 2 * (values * PARTITIONS + matches),
            objects,
        };
        let merged = json!({ "where": { "author": authors }, "order": ["n"], "limit": PAGE });
        let skipping = json!({ "where": { "author": 1 }, "order": ["n"], "offset": 15, "limit": 2,
            "fields": ["n"] });
        let covered = json!({ "where": { "author": authors, "n": { "lt": 50 } },
            "aggregate": { "group_by": ["author"], "sum": ["n"] } });
        let cases = [
            (merged, "/items/9/id", json!("o15"), cost(1, 3, PAGE, 0)),
            (skipping, "/items/0/id", json!("o76"), cost(2, 1, 17, 2)),
            (covered, "/groups/1/sum/n", json!(245), cost(1, 3, 30, 3)),
        ];

        for numbers in [0..OBJECTS, OBJECTS..10 * OBJECTS] {
            for some in numbers.collect::<Vec<_>>().chunks(50) {
                for reply in join_all(some.iter().map(put)).await {
                    reply.expect(201);
                }
            }
            built(&class).await;
            for (request, pointer, expected, cost) in &cases {
                let query = || async {
                    let call = class.http.post(format!("{}/query", class.path()));
                    let result = call.json(request).send().await.expect(200).json();
                    assert_eq!(result.pointer(pointer), Some(expected), "{result}");
                };
                costs(&server, *cost, query).await;
            }
        }
    });
}

/// Checks the results and the costs of a page, a count, and the query of a guest.
async fn check_costs(server: &Server, class: &Class, logs: u64) {
    let first_page = || async {
        let (ids, next) = page(class, &format!("where=n%3E%3D20&limit={PAGE}")).await;
        let expected: Vec<_> = (20..20 + PAGE).map(|n| format!("o{n}")).collect();
        assert_eq!((ids, next.is_some()), (expected, true));
    };
    // the first row of each partition, and the next one for each object; the rows have the versions
    let cost = Cost {
        requests: logs,
        rows: PARTITIONS + logs * PAGE,
        objects: 0,
    };
    costs(server, cost, first_page).await;

    let count = || async {
        let path = format!("{}/object-count", class.path());
        let counted = class.http.get(path).send().await.expect(200).json();
        assert_eq!(counted["count"], OBJECTS);
    };
    let cost = Cost {
        requests: logs,
        rows: OBJECTS,
        objects: 0,
    };
    costs(server, cost, count).await;

    let first = guest_condition("n", "less", "3");
    let search = json!({ "class": class.name, "conditions": [first], "order": "-n", "field": "n", "limit": PAGE });
    let guest = || async {
        let found = class.function("search").json(&search).send().await;
        let expected = json!([["o2", "2"], ["o1", "1"], ["o0", "0"]]);
        assert_eq!(found.expect(200).json(), expected);
    };
    let cost = Cost {
        requests: logs,
        rows: 3,
        objects: 3,
    };
    costs(server, cost, guest).await;
}
