//! A walk runs a query over all objects of a class without an index: over REST, and for `oprc ls`.

use futures::{StreamExt as _, stream};
use oprc_tests::{Class, Cli, Kind, Reply, Server, embedded, eventually, guests, in_terminal, run};
use oprc_types::error::Code;
use oprc_types::limits::{PAGE_ITEMS_MAX, WALK_STEP_OBJECTS_MAX};
use serde_json::{Value, json};

embedded!(
    limit_ends_a_step_and_the_cursor_continues_the_walk,
    ls_pages_through_conditions_that_no_index_serves,
    ls_prints_groups_with_exact_numbers_and_harmless_text
);

/// A walk over this many objects has two steps.
pub(crate) const MANY: u64 = WALK_STEP_OBJECTS_MAX as u64 + 50;

fn id(n: u64) -> String {
    format!("o{n:05}")
}

/// Deploys a class on a grid of its own. Each object has its number in `n`, the negative number in
/// `minus`, and the number modulo 3 in `kind`.
pub(crate) async fn deploy_numbers(server: &Server, objects: u64) -> Class {
    let grid = "grid = { partitions = 4, replicas = 1 }";
    let class = Class::deploy(server, "Walked", guests::kv(), grid).await;
    let put = async |n: u64| {
        let fields = json!({ "n": n, "minus": -n.cast_signed(), "kind": n % 3 });
        class.object(id(n)).put(&fields).send().await.expect(201);
    };
    stream::iter(0..objects).for_each_concurrent(64, put).await;
    class
}

async fn post(class: &Class, parameters: &str, query: &Value, cursor: &Value) -> Reply {
    let call = class
        .http
        .post(format!("{}/walk{parameters}", class.path()));
    let body = json!({ "query": query, "cursor": cursor });
    call.json(&body).send().await
}

async fn step(class: &Class, query: &Value, cursor: &Value) -> Value {
    post(class, "", query, cursor).await.expect(200).json()
}

/// All steps of a walk.
async fn walk(class: &Class, query: Value) -> Vec<Value> {
    let mut steps = Vec::new();
    let mut cursor = Value::Null;
    loop {
        let step = step(class, &query, &cursor).await;
        cursor = step["next"].clone();
        steps.push(step);
        if cursor.is_null() {
            return steps;
        }
    }
}

/// The numbers in the ids of a page.
fn numbers(page: &Value) -> Vec<u64> {
    let number = |item: &Value| item["id"].as_str().unwrap()[1..].parse().unwrap();
    let items = page["items"].as_array().unwrap();
    items.iter().map(number).collect()
}

fn numbers_by_step(steps: &[Value]) -> Vec<Vec<u64>> {
    steps.iter().map(|step| numbers(&step["result"])).collect()
}

/// Runs `oprc ls` with flags that spaces separate.
async fn ls(server: &Server, class: &Class, flags: &str) -> Cli {
    let line = format!("ls {} {flags}", class.name);
    let words: Vec<_> = line.split_whitespace().collect();
    server.cli(&words).await
}

/// The numbers on each page of `oprc ls`.
async fn ls_pages(server: &Server, class: &Class, flags: &str) -> Vec<Vec<u64>> {
    let mut pages = Vec::new();
    let mut cursor = String::new();
    loop {
        let flags = format!("{flags} --output json {cursor}");
        let page = ls(server, class, &flags).await.json();
        pages.push(numbers(&page));
        match page["next"].as_str() {
            Some(next) => cursor = format!("--cursor {next}"),
            None => return pages,
        }
    }
}

async fn limit_ends_a_step_and_the_cursor_continues_the_walk(server: Server) {
    let class = deploy_numbers(&server, 20).await;
    let query = json!({ "where": { "kind": 0 }, "limit": 3 });
    let steps = walk(&class, query.clone()).await;
    let expected = [vec![0, 3, 6], vec![9, 12, 15], vec![18]];
    assert_eq!(numbers_by_step(&steps), expected);
    let examined: Vec<_> = steps.iter().map(|step| &step["examined"]).collect();
    assert_eq!(json!(examined), json!([7, 16, 20]));

    let cursor = &steps[0]["next"];
    assert_eq!(step(&class, &query, cursor).await, steps[1], "a retry");
    let parameters = "?after_id=o00006&where=n%3C15";
    let later = post(&class, parameters, &query, &Value::Null).await;
    assert_eq!(numbers(&later.expect(200).json()["result"]), [9, 12]);

    let text = cursor.as_str().unwrap();
    for (query, cursor) in [
        (query.clone(), json!(text[..text.len() - 4])),
        (query.clone(), json!(text.to_lowercase())),
        (query.clone(), json!("!")),
        (json!({ "count": true }), cursor.clone()),
        (json!({ "order": ["n"] }), cursor.clone()),
        (json!({ "offset": 1 }), Value::Null),
        (json!({ "limit": PAGE_ITEMS_MAX + 1 }), Value::Null),
    ] {
        let reply = post(&class, "", &query, &cursor).await;
        reply.problem(Code::Invalid);
    }
}

