//! One request writes many objects. Each write succeeds or fails independently.

use oprc_tests::{Call, Class, Server, both, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Map, Value, json};

both!(
    each_object_has_its_own_result,
    repetition_with_a_key_takes_effect_once,
);
embedded!(
    malformed_request_writes_nothing,
    each_object_counts_for_the_limits_of_its_class,
    #[ignore = "merge: takes seconds of processor time"]
    import_of_several_batches_stops_and_continues,
);

/// The objects `o0` to `o{count - 1}`, whose field `n` has their number.
fn objects(count: usize) -> Map<String, Value> {
    let object = |n| (format!("o{n}"), json!({ "fields": { "n": n } }));
    (0..count).map(object).collect()
}

fn write(class: &Class, objects: &Map<String, Value>) -> Call {
    let call = class.http.post(format!("{}/writes", class.path()));
    call.json(&json!({ "objects": objects }))
}

/// The codes of the failed writes, by object.
async fn failures(call: Call) -> Map<String, Value> {
    let result = call.send().await.expect(200).json();
    let failed = result["failed"].as_object().unwrap().iter();
    failed
        .map(|(id, it)| (id.clone(), it["code"].clone()))
        .collect()
}

async fn count(class: &Class) -> Value {
    let call = class.http.get(format!("{}/object-count", class.path()));
    call.send().await.ok().json()["count"].take()
}

async fn each_object_has_its_own_result(server: Server) {
    let limits = "[class.limits]\nwrite_keys = 2";
    let class = Class::deploy(&server, "Bulk", guests::counter(), limits).await;
    let existing = class.object("o300");
    existing.put(&json!({ "old": true })).send().await.ok();

    let mut objects = objects(600);
    objects["o7"] = json!({ "fields": { "n": { "$base64": "?" } } });
    objects["o599"] = json!({ "fields": { "a": 1, "b": 2, "c": 3 } });
    let failed = failures(write(&class, &objects).header("if-none-match", "*")).await;
    assert_eq!(
        Value::from(failed),
        json!({ "o7": "invalid", "o300": "version-mismatch", "o599": "write-limit" })
    );
    assert_eq!(count(&class).await, 598);
    assert_eq!(class.object("o598").fields().await, json!({ "n": 598 }));
    let stale = write(&class, &objects).header("if-match", "\"1.1000\"");
    assert_eq!(failures(stale).await.len(), 600);
    assert_eq!(existing.fields().await, json!({ "old": true }));

    assert_eq!(failures(write(&class, &objects)).await.len(), 2);
    assert_eq!(existing.fields().await, json!({ "n": 300 }));
}

async fn repetition_with_a_key_takes_effect_once(server: Server) {
    let class = Class::deploy(&server, "Keyed", guests::counter(), "").await;
    for _ in 0..2 {
        let call = write(&class, &objects(3)).header("idempotency-key", "k");
        assert_eq!(failures(call).await, Map::new());
    }
    let alone = class.object("o1").put(&json!({ "n": 1 }));
    alone.header("idempotency-key", "k").send().await.ok();
    for id in ["o0", "o1", "o2"] {
        assert_eq!(class.object(id).version().await, 1);
    }
}

async fn malformed_request_writes_nothing(server: Server) {
    let class = Class::deploy(&server, "Malformed", guests::counter(), "").await;
    for body in [
        json!({ "objects": objects(1_001) }).to_string(),
        r#"{"objects":{"a":{"fields":{}},"a":{"fields":{}}}}"#.to_owned(),
        r#"{"objects":{"a":{"fields":{}},"..":{"fields":{}}}}"#.to_owned(),
        r#"{"objects":[{"id":"a","fields":{}}]}"#.to_owned(),
    ] {
        let call = class.http.post(format!("{}/writes", class.path()));
        call.json_text(&body).send().await.problem(Code::Invalid);
    }
    assert_eq!(failures(write(&class, &objects(0))).await, Map::new());
    assert_eq!(count(&class).await, 0);
}

async fn each_object_counts_for_the_limits_of_its_class(server: Server) {
    let limits = "[class.limits]\nrate = 1\nburst = 5";
    let rated = Class::deploy(&server, "Rated", guests::counter(), limits).await;
    let failed = failures(write(&rated, &objects(100))).await;
    assert!((50..100).contains(&failed.len()), "{failed:?}");
    assert!(failed.values().all(|code| code == "overloaded"));
    let again = write(&rated, &objects(100)).send().await;
    assert_eq!(again.header("retry-after"), Some("1"));

    let limits = "[class.limits]\nconcurrency = 1";
    let narrow = Class::deploy(&server, "Narrow", guests::counter(), limits).await;
    assert_eq!(failures(write(&narrow, &objects(5))).await, Map::new());
}

async fn import_of_several_batches_stops_and_continues(server: Server) {
    let class = Class::deploy(&server, "Batched", guests::counter(), "").await;
    let line = |n| json!({ "id": format!("o{}", n % 1_100), "fields": { "n": n } }).to_string();
    // The last 20 lines have the ids of the first 20.
    let lines: Vec<_> = (0..1_120).map(line).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, lines.join("\n")).unwrap();
    let import = [
        "class",
        "import",
        &class.name,
        file.path().to_str().unwrap(),
        "--overwrite",
    ];

    server
        .cli(&["class", "read-only", &class.name, "on"])
        .await
        .ok();
    let stopped = server.cli(&import).await.fails(1);
    assert!(stopped.contains("--from-line 1 continues"), "{stopped}");
    server
        .cli(&["class", "read-only", &class.name, "off"])
        .await
        .ok();

    let refused = server.cli(&import[..4]).await.fails(1);
    assert!(
        refused.contains("line 1101: object o0: it exists"),
        "{refused}"
    );
    assert_eq!(count(&class).await, 1_100);
    assert_eq!(class.object("o19").fields().await, json!({ "n": 19 }));

    let replaced = server.cli(&import).await.ok();
    assert!(replaced.contains("imported 1120 objects"), "{replaced}");
    assert_eq!(class.object("o19").fields().await, json!({ "n": 1_119 }));
    assert_eq!(class.object("o20").version().await, 2);
}
