//! A query sees the values and the order that methods see, also where an object stores nothing.

use oprc_tests::{Class, Server, both, embedded, encode, eventually, guests};
use oprc_types::error::Code;
use oprc_types::limits::{INDEX_LIST_ELEMENTS_MAX, INDEX_VALUE_BYTES_MAX};
use serde_json::{Value, json};

use super::expiry_of_values::{in_hours, write_expiring};
use super::queries::{built, find, index};
use crate::streams::web_sockets::Socket;

both!(live_query_follows_defaults_and_declared_orders);
embedded!(
    added_and_deleted_fields_have_their_defaults,
    computed_values_are_stored_before_a_query_needs_them,
    computed_members_are_stored_before_a_query_needs_them,
    #[ignore = "merge: takes seconds of processor time"]
    computed_members_of_many_objects_are_found_beside_writers,
    expired_field_has_its_default,
    long_values_are_exact_or_refused,
    default_is_a_value_in_a_unique_index,
    list_fails_no_query_for_other_objects
);

const READONLY: &str = "readonly = ['ids']\n";

fn indexes(fields: &[&str]) -> String {
    let indexes = fields.iter().map(|field| index(field, &[field]));
    READONLY.to_owned() + &indexes.collect::<String>()
}

async fn put(class: &Class, id: &str, fields: Value) {
    class.object(id).put(&fields).send().await.ok();
}

async fn added_and_deleted_fields_have_their_defaults(server: Server) {
    for manifest in [indexes(&[]), indexes(&["level", "price", "tags"])] {
        let class = Class::deploy(&server, "Task", guests::kv(), "").await;
        put(&class, "old", json!({ "title": "a" })).await;
        let deployed = class.redeploy(guests::initial_values(), &manifest).await;
        deployed.ok();
        put(
            &class,
            "a",
            json!({ "level": "high", "price": "9.99", "tags": [] }),
        )
        .await;
        put(&class, "b", json!({ "level": "low", "price": "100" })).await;

        for (condition, expected) in [
            ("level=medium", &["old"][..]),
            ("level>low", &["old", "a"]),
            ("level=null", &[]),
            ("price=10", &["old"]),
            ("price<\"20\"", &["a", "old"]),
            ("tags@=new", &["b", "old"]),
        ] {
            let found = find(&class, &[condition], "", 1).await;
            assert_eq!(found, expected, "{condition}");
        }
        assert_eq!(find(&class, &[], "-price", 1).await, ["b", "old", "a"]);

        class.object("a").field("DELETE", "level").send().await.ok();
        assert_eq!(find(&class, &["level=medium"], "", 1).await, ["a", "old"]);

        let misspelt = format!("{}/objects?where={}", class.path(), encode("level=hihg"));
        let problem = class.http.get(misspelt).send().await.problem(Code::Invalid);
        assert!(problem["hint"].to_string().contains("high"), "{problem}");
    }
}

async fn computed_values_are_stored_before_a_query_needs_them(server: Server) {
    for manifest in [indexes(&[]), indexes(&["serial"])] {
        let class = Class::deploy(&server, "Task", guests::kv(), "").await;
        put(&class, "c", json!({ "title": "old" })).await;
        let deployed = class.redeploy(guests::initial_values(), &manifest).await;
        deployed.ok();
        put(&class, "b", json!({ "title": "written directly" })).await;
        assert_eq!(find(&class, &["serial>a"], "", 1).await, ["b", "c"]);

        // The querying method's own object lacks the field too.
        put(&class, "a", json!({ "title": "own" })).await;
        let request = json!({ "order": ["-serial"], "scan": true }).to_string();
        let own = class.object("a");
        let found = own.invoke("find-in-turn", json!([class.name, request]));
        assert_eq!(found.await.expect(200).json(), json!(["c", "b", "a"]));

        // Its query returns a computed field that is in no index.
        put(&class, "e", json!({ "serial": "e" })).await;
        let request = json!({ "where": { "serial": "e" }, "fields": ["label"], "scan": true });
        let own = class.object("e");
        let found = own.invoke("find-in-turn", json!([class.name, request.to_string()]));
        assert_eq!(found.await.expect(200).json(), json!(["e"]));

        put(&class, "d", json!({ "serial": "x" })).await;
        let path = format!("{}/objects?where=serial%3Dx&field=label", class.path());
        let page = class.http.get(path).send().await.expect(200).json();
        assert_eq!(page["items"][0]["fields"], json!({ "label": "d" }));
    }
}

