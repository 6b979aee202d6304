//! `wasi:keyvalue` reads and writes the fields of the object, with their rules and limits. A guest
//! gets its mistakes as errors.

use oprc_tests::{Class, Kind, Object, Server, embedded, guests, run_on};
use oprc_types::limits::{
    FIELD_KEY_BYTES_MAX, FIELD_VALUE_BYTES_MAX, OBJECT_ID_BYTES_MAX, PAGE_ITEMS_MAX,
};
use serde_json::{Value, json};

embedded!(
    keys_are_fields,
    swap_fails_if_the_value_has_changed,
    unusable_store_is_an_error,
    read_only_method_cannot_write,
    limits_of_fields_apply,
    keys_are_listed_in_pages,
    older_version_works
);

#[test]
fn function_that_a_method_waits_for_only_reads() {
    run_on(Kind::Embedded, |server| async move {
        let class = Class::deploy(&server, "Keyvalue", guests::keeper(), "").await;
        let caller = Class::deploy(&server, "Call", guests::caller(), "").await;
        let payload = json!(["bucket", [{ "set": ["a", "1"] }, { "exists": "a" }]]).to_string();
        let call = json!({ "class": class.name, "function": "run", "payload": payload });
        let reply = caller.object("o").invoke("ask-function", call).await;
        let result = reply.expect(200).json();
        let lines: Vec<String> = serde_json::from_str(result.as_str().unwrap()).unwrap();
        assert!(lines[0].contains("a method waits for it"), "{lines:?}");
        assert_eq!(lines[1], "false");
    });
}

/// What each of the steps gives.
async fn run(object: &Object, steps: Value) -> Vec<String> {
    let lines = object
        .invoke("run", json!(["default", steps]))
        .await
        .expect(200)
        .json();
    serde_json::from_value(lines).unwrap()
}

/// What each of the steps gives in a function.
async fn run_function(class: &Class, name: &str, store: &str, steps: &Value) -> Vec<String> {
    let call = class.function(name).json(&json!([store, steps]));
    serde_json::from_value(call.send().await.expect(200).json()).unwrap()
}

async fn keys_are_fields(server: Server) {
    let class = Class::deploy(&server, "Keyvalue", guests::keeper(), "").await;
    let object = class.object("o");
    let bucket = class.object("bucket");
    for object in [&object, &bucket] {
        object.put(&json!({ "a": 1, "n": 40 })).send().await.ok();
    }
    for (step, line) in [
        (json!({ "get": "a" }), "some 1"),
        (json!({ "set": ["b", "2"] }), "ok"),
        (json!({ "exists": "b" }), "true"),
        (json!({ "increment": ["n", 2] }), "42"),
        (json!({ "list-keys": null }), "a,b,n"),
        (json!({ "delete": "a" }), "ok"),
        (json!({ "delete": "a" }), "ok"),
        (json!({ "get": "a" }), "none"),
        (json!({ "exists": "a" }), "false"),
        (json!({ "set-many": [["c", "3"], ["d", "4"]] }), "ok"),
        (json!({ "get-many": ["c", "x"] }), "c some 3,x none"),
        (json!({ "delete-many": ["c", "x"] }), "ok"),
        (json!({ "list-keys": "b" }), "d,n"),
    ] {
        assert_eq!(run(&object, json!([step])).await, [line], "{step}");
        let lines = run_function(&class, "run", "bucket", &json!([step])).await;
        assert_eq!(lines, [line], "{step} in a function");
    }
    assert_eq!(bucket.fields().await, object.fields().await);
    assert_eq!(object.fields().await, json!({ "b": 2, "d": 4, "n": 42 }));
}

