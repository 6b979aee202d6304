//! Inboxes, mailboxes and stored outcomes are listed page by page, without arguments and results.

use oprc_tests::{Call, Class, Http, Kind, Object, Reply, Server, both, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::task::JoinHandle;

use crate::access::authorization::{closed, key};
use crate::messaging::async_invocations::{accepted, decided, later};

both!(
    inbox_has_messages_and_asynchronous_calls,
    mailbox_has_the_running_call_and_those_that_wait
);

/// A turn may take this long. Tests cancel it before.
pub(crate) const LONG_TURNS: &str = "[class.limits]\nwall_ms = 60000";

pub(crate) fn keyed(call: Call, key: &str) -> Call {
    call.header("idempotency-key", key)
}

/// Sends a call whose client can wait for a minute. The host cancels it if the task is aborted.
pub(crate) fn in_background(call: Call, key: &str) -> JoinHandle<Reply> {
    tokio::spawn(
        keyed(call, key)
            .header("x-request-timeout-ms", 60_000)
            .send(),
    )
}

/// All items of a listing, read in pages of `limit`. `path` ends with a query.
pub(crate) async fn list(http: &Http, path: &str, limit: usize) -> Vec<Value> {
    let mut items = Vec::new();
    let mut cursor = String::new();
    for _ in 0..20 {
        let page = http
            .get(format!("{path}&limit={limit}{cursor}"))
            .send()
            .await
            .expect(200)
            .json();
        let found = page["items"].as_array().unwrap();
        assert!(found.len() <= limit, "{page}");
        items.extend(found.iter().cloned());
        let Some(next) = page["next"].as_str() else {
            return items;
        };
        cursor = format!("&cursor={next}");
    }
    panic!("{path} does not end: {items:?}");
}

/// Waits until a listing has `count` items, and returns them.
pub(crate) async fn wait_for_items(http: &Http, path: &str, count: usize) -> Vec<Value> {
    eventually(&format!("{path} has {count} items"), || async {
        Some(list(http, path, 1_000).await).filter(|items| items.len() == count)
    })
    .await
}

/// These members of each item.
pub(crate) fn columns(items: &[Value], members: &[&str]) -> Value {
    items
        .iter()
        .map(|item| {
            members
                .iter()
                .map(|member| item[member].clone())
                .collect::<Value>()
        })
        .collect()
}

fn add(object: &Object) -> Call {
    object.method("add").json(&json!({ "by": 1 }))
}

async fn inbox_has_messages_and_asynchronous_calls(server: Server) {
    let http = server.http();
    let class = Class::deploy(&server, "Inbox", guests::mailer(), "").await;
    let sender = Class::deploy(&server, "Sender", guests::mailer(), "")
        .await
        .object("s");
    let read_only = format!("{}/read-only", class.path());
    http.put(&read_only).send().await.expect(204);
    let object = class.object("r");
    for key in ["first", "second"] {
        accepted(&later(keyed(object.method("bump"), key)).send().await);
    }
    // `r2` begins like `r`, and the receivers are in several partitions
    let receivers =
        json!({ "class": class.name, "ids": ["r", "r2", "a", "b", "c"], "first": 0, "count": 1 });
    sender.invoke("send-many", receivers).await.expect(204);

    let of_class = format!("{}/work?state=pending", class.path());
    let all = wait_for_items(&http, &of_class, 7).await;
    for limit in [1, 2, 7] {
        assert_eq!(
            list(&http, &of_class, limit).await,
            all,
            "in pages of {limit}"
        );
    }
    let of_object = format!("{of_class}&object=r");
    let items = list(&http, &of_object, 2).await;
    let from = json!({ "class": sender.class.name, "object": "s" });
    assert_eq!(
        columns(&items, &["object", "method", "sender", "state"]),
        json!([
            ["r", "bump", null, "pending"],
            ["r", "bump", null, "pending"],
            ["r", "note", from, "pending"]
        ])
    );
    assert!(
        items
            .iter()
            .all(|item| item["since_ms"].as_u64() > Some(0) && all.contains(item)),
        "{items:?}"
    );
    assert_eq!(
        items[2]["verbs"],
        json!([]),
        "a message cannot be cancelled"
    );
    assert_eq!(sender.class.work("").await, Vec::<Value>::new());
    let table = server.cli(&["work", "ls", &class.name]).await.ok();
    assert!(
        table.contains("second") && table.contains(&format!("{}/s", sender.class.name)),
        "{table}"
    );

    for query in [
        "limit=0",
        "limit=1001",
        "cursor=AQJh",
        "kind=job",
        "kind=timer",
    ] {
        http.get(format!("{of_class}&{query}"))
            .send()
            .await
            .problem(Code::Invalid);
    }

    let narrowed = http.post(class.path() + "/work/purge?queued=true&object=r");
    narrowed.send().await.problem(Code::Invalid);

    server
        .cli(&["work", "cancel", &class.name, "second"])
        .await
        .ok();
    assert_eq!(
        columns(&class.work("id=first&id=second").await, &["id", "state"]),
        json!([["first", "pending"], ["second", "cancelled"]])
    );
    http.delete(&read_only).send().await.expect(204);
    wait_for_items(&http, &format!("{of_class}&state=running"), 0).await;
    assert_eq!(object.fields().await["n"], 1);
}

async fn mailbox_has_the_running_call_and_those_that_wait(server: Server) {
    let http = server.http();
    let object = Class::deploy(&server, "Mailbox", guests::prober(), LONG_TURNS)
        .await
        .object("o");
    let path = format!("{}/work?object=o&kind=turn", object.class.path());
    let napping = in_background(object.method("nap").json(&json!({ "ms": 55_000 })), "nap");
    server.logged(&["napping", &object.class.name]).await;
    let call = in_background(add(&object), "call");
    wait_for_items(&http, &path, 2).await;
    let write = in_background(object.patch(&json!({ "x": 1 })), "write");
    wait_for_items(&http, &path, 3).await;
    assert_eq!(
        columns(
            &list(&http, &path, 2).await,
            &["invocation", "method", "state"]
        ),
        json!([
            ["nap", "nap", "running"],
            ["call", "add", "pending"],
            ["write", null, "pending"]
        ])
    );
    let full = http
        .get(format!("{path}&limit=3"))
        .send()
        .await
        .expect(200)
        .json();
    assert_eq!(full["next"], Value::Null);

    call.abort();
    let left = wait_for_items(&http, &path, 2).await;
    assert_eq!(columns(&left, &["invocation"]), json!([["nap"], ["write"]]));
    napping.abort();
    write.await.unwrap().ok();
    wait_for_items(&http, &path, 0).await;
    let usage = server
        .cli(&["work", "ls", "--kind=turn", &object.class.name])
        .await
        .fails(1);
    assert!(usage.contains("name the object"), "{usage}");
    http.get("/api/v1/classes/Absent/work")
        .send()
        .await
        .problem(Code::NotFound);
}

#[test]
fn listings_show_states_but_not_the_data_of_other_callers() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(
            &root,
            "Listed",
            guests::prober(),
            "[class.messages]\nattempts = 100",
        )
        .await;
        let scopes = ["read", "write"].map(|action| format!("{action}:{}", class.name));
        let (name, owner) = key(&root, &scopes).await;
        let (_, other) = key(&root, &scopes).await;
        let caller = format!("key:{name}");
        let object = class.through(&owner).object("o");
        keyed(add(&object), "a").send().await.expect(200);
        let refuse = object
            .method("refuse")
            .json(&json!({ "reason": "private", "balance": 1 }));
        keyed(refuse, "b").send().await.problem(Code::FunctionError);
        decided(
            &object.class,
            &accepted(&later(keyed(add(&object), "c")).send().await),
        )
        .await;
        keyed(add(&class.object("o2")), "of-another-object")
            .send()
            .await
            .expect(200);

        let calls = format!("{}/work?object=o&kind=call", class.path());
        let outcomes = list(&other, &format!("{calls}&state=done&state=failed"), 2).await;
        assert_eq!(
            columns(&outcomes, &["invocation", "caller", "state", "version"]),
            json!([
                ["a", caller, "done", 1],
                ["b", caller, "failed", 1],
                ["c", caller, "done", 2],
            ])
        );
        assert!(
            !json!(outcomes).to_string().contains("private"),
            "{outcomes:?}"
        );
        assert_eq!(outcomes[1]["problem"]["code"], "function-error");
        let time = |member: &str| outcomes[0][member].as_u64().unwrap();
        assert_eq!(time("expires_at_ms") - time("ended_at_ms"), 24 * 3_600_000);

        let location = accepted(&later(object.method("explode")).send().await);
        let failing = eventually("an attempt has failed", || async {
            list(&other, &calls, 9)
                .await
                .pop()
                .filter(|call| call["attempts"].as_u64() > Some(0))
        })
        .await;
        assert_eq!(failing["caller"], caller);
        assert_eq!(failing["problem"]["code"], "trap");
        // The client's id of the call contains a hash of the arguments.
        let id = location.rsplit('/').next().unwrap();
        assert!(!failing.to_string().contains(id), "{failing}");
    });
}