async fn computed_members_are_stored_before_a_query_needs_them(server: Server) {
    let incomplete = json!({ "serial": "", "label": "", "meta": {} });
    for index in [String::new(), index("by-id", &["meta#/id"])] {
        let manifest = format!("{READONLY}{index}");
        let class = Class::deploy(&server, "Task", guests::kv(), "").await;
        put(&class, "c", incomplete.clone()).await;
        let deployed = class.redeploy(guests::initial_values(), &manifest).await;
        deployed.ok();
        put(&class, "b", incomplete.clone()).await;
        assert_eq!(find(&class, &["meta#/id>a"], "", 1).await, ["b", "c"]);

        // The querying method's own object lacks the member too.
        put(&class, "a", incomplete.clone()).await;
        let request = json!({ "order": ["-meta#/id"], "scan": true }).to_string();
        let own = class.object("a");
        let found = own.invoke("find-in-turn", json!([class.name, request]));
        assert_eq!(found.await.expect(200).json(), json!(["c", "b", "a"]));

        // The query only returns the field.
        put(
            &class,
            "d",
            json!({ "serial": "x", "label": "", "meta": {} }),
        )
        .await;
        let path = format!("{}/objects?where=serial%3Dx&field=meta", class.path());
        let page = class.http.get(path).send().await.expect(200).json();
        assert_eq!(page["items"][0]["fields"], json!({ "meta": { "id": "d" } }));
    }
}

async fn computed_members_of_many_objects_are_found_beside_writers(server: Server) {
    let manifest = READONLY.to_owned() + &index("by-id", &["meta#/id"]);
    let class = Class::deploy(&server, "Task", guests::initial_values(), &manifest).await;
    let ids: Vec<_> = (0..300).map(|number| format!("t{number:03}")).collect();
    let incomplete = json!({ "serial": "", "label": "", "meta": {} });
    for id in &ids {
        put(&class, id, incomplete.clone()).await;
    }

    let remove_members_again = async {
        for id in ids.iter().rev() {
            put(&class, id, incomplete.clone()).await;
        }
    };
    let query = find(&class, &["meta#/id>t"], "", 50);
    let (found, ()) = tokio::join!(query, remove_members_again);
    assert_eq!(found, ids);
    assert_eq!(find(&class, &["meta#/id>t"], "", 1_000).await, ids);
}

async fn expired_field_has_its_default(server: Server) {
    let manifest = indexes(&["level"]);
    let class = Class::deploy(&server, "Task", guests::initial_values(), &manifest).await;
    let task = class.object("a");
    put(&class, "a", json!({ "title": "a" })).await;
    write_expiring(&task, "level", json!("high"), in_hours(1)).await;
    assert_eq!(find(&class, &["level=high"], "", 1).await, ["a"]);

    // No timer can delete the field while the class is read-only.
    write_expiring(&task, "level", json!("high"), in_hours(0) + 3_000).await;
    let read_only = format!("{}/read-only", class.path());
    class.http.put(&read_only).send().await.expect(204);
    eventually("the field has expired", || async {
        task.fields().await.get("level").is_none().then_some(())
    })
    .await;
    assert_eq!(find(&class, &["level=medium"], "", 1).await, ["a"]);
    assert_eq!(find(&class, &[], "level", 1).await, ["a"]);
    assert!(find(&class, &["level=high"], "", 1).await.is_empty());
}

