//! A transaction runs again if, and only if, a write has changed what it has read.

use futures::future::join_all;
use oprc_tests::metrics::Metrics;
use oprc_tests::scripted::steps::{
    add, ask, call, count, equal, field, find, get, list, query, require_equal, set, sleep, store,
};
use oprc_tests::scripted::{Gate, deploy, index, put, results, spread, transact, write};
use oprc_tests::{BackgroundLoad, Server};
use serde_json::json;

in_one_and_three_groups!(
    each_kind_of_read_is_validated,
    write_beyond_the_reads_causes_no_retry,
    snapshot_query_is_not_validated,
    failure_on_inconsistent_reads_is_retried,
    query_sees_the_commits_that_a_callee_has_seen,
    plain_writers_do_not_starve_a_transaction,
);

/// For each read, an object is created, changed and deleted while the transaction waits.
async fn each_kind_of_read_is_validated(server: Server) {
    let gate = Gate::new().await;
    let words = index(&["name"]) + "words = [\"name\"]\n";
    let indexes = index(&["n"]) + &index(&["tags"]) + &words;
    let class = deploy(&server, &gate, &indexes).await;
    let others = deploy(&server, &gate, "").await;
    let ([reader, _, callee], [_, item]) = (spread(&others).await, spread(&class).await);
    let has = json!({ "where": [["tags", "has", "red"]] });
    let scan = json!({ "where": [["plain", "=", 1]], "scan": true });
    let search = json!({ "where": { "name": { "search": "ben" } }, "count": true });
    let reads = [
        get(&item, "n"),
        list(&class),
        count(&class, &equal("n", 1)),
        find(&class, &json!({ "order": "-n", "field": "n" })),
        find(
            &class,
            &json!({ "where": [["n", "<", 9]], "field": "plain" }),
        ),
        find(&class, &has),
        find(&class, &scan),
        query(&class, &search),
        ask(&callee, "read", &[count(&class, &equal("n", 1))]),
        ask(&callee, "write", &[get(&item, "n")]),
    ];
    let writes = [
        item.put(&json!({ "n": 1, "tags": ["red"], "name": "Ben", "plain": 1 })),
        item.patch(&json!({ "plain": 2 })),
        item.patch(&json!({ "n": 2, "tags": ["blue"], "name": "Al" })),
        item.delete(),
    ];

    for read in reads {
        for change in &writes {
            let held = transact(&reader, &[read.clone(), gate.wait(), store("seen")]);
            let reply = gate.hold(held, async { drop(change.clone().send().await.ok()) });
            let seen = reply.await.expect(200).json();
            let current = results(transact(&reader, std::slice::from_ref(&read))).await;
            assert_eq!(seen, current, "{read}");
        }
    }
    let metrics = Metrics::of_host(&server).await;
    assert!(metrics.sum("oprc_host_turns_retried_total", &[("cause", "conflict")]) > 0);
}

async fn write_beyond_the_reads_causes_no_retry(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["n"])).await;
    let [reader, late, items @ ..] = spread::<14>(&class).await;
    for (n, item) in (10..).zip(&items) {
        put(item, "n", n).await.ok();
    }
    let first_page = json!({ "where": [["n", ">=", 0]], "page": 1, "first_page": true });
    let steps = [
        count(&class, &equal("n", 11)),
        find(&class, &first_page),
        get(&items[2], "n"),
        gate.wait(),
        set("done", true),
    ];

    let reply = gate.hold(transact(&reader, &steps), async {
        put(&late, "n", 99).await.ok();
    });
    let seen = reply.await.expect(200).json();
    assert_eq!(seen, json!([1, [items[0].id], 12]));
    assert_eq!(gate.arrivals(), 1);
}

async fn snapshot_query_is_not_validated(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["n"])).await;
    let [reader, item] = spread(&class).await;
    for (n, snapshot, expected) in [(1, true, 0), (2, false, 1)] {
        let request = json!({ "where": { "n": n }, "count": true, "snapshot": snapshot });
        let steps = [query(&class, &request), gate.wait(), store("seen")];
        let reply = gate.hold(transact(&reader, &steps), async {
            put(&item, "n", n).await.ok();
        });
        let seen = reply.await.expect(200).json();
        assert_eq!(seen, json!([{ "count": expected }]));
    }
}

/// The two objects are equal in each committed state, so the method's check must never fail.
async fn failure_on_inconsistent_reads_is_retried(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, "").await;
    let [left, right, checker] = spread(&class).await;
    let check = [
        get(&left, "n"),
        gate.wait(),
        get(&right, "n"),
        require_equal(),
        set("checked", true),
    ];

    let reply = gate.hold(transact(&checker, &check), async {
        let both = [set("n", 1), call(&right, &[set("n", 1)])];
        results(transact(&left, &both)).await;
    });
    assert_eq!(reply.await.expect(200).json(), json!([1, 1]));
}

/// A hot object serves the next transaction before the previous commit is applied. Each transaction
/// takes a number from such an object, and counts the tickets that the earlier ones have created.
async fn query_sees_the_commits_that_a_callee_has_seen(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["sold"])).await;
    let [till, tickets @ ..] = spread::<31>(&class).await;
    put(&till, "n", 0).await.ok();
    let sell = [
        ask(&till, "write", &[field("n"), add("n", 1)]),
        count(&class, &equal("sold", true)),
        set("sold", true),
    ];

    let sales = tickets
        .iter()
        .map(|ticket| results(transact(ticket, &sell)));
    for seen in join_all(sales).await {
        assert_eq!(seen[0][0], seen[1], "{seen}");
    }
    assert_eq!(till.fields().await["n"], tickets.len());
}

/// The writers change the counted range many times during each run of the transaction.
async fn plain_writers_do_not_starve_a_transaction(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["n"])).await;
    let [reader, items @ ..] = spread::<7>(&class).await;
    let mut load = BackgroundLoad::default();
    for (number, item) in items.iter().cloned().enumerate() {
        put(&item, "n", 0).await.ok();
        load.spawn(|stopped| async move {
            for n in (1..).take_while(|_| !stopped.is_over()) {
                if number % 2 == 0 {
                    put(&item, "n", n).await.ok();
                } else {
                    results(write(&item, &[add("n", 1)])).await;
                }
            }
        });
    }

    let all = json!({ "where": [["n", ">=", 0]] });
    let steps = [count(&class, &all), sleep(50), store("seen")];
    for _ in 0..3 {
        let seen = results(transact(&reader, &steps)).await;
        assert_eq!(seen, json!([items.len()]));
    }
    load.stop().await;
}