async fn swap_fails_if_the_value_has_changed(server: Server) {
    let class = Class::deploy(&server, "Keyvalue", guests::keeper(), "").await;
    let object = class.object("o");
    let steps = json!([
        { "swap": ["k", null, "1"] },
        { "swap": ["k", null, "2"] },
        { "swap": ["k", "3", "4"] },
        { "swap": ["other", "5", "6"] },
    ]);
    let lines = [
        "swapped",
        "swapped",
        "changed to 3, swapped",
        "changed to 5, swapped",
    ];
    assert_eq!(run_function(&class, "run", "bucket", &steps).await, lines);
    assert_eq!(run(&object, steps).await, lines);
    assert_eq!(class.object("bucket").fields().await, object.fields().await);
    assert_eq!(object.fields().await, json!({ "k": 4, "other": 6 }));
}

async fn unusable_store_is_an_error(server: Server) {
    let class = Class::deploy(&server, "Keyvalue", guests::keeper(), "").await;
    let steps = json!([{ "set": ["a", "1"] }]);
    for (store, line) in [
        ("", "ok"),
        ("default", "ok"),
        ("Default", "no-such-store"),
        ("x", "no-such-store"),
    ] {
        let lines = class
            .object("o")
            .invoke("run", json!([store, steps]))
            .await
            .expect(200)
            .json();
        assert_eq!(lines, json!([line]), "{store:?}");
    }
    for store in ["", "default"] {
        let lines = run_function(&class, "run", store, &steps).await;
        assert_eq!(lines, ["no-such-store"], "a method needs its transaction");
    }
    assert_eq!(
        run_function(&class, "run", &"x".repeat(OBJECT_ID_BYTES_MAX), &steps).await,
        ["ok"]
    );
    assert_eq!(
        run_function(&class, "run", &"x".repeat(OBJECT_ID_BYTES_MAX + 1), &steps).await,
        ["no-such-store"]
    );
}

async fn read_only_method_cannot_write(server: Server) {
    let class = Class::deploy(
        &server,
        "Keyvalue",
        guests::keeper(),
        "readonly = [\"peek\"]",
    )
    .await;
    let object = class.object("o");
    object.put(&json!({ "n": 1 })).send().await.ok();
    let writes = json!([
        { "set": ["a", "1"] },
        { "set-many": [["a", "1"]] },
        { "delete": "n" },
        { "delete-many": ["n"] },
        { "increment": ["n", 1] },
        { "swap": ["n", null, "2"] },
    ]);
    let lines = object
        .invoke("peek", json!(["", writes]))
        .await
        .expect(200)
        .json();
    let lines = lines.as_array().unwrap();
    assert_eq!(lines.len(), writes.as_array().unwrap().len());
    assert!(
        lines
            .iter()
            .all(|line| line.as_str().unwrap().contains("in a read-only method")),
        "{lines:?}"
    );
    let lines = run_function(&class, "peek", "o", &writes).await;
    assert_eq!(lines.len(), writes.as_array().unwrap().len());
    assert!(
        lines
            .iter()
            .all(|line| line.contains("but it is read-only")),
        "{lines:?}"
    );
    let reads = object
        .invoke("peek", json!(["", [{ "get": "n" }, { "list-keys": null }]]))
        .await;
    assert_eq!(reads.expect(200).json(), json!(["some 1", "n"]));
    assert_eq!(object.version().await, 1);
}

