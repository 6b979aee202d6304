//! A transaction depends on all that the operators of its queries have read, and a query with
//! `include` sees each transaction wholly or not at all.

use oprc_tests::scripted::steps::{call, delete, query, set, store};
use oprc_tests::scripted::{Gate, deploy, index, put, read_function, results, spread, transact};
use oprc_tests::{BackgroundLoad, Class, Server, eventually};
use serde_json::{Value, json};

in_one_and_three_groups!(
    object_that_matches_two_values_is_found_once,
    change_of_what_an_operator_has_read_causes_a_retry,
    included_object_that_is_deleted_or_created_meanwhile_causes_a_retry,
    include_beside_steady_transactions_sees_none_in_part,
);

async fn over_rest(class: &Class, request: &Value) -> Value {
    let call = class.http.post(format!("{}/query", class.path()));
    call.json(request).send().await.expect(200).json()
}

/// Returns the ids on all pages.
async fn ids(class: &Class, mut request: Value) -> Vec<String> {
    let mut ids = Vec::new();
    loop {
        let page = over_rest(class, &request).await;
        let items = page["items"].as_array().unwrap();
        ids.extend(items.iter().map(|it| it["id"].as_str().unwrap().to_owned()));
        if page["next"].is_null() {
            return ids;
        }
        request["after"] = page["next"].clone();
    }
}

async fn object_that_matches_two_values_is_found_once(server: Server) {
    let gate = Gate::new().await;
    for tables in [String::new(), index(&["tags", "n"])] {
        let class = deploy(&server, &gate, &tables).await;
        let objects = spread::<4>(&class).await;
        let tags = [&["a", "b"][..], &["b"], &["b", "c", "a", "b"], &["c"]];
        for (n, (object, tags)) in (1..).zip(objects.iter().zip(tags)) {
            let fields = json!({ "n": n, "tags": tags });
            object.put(&fields).send().await.expect(201);
        }
        let either = json!({ "tags": { "has_any": ["b", "a", "b"] } });
        let expected = [2, 1, 0].map(|number| objects[number].id.as_str());

        for limit in [1, 2, 9] {
            let page = json!({ "where": either, "order": ["-n"], "limit": limit });
            assert_eq!(ids(&class, page).await, expected);
        }
        let skipping = json!({ "where": either, "order": ["-n"], "offset": 2 });
        assert_eq!(ids(&class, skipping).await, expected[2..]);
        let count = json!({ "where": either, "count": true });
        assert_eq!(over_rest(&class, &count).await["count"], 3);
        let sum = json!({ "where": either, "aggregate": { "sum": ["n"] } });
        let groups = json!([{ "key": {}, "count": 3, "sum": { "n": 6 } }]);
        assert_eq!(over_rest(&class, &sum).await["groups"], groups);
    }
}

/// The transaction stores its result, which must be the result after the other write.
async fn change_of_what_an_operator_has_read_causes_a_retry(server: Server) {
    let gate = Gate::new().await;
    let reports = deploy(&server, &gate, "").await;
    let class = deploy(&server, &gate, &index(&["n"])).await;
    let [first, second, missing] = spread(&class).await;
    let all = json!({ "n": { "gte": 0 } });

    for (request, object, change) in [
        // A value of `in` that had no match.
        (
            json!({ "where": { "n": { "in": [1, 5] } } }),
            &missing,
            json!({ "n": 5 }),
        ),
        (
            json!({ "ids": [first.id, missing.id] }),
            &missing,
            json!({ "n": 5 }),
        ),
        // A candidate that the filter has rejected, by a field outside the index.
        (
            json!({ "where": all, "filter": { "cost": 10 } }),
            &second,
            json!({ "cost": 10 }),
        ),
        // A match that `offset` has skipped.
        (
            json!({ "where": all, "offset": 1, "limit": 1 }),
            &first,
            json!({ "n": -1 }),
        ),
        (
            json!({ "where": all, "aggregate": { "sum": ["cost"] } }),
            &second,
            json!({ "cost": 5 }),
        ),
        (
            json!({ "where": all, "aggregate": { "max": ["n"] } }),
            &missing,
            json!({ "n": 9 }),
        ),
    ] {
        for (object, n) in [(&first, 1), (&second, 2)] {
            let fields = json!({ "n": n, "cost": 10 * n });
            object.put(&fields).send().await.ok();
        }
        results(transact(&missing, &[delete()])).await;
        let before = over_rest(&class, &request).await;

        let steps = [query(&class, &request), gate.wait(), store("result")];
        let reply = gate.hold(transact(&reports.object("r"), &steps), async {
            object.patch(&change).send().await.ok();
        });
        let seen = reply.await.expect(200).json();
        let after = over_rest(&class, &request).await;
        assert_ne!(before, after, "{request}");
        assert_eq!(seen[0], after, "{request}");
    }
}