/// No index and no scan serves ranges on two fields, so `oprc ls` walks even a small class.
async fn ls_pages_through_conditions_that_no_index_serves(server: Server) {
    let class = deploy_numbers(&server, 20).await;
    let ranges = "--where n>=4 --where minus>-9";
    let pages = async |flags: &str| ls_pages(&server, &class, flags).await;
    assert_eq!(
        pages(&format!("{ranges} --limit 3")).await,
        [vec![4, 5, 6], vec![7, 8]]
    );
    assert_eq!(
        pages(&format!("{ranges} --order kind,-n --limit 2")).await,
        [vec![6, 7], vec![4, 8], vec![5]]
    );
    let counted = ls(&server, &class, &format!("{ranges} --count --output json")).await;
    assert_eq!(counted.json(), json!({ "count": 5, "more": false }));

    let filter = r#"--filter {"$or":[{"n":2},{"$not":{"n":{"lt":18}}}]}"#;
    assert_eq!(
        pages(&format!("{filter} --limit 2")).await,
        [vec![2, 18], vec![19]]
    );
    let counted = ls(&server, &class, &format!("{filter} --count")).await;
    assert_eq!(counted.ok(), "3\n");

    // A walk prints the same document as a query.
    let raw = class.object(id(4)).field("PUT", "raw").octets(&b"\xff"[..]);
    raw.send().await.ok();
    let shown = "--field raw --field n --field none --limit 1 --output json";
    let walked = ls(&server, &class, &format!("{ranges} {shown}")).await;
    let queried = ls(&server, &class, &format!("--where n=4 {shown}")).await;
    assert_eq!(walked.json()["items"], queried.json()["items"]);

    for (flags, code, message) in [
        (r#"--filter {"n":{"like":1}}"#, 1, "like"),
        ("--filter n=1", 2, "a filter is JSON"),
        ("--sum n --order minus", 1, "not in its result"),
        ("--sum n --field n", 2, "cannot be used with"),
        ("o --sum n", 2, "cannot be used with"),
        ("--order n --cursor id.bzE", 1, "cursor"),
    ] {
        let error = ls(&server, &class, flags).await.fails(code);
        assert!(error.contains(message), "{flags}: {error}");
    }
}

async fn ls_prints_groups_with_exact_numbers_and_harmless_text(server: Server) {
    let class = Class::deploy(&server, "Grouped", guests::kv(), "").await;
    for (n, (status, total)) in (0..).zip([
        ("open", json!(9_007_199_254_740_993_u64)),
        ("open", json!(0.1)),
        ("a\n\u{1b}[2J", json!(2)),
    ]) {
        let fields = json!({ "n": n, "status": status, "total": total });
        class.object(id(n)).put(&fields).send().await.expect(201);
    }
    let expected = r#"status          count  sum(total)          min(total)
open            2      9007199254740993.1  0.1
"a\n\u001b[2J"  1      2                   2
"#;
    // The two ranges need a walk.
    for conditions in ["", "--where n>=0 --where total>0"] {
        let flags = format!("{conditions} --group-by status --sum total --min total");
        let table = ls(&server, &class, &format!("{flags} --order -count")).await;
        assert_eq!(table.ok(), expected);
        let flags = format!("{flags} --order -sum(total) --limit 1 --output json");
        assert_eq!(
            ls(&server, &class, &flags).await.ok().trim(),
            r#"{"groups":[{"key":{"status":"open"},"count":2,"sum":{"total":9007199254740993.1},"min":{"total":0.1}}]}"#
        );
    }
    let all = ls(&server, &class, "--avg n --max n").await;
    assert_eq!(all.ok(), "count  avg(n)  max(n)\n3      1       2\n");
}

#[test]
#[ignore = "slow"]
fn large_class_is_walked_on_one_group_across_splits_and_on_three_groups() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = deploy_numbers(&server, MANY).await;
        check_steps(&class).await;
        check_ls(&server, &class).await;

        let mut begun = Vec::new();
        for query in [sums(), highest(), json!({ "where": { "n": MANY - 1 } })] {
            begun.push((walk(&class, query.clone()).await, query));
        }
        split(&server, &class).await;
        split(&server, &class).await;
        for (steps, query) in begun {
            assert_eq!(step(&class, &query, &steps[0]["next"]).await, steps[1]);
        }

        check_steps(&class).await;
        check_ls(&server, &class).await;
    });
}