async fn long_values_are_exact_or_refused(server: Server) {
    let class = Class::deploy(&server, "Post", guests::kv(), "").await;
    let text = |bytes: usize, end: &str| "x".repeat(bytes - 1) + end;
    let fans = |count: usize| (0..count).collect::<Vec<_>>();
    let old = json!({ "text": text(70_000, "b"), "fans": fans(INDEX_LIST_ELEMENTS_MAX + 5) });
    put(&class, "a", old).await;
    put(&class, "b", json!({ "text": text(70_000, "a") })).await;
    let manifest = index("text", &["text"]) + &index("fans", &["fans"]);
    class.redeploy(guests::kv(), &manifest).await.ok();
    built(&class).await;

    let longest = text(INDEX_VALUE_BYTES_MAX, "z");
    let most = fans(INDEX_LIST_ELEMENTS_MAX);
    put(&class, "c", json!({ "text": longest, "fans": most })).await;
    put(
        &class,
        "d",
        json!({ "text": text(INDEX_VALUE_BYTES_MAX, "y") }),
    )
    .await;
    put(&class, "list", json!({ "text": ["x"] })).await;
    assert_eq!(
        find(&class, &["text^=x"], "", 9).await,
        ["b", "a", "d", "c"]
    );
    assert_eq!(find(&class, &["text>xy"], "", 1).await, [""; 0]);
    assert_eq!(
        find(&class, &[&format!("text={longest}")], "", 1).await,
        ["c"]
    );
    assert_eq!(find(&class, &["text=null"], "", 1).await, [""; 0]);
    assert_eq!(find(&class, &["fans@=9999"], "", 1).await, ["a", "c"]);

    for (field, value) in [
        ("text", json!(text(INDEX_VALUE_BYTES_MAX + 1, "z"))),
        ("fans", json!(fans(INDEX_LIST_ELEMENTS_MAX + 1))),
    ] {
        let write = || class.object("e").put(&json!({ field: value }));
        let problem = write().send().await.problem(Code::PayloadTooLarge);
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.starts_with(field), "{problem}");
    }
    let restored = class.object("e").put(&json!({ "text": text(70_000, "c") }));
    restored
        .header("prefer", "handling=lenient")
        .send()
        .await
        .ok();
}

async fn default_is_a_value_in_a_unique_index(server: Server) {
    let manifest = indexes(&["level"]) + "unique = true\n";
    let class = Class::deploy(&server, "Task", guests::initial_values(), &manifest).await;
    put(&class, "a", json!({ "title": "a" })).await;
    for fields in [json!({ "title": "b" }), json!({ "level": "medium" })] {
        let refused = class.object("b").put(&fields).send().await;
        refused.problem(Code::UniqueViolation);
    }
    let by_method = class.object("b").invoke("see", json!([])).await;
    by_method.problem(Code::UniqueViolation);
    assert_eq!(find(&class, &["level=medium"], "", 1).await, ["a"]);

    // The expiry would give the object the default as well.
    let expiring =
        json!({ "fields": { "level": "low" }, "expires_at_ms": { "level": in_hours(1) } });
    let request = class.http.patch(class.object("b").path()).json(&expiring);
    let problem = request.send().await.problem(Code::Invalid).to_string();
    assert!(problem.contains("level cannot expire"), "{problem}");

    let plain = indexes(&["level"]);
    class.redeploy(guests::initial_values(), &plain).await.ok();
    write_expiring(&class.object("b"), "level", json!("low"), in_hours(1)).await;
    let refused = class.redeploy(guests::initial_values(), &manifest).await;
    let problem = refused.problem(Code::Conflict).to_string();
    assert!(problem.contains("/b expires"), "{problem}");
}

async fn list_fails_no_query_for_other_objects(server: Server) {
    let class = Class::deploy(&server, "Post", guests::kv(), &index("tag", &["tag"])).await;
    put(&class, "untagged", json!({ "title": "a" })).await;
    put(&class, "list", json!({ "tag": ["x"] })).await;
    assert_eq!(find(&class, &["tag=x"], "", 1).await, [""; 0]);
    put(&class, "single", json!({ "tag": "x" })).await;
    assert_eq!(find(&class, &["tag=x"], "", 1).await, ["single"]);
}

async fn live_query_follows_defaults_and_declared_orders(server: Server) {
    let manifest = indexes(&["level", "price", "seen"]) + &index("by-id", &["meta#/id"]);
    for (request, entering) in [
        (
            json!({ "where": { "seen": false } }),
            json!({ "title": "" }),
        ),
        (
            json!({ "where": { "price": { "lt": "100" } } }),
            json!({ "price": "20" }),
        ),
        (
            json!({ "where": { "level": { "gt": "low" } } }),
            json!({ "level": "high" }),
        ),
        (
            json!({ "where": { "meta#/id": "a" } }),
            json!({ "serial": "", "label": "", "meta": {} }),
        ),
    ] {
        let class = Class::deploy(&server, "Task", guests::initial_values(), &manifest).await;
        built(&class).await;
        let payload = json!([class.name, request.to_string()]);
        let call = json!({ "class": class.name, "method": "ids", "payload": payload });
        let mut socket = Socket::try_open(&class.http, &[]).await.unwrap();
        socket.send(&json!({ "id": "s", "live": call })).await;
        assert_eq!(socket.next().await["data"]["result"], json!([]));

        put(&class, "a", entering).await;
        assert_eq!(socket.next().await["data"]["result"], json!(["a"]));
    }
}