async fn included_object_that_is_deleted_or_created_meanwhile_causes_a_retry(server: Server) {
    let gate = Gate::new().await;
    let posts = deploy(&server, &gate, "").await;
    let accounts = deploy(&server, &gate, "").await;
    let [post, report] = spread(&posts).await;
    let [_, _, author] = spread(&accounts).await;
    put(&post, "author", author.id.as_str()).await.ok();
    put(&author, "name", "Ann").await.ok();
    let include = json!({ "author": { "class": accounts.name, "fields": ["name"] } });
    let request = json!({ "ids": [post.id], "include": include });
    let steps = [query(&posts, &request), gate.wait(), store("result")];

    for (change, expected) in [
        (author.delete(), Value::Null),
        (author.put(&json!({ "name": "Bob" })), json!("Bob")),
    ] {
        let reply = gate.hold(transact(&report, &steps), async {
            change.send().await.ok();
        });
        reply.await.expect(200);
        let item = &report.fields().await["result"]["items"][0];
        assert_eq!(item["id"], post.id);
        let included = item["included"].get("author").unwrap();
        assert_eq!(included.is_null(), expected.is_null(), "{item}");
        assert_eq!(included["fields"]["name"], expected, "{item}");
    }
}

/// Each transaction gives the post another author, and deletes the previous author. The post and
/// its author always have the same `round`.
async fn include_beside_steady_transactions_sees_none_in_part(server: Server) {
    let gate = Gate::new().await;
    let posts = deploy(&server, &gate, &index(&["round"])).await;
    let accounts = deploy(&server, &gate, "").await;
    let [post] = spread(&posts).await;
    let authors = spread::<3>(&accounts).await;
    let include = json!({ "author": { "class": accounts.name, "fields": ["round"] } });
    let requests = [
        json!({ "ids": [post.id], "fields": ["round"], "include": include }),
        json!({ "order": ["round"], "fields": ["round"], "include": include }),
    ];
    let replace = move |round: usize| {
        let (previous, next) = (&authors[(round + 2) % 3], &authors[round % 3]);
        let steps = [
            set("round", round),
            set("author", next.id.as_str()),
            call(next, &[set("round", round)]),
            call(previous, &[delete()]),
        ];
        transact(&post, &steps)
    };
    results(replace(0)).await;
    let mut load = BackgroundLoad::default();
    load.spawn(|stopped| async move {
        for round in (1..).take_while(|_| !stopped.is_over()) {
            results(replace(round)).await;
        }
    });

    let checked_round = |page: &Value| {
        let item = &page["items"][0];
        let author = &item["included"]["author"];
        assert_eq!(author["fields"]["round"], item["fields"]["round"], "{page}");
        item["fields"]["round"].as_u64().unwrap()
    };
    eventually("the queries have overlapped many transactions", || async {
        let mut round = 0;
        for request in requests.iter().cycle().take(20) {
            checked_round(&over_rest(&posts, request).await);
            let seen = results(read_function(&posts, &[query(&posts, request)])).await;
            round = checked_round(&seen[0]);
        }
        (round >= 40).then_some(())
    })
    .await;
    load.stop().await;
}