fn sums() -> Value {
    json!({ "aggregate": { "group_by": ["kind"], "sum": ["n"] } })
}

/// The result of [`sums`].
fn expected_sums() -> Value {
    let group = |kind: u64| {
        let numbers = (kind..MANY).step_by(3);
        let (count, sum) = (numbers.clone().count(), numbers.sum::<u64>());
        json!({ "key": { "kind": kind }, "count": count, "sum": { "n": sum } })
    };
    json!({ "groups": (0..3).map(group).collect::<Vec<_>>() })
}

/// Its three objects come from both steps.
fn highest() -> Value {
    json!({ "where": { "n": { "lte": WALK_STEP_OBJECTS_MAX } }, "order": ["minus"], "limit": 3 })
}

async fn check_steps(class: &Class) {
    let steps = walk(class, json!({ "where": { "n": MANY - 1 } })).await;
    assert_eq!(numbers_by_step(&steps), [vec![], vec![MANY - 1]]);
    assert_eq!(steps[0]["examined"], WALK_STEP_OBJECTS_MAX);
    assert_eq!(steps[1]["examined"], MANY);

    let steps = walk(class, highest()).await;
    let first = WALK_STEP_OBJECTS_MAX as u64;
    assert_eq!(steps[0]["result"], Value::Null);
    assert_eq!(numbers(&steps[1]["result"]), [first, first - 1, first - 2]);

    let steps = walk(class, sums()).await;
    assert_eq!(steps[1]["result"], expected_sums());
    let other = json!({ "aggregate": { "group_by": ["kind"], "sum": ["minus"] } });
    let reply = post(class, "", &other, &steps[0]["next"]).await;
    reply.problem(Code::Invalid);
}

async fn check_ls(server: &Server, class: &Class) {
    let last = MANY - 1;
    let pages = async |flags: &str| ls_pages(server, class, flags).await;
    assert_eq!(pages(&format!("--where n={last}")).await, [[last]]);
    let of_kind: Vec<_> = (1..MANY).step_by(3).collect();
    assert_eq!(pages("--where kind=1 --limit 1500").await.concat(), of_kind);
    let counted = ls(server, class, "--where kind=1 --count").await;
    assert_eq!(counted.ok().trim(), of_kind.len().to_string());
    let groups = ls(server, class, "--group-by kind --sum n --output json").await;
    assert_eq!(groups.json(), expected_sums());

    let highest = ls(server, class, "--order -n --limit 2 --output json").await;
    assert_eq!(numbers(&highest.json()), [last, last - 1]);
    let beyond = format!("--order -n --cursor rank.{PAGE_ITEMS_MAX}");
    let error = ls(server, class, &beyond).await.fails(1);
    assert!(error.contains("only the first 1000 objects"), "{error}");

    let url = server.url();
    let args = ["ls", &class.name, "--sum", "n", "--server", &url];
    let screen = in_terminal(&args, server.scratch(), &[]).await;
    assert!(screen.contains(" objects"), "a progress bar: {screen}");
    assert!(screen.contains(&(0..MANY).sum::<u64>().to_string()));
}

async fn group_count(server: &Server) -> Option<usize> {
    let status = server.cli(&["status", "--output", "json"]).await;
    (status.code == 0).then(|| status.json()["groups"].as_array().unwrap().len())
}

/// Splits the group that has the first partition of the class.
async fn split(server: &Server, class: &Class) {
    let before = eventually("the cluster has a status", || group_count(server)).await;
    let partition = format!("{}/0", class.name);
    eventually("the split begins", || async {
        (server.cli(&["cluster", "split", &partition]).await.code == 0).then_some(())
    })
    .await;
    eventually("the split ends", || async {
        (group_count(server).await? > before).then_some(())
    })
    .await;
}