async fn limits_of_fields_apply(server: Server) {
    let manifest = "[class.limits]\nwrite_keys = 3\nmemory_mib = 128";
    let class = Class::deploy(&server, "Keyvalue", guests::keeper(), manifest).await;
    let object = class.object("o");
    let key = |bytes: usize| "k".repeat(bytes);
    let keys = |count: usize| (0..count).map(|n| format!("k{n}")).collect::<Vec<_>>();
    for (at_limit, beyond, reason) in [
        (
            json!({ "set": [key(FIELD_KEY_BYTES_MAX), "1"] }),
            json!({ "set": [key(FIELD_KEY_BYTES_MAX + 1), "1"] }),
            "is not a valid field key",
        ),
        (
            json!({ "set-bytes": ["v", FIELD_VALUE_BYTES_MAX] }),
            json!({ "set-bytes": ["v", FIELD_VALUE_BYTES_MAX + 1] }),
            "a value has at most 1048576",
        ),
        (
            json!({ "get-many": keys(PAGE_ITEMS_MAX) }),
            json!({ "get-many": keys(PAGE_ITEMS_MAX + 1) }),
            "1001 keys; allowed are 1000",
        ),
        (
            json!({ "delete-many": vec!["k"; PAGE_ITEMS_MAX] }),
            json!({ "delete-many": keys(PAGE_ITEMS_MAX + 1) }),
            "1001 keys; allowed are 1000",
        ),
        (
            json!({ "set-many": [["a", "1"], ["b", "2"], ["c", "3"]] }),
            json!({ "set-many": [["a", "1"], ["b", "2"], ["c", "3"], ["d", "4"]] }),
            "write_keys = 3",
        ),
        (
            json!({ "increment": ["n", i64::MAX] }),
            json!({ "increment": ["n", 1] }),
            "leaves the range of s64",
        ),
    ] {
        let lines = run(&object, json!([at_limit])).await;
        assert!(!lines[0].contains(reason), "{lines:?}");
        let lines = run(&object, json!([beyond])).await;
        assert!(lines[0].contains(reason), "{lines:?} instead of {reason}");
        let lines = run_function(&class, "run", "bucket", &json!([at_limit, beyond])).await;
        let is_rejected = |line: &str| line.contains(' ') && !line.starts_with("k0 ");
        assert!(
            !is_rejected(&lines[0]) && is_rejected(&lines[1]),
            "{reason} in a function: {lines:?}"
        );
    }
    let lines = run_function(&class, "run", "bucket", &json!([{ "exists": "d" }])).await;
    assert_eq!(lines, ["false"]);
    assert_eq!(
        object.field("GET", "v").send().await.expect(200).body.len(),
        FIELD_VALUE_BYTES_MAX
    );
}

async fn keys_are_listed_in_pages(server: Server) {
    let class = Class::deploy(&server, "Keyvalue", guests::keeper(), "").await;
    for (count, is_last) in [(PAGE_ITEMS_MAX, true), (PAGE_ITEMS_MAX + 1, false)] {
        let object = class.object(format!("o{count}"));
        let items: Vec<_> = (0..count).map(|n| (format!("k{n:04}"), "1")).collect();
        let lines = run(
            &object,
            json!([{ "set-many": items }, { "list-keys": null }]),
        )
        .await;
        let (keys, cursor) = lines[1].split_once('+').unwrap_or((lines[1].as_str(), ""));
        assert_eq!(keys.split(',').count(), PAGE_ITEMS_MAX);
        assert_eq!(cursor.is_empty(), is_last, "{count} keys: {cursor}");
        if !is_last {
            assert_eq!(
                run(&object, json!([{ "list-keys": cursor }])).await,
                ["k1000"]
            );
        }
    }
}

async fn older_version_works(server: Server) {
    let class = Class::deploy(&server, "Keyvalue", guests::keeper(), "").await;
    for (count, pages) in [
        (PAGE_ITEMS_MAX, json!([1000])),
        (PAGE_ITEMS_MAX + 1, json!([1000, 1])),
    ] {
        let object = class.object(format!("o{count}"));
        let keys: Vec<_> = (0..count).map(|n| format!("k{n:04}")).collect();
        let report = object
            .invoke("run-draft", json!([keys]))
            .await
            .expect(200)
            .json();
        assert_eq!([&report["pages"], &report["sum"]], [&pages, &json!(2)]);
        assert_eq!(report["values"], json!([["n", "2"], null]));
        assert!(
            report["refused"].as_str().unwrap().contains("cursor"),
            "{report}"
        );
        assert_eq!(object.field("GET", "n").send().await.expect(200).body, "2");
    }
}
