//! Every commit has one event, with the changes of the object and its fields, and the guest's own
//! events. A subscriber of an object, a class or an id prefix gets each event once, in commit
//! order.

use std::time::Duration;

use oprc_tests::{Class, Events, Server, both, brief, embedded, guests};
use oprc_types::error::Code;
use oprc_types::limits::{EMITTED_BYTES_MAX, EMITTED_EVENTS_MAX, EVENT_VALUES_BYTES_MAX};
use serde_json::{Value, json};

both!(turns_have_events, values_of_changed_fields);
embedded!(
    writes_by_rest_have_events,
    emitted_events_are_delivered_and_limited,
    prefixes_and_keys_filter_events,
    invalid_watches_and_emits_are_rejected
);

pub(crate) fn path(class: &Class, object: &str) -> String {
    format!("/classes/{}/objects/{object}/events", class.name)
}

pub(crate) fn summary(
    object: &str,
    version: u64,
    action: &str,
    changes: &[&str],
) -> (String, u64, String, Vec<String>) {
    (
        object.into(),
        version,
        action.into(),
        changes.iter().map(|&change| change.to_owned()).collect(),
    )
}

async fn writes_by_rest_have_events(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
    let mut events = Events::watch(&class.http, &path(&class, "a"), None).await;
    let mut all = Events::watch(
        &class.http,
        &format!("/classes/{}/events", class.name),
        None,
    )
    .await;
    let object = class.object("a");
    object
        .put(&json!({ "x": 1, "y": 2 }))
        .send()
        .await
        .expect(201);
    object
        .patch(&json!({ "x": 2, "z": 3, "y": { "$delete": true } }))
        .send()
        .await
        .expect(200);
    object
        .field("PUT", "w")
        .octets("5")
        .send()
        .await
        .expect(204);
    object.field("DELETE", "w").send().await.expect(204);
    object
        .put(&json!({ "x": 3, "n": 1 }))
        .send()
        .await
        .expect(200);
    // a rejected write has no event
    object
        .put(&json!({}))
        .header("if-match", "\"1.1\"")
        .send()
        .await
        .expect(412);
    object.delete().send().await.expect(204);
    object.put(&json!({ "x": 1 })).send().await.expect(201);
    let expected = [
        summary("a", 1, "create", &["x:create", "y:create"]),
        summary("a", 2, "update", &["x:update", "z:create", "y:delete"]),
        summary("a", 3, "update", &["w:create"]),
        summary("a", 4, "update", &["w:delete"]),
        summary("a", 5, "replace", &["x:update", "n:create"]),
        summary("a", 6, "delete", &[]),
        summary("a", 1, "create", &["x:create"]),
    ];
    for stream in [&mut events, &mut all] {
        for expected in &expected {
            let event = stream.event().await;
            let (object, version, action, mut changes) = brief(&event);
            let mut wanted = expected.clone();
            changes.sort();
            wanted.3.sort();
            assert_eq!((object, version, action, changes), wanted);
            assert_eq!(event["class"], class.name.as_str());
            assert!(
                event["incarnation"].is_u64() && event["emitted"] == json!([]),
                "{event}"
            );
        }
    }
}

async fn turns_have_events(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::prober(), "").await;
    let mut events = Events::watch(&class.http, &path(&class, "o"), None).await;
    let run = async |steps: Value| {
        class
            .object("o")
            .invoke("run", json!([steps]))
            .await
            .expect(200)
    };
    run(json!([{ "set": ["a", "1"] }, { "set": ["b", "1"] }])).await;
    run(json!([{ "set": ["a", "2"] }, { "delete": "b" }, { "set": ["c", "1"] }])).await;
    run(json!([{ "get": "a" }])).await; // reads have no events
    class
        .object("o")
        .invoke("explode", json!({}))
        .await
        .problem(Code::Trap); // nor do turns that fail
    run(json!([{ "clear": true }, { "set": ["d", "1"] }])).await;
    run(json!([{ "clear": true }])).await;
    for expected in [
        summary("o", 1, "create", &["a:create", "b:create"]),
        summary("o", 2, "update", &["a:update", "b:delete", "c:create"]),
        summary("o", 1, "recreate", &["d:create"]),
        summary("o", 2, "delete", &[]),
    ] {
        assert_eq!(brief(&events.event().await), expected);
    }
}

async fn emitted_events_are_delivered_and_limited(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::prober(), "").await;
    let mut events = Events::watch(&class.http, &path(&class, "o"), None).await;
    let run = async |steps: Value| class.object("o").invoke("run", json!([steps])).await;
    // emitting needs no object, and creates none
    run(json!([{ "emit": ["early", "[1,\n 2]"] }]))
        .await
        .expect(200);
    class.object("o").get().await.expect(404);
    run(json!([{ "set": ["a", "1"] }, { "emit": ["x", "text"] }, { "emit": ["y", "{}"] }]))
        .await
        .expect(200);
    let only = run(json!([{ "emit": ["only", "1"] }])).await.expect(200);
    assert_eq!(
        (only.version(), class.object("o").version().await),
        (1, 1),
        "a version is a change"
    );
    run(json!([{ "emit": ["last", "1"] }, { "clear": true }]))
        .await
        .expect(200);
    let expected = [
        (
            summary("o", 0, "none", &[]),
            json!([{ "topic": "early", "payload": [1, 2] }]),
        ),
        (
            summary("o", 1, "create", &["a:create"]),
            json!([{ "topic": "x", "payload": { "$text": "text" } }, { "topic": "y", "payload": {} }]),
        ),
        (
            summary("o", 1, "none", &[]),
            json!([{ "topic": "only", "payload": 1 }]),
        ),
        (
            summary("o", 2, "delete", &[]),
            json!([{ "topic": "last", "payload": 1 }]),
        ),
    ];
    for (what, emitted) in expected {
        let event = events.event().await;
        assert_eq!((brief(&event), &event["emitted"]), (what, &emitted));
    }
    // at the limit, and one past it
    let many = async |count: usize, bytes: usize| {
        class
            .object("m")
            .invoke("emit-many", json!({ "count": count, "bytes": bytes }))
            .await
    };
    let mut events = Events::watch(&class.http, &path(&class, "m"), None).await;
    many(EMITTED_EVENTS_MAX, 1).await.expect(204);
    many(EMITTED_EVENTS_MAX + 1, 1)
        .await
        .problem(Code::WriteLimit);
    many(1, EMITTED_BYTES_MAX - 1).await.expect(204);
    many(1, EMITTED_BYTES_MAX).await.problem(Code::WriteLimit);
    assert_eq!(
        events.event().await["emitted"].as_array().unwrap().len(),
        EMITTED_EVENTS_MAX
    );
    let largest = events.event().await["emitted"][0]["payload"]["$text"]
        .as_str()
        .map(str::len);
    assert_eq!(largest, Some(EMITTED_BYTES_MAX - 1));
}

/// Events contain the values of their own version, or name the newer version that was read.
async fn values_of_changed_fields(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
    let object = class.object("o");
    let watch = format!("{}?values=true", path(&class, "o"));
    let mut events = Events::watch(&class.http, &watch, None).await;
    let mut plain = Events::watch(&class.http, &path(&class, "o"), None).await;
    object
        .put(&json!({ "a": { "b": 1 }, "t": { "$text": "x" } }))
        .send()
        .await
        .expect(201);
    let created = events.event().await;
    let values = |event: &Value, fields: Value| json!({ "version": event["version"], "incarnation": event["incarnation"], "fields": fields });
    assert_eq!(
        created["values"],
        values(&created, json!({ "a": { "b": 1 }, "t": { "$text": "x" } }))
    );
    assert_eq!(plain.event().await.get("values"), None);
    object
        .patch(&json!({ "a": { "$delete": true }, "c": 5 }))
        .send()
        .await
        .expect(200);
    let updated = events.event().await;
    assert_eq!(updated["values"], values(&updated, json!({ "c": 5 })));

    // the largest value, and one past it
    let text = |bytes: usize| "x".repeat(bytes - "big".len());
    object
        .field("PUT", "big")
        .octets(text(EVENT_VALUES_BYTES_MAX))
        .send()
        .await
        .expect(204);
    let largest = events.event().await["values"]["fields"]["big"]["$text"]
        .as_str()
        .map(str::len);
    assert_eq!(largest, Some(EVENT_VALUES_BYTES_MAX - "big".len()));
    object
        .field("PUT", "big")
        .octets(text(EVENT_VALUES_BYTES_MAX + 1))
        .send()
        .await
        .expect(204);
    let larger = events.event().await;
    assert_eq!(
        (&larger["values"]["fields"], &larger["values"]["omitted"]),
        (&json!({}), &json!(["big"]))
    );

    // old events get the present values, with their version
    let mut replayed = Events::watch(&class.http, &format!("{watch}&since=oldest"), None).await;
    let created = replayed.event().await;
    assert_eq!(
        (&created["version"], &created["values"]["version"]),
        (&json!(1), &json!(4))
    );
    assert_eq!(
        created["values"]["fields"],
        json!({ "t": { "$text": "x" } })
    );
    // a page of events ends early if its values are large, and the next one continues after it
    for _ in 0..3 {
        class
            .object("m")
            .field("PUT", "big")
            .octets(text(EVENT_VALUES_BYTES_MAX))
            .send()
            .await
            .ok();
    }
    let watch = format!("{}?values=true&since=oldest", path(&class, "m"));
    let mut replayed = Events::watch(&class.http, &watch, None).await;
    for version in 1..=3 {
        assert_eq!(replayed.event().await["version"], version);
    }
    object.delete().send().await.expect(204);
    let deleted = events.event().await;
    assert_eq!(
        deleted["values"],
        json!({ "version": 0, "incarnation": 0, "fields": {} })
    );
    class
        .http
        .get(format!("/api/v1{}?values=1", path(&class, "o")))
        .send()
        .await
        .problem(Code::Invalid);
}

async fn prefixes_and_keys_filter_events(server: Server) {
    let class = Class::deploy(&server, "Watched", guests::counter(), "").await;
    let of_class = format!("/classes/{}/events", class.name);
    let mut prefixed = Events::watch(&class.http, &format!("{of_class}?prefix=a"), None).await;
    let mut keyed = Events::watch(&class.http, &format!("{of_class}?keys=x%2F"), None).await;
    let mut one = Events::watch(&class.http, &format!("{}?keys=x", path(&class, "ab")), None).await;
    for id in ["ab", "b", "a", "ba"] {
        class
            .object(id)
            .patch(&json!({ "x/1": 1 }))
            .send()
            .await
            .expect(201);
        class
            .object(id)
            .patch(&json!({ "y": 1 }))
            .send()
            .await
            .expect(200);
    }
    class.object("b").delete().send().await.expect(204);
    class.object("ab").delete().send().await.expect(204);
    // events are ordered within each object
    let objects = async |stream: &mut Events, count: usize| {
        let mut seen = Vec::new();
        for _ in 0..count {
            let (object, version, ..) = brief(&stream.event().await);
            seen.push((object, version));
        }
        seen.sort();
        seen
    };
    let pairs = |pairs: &[(&str, u64)]| -> Vec<(String, u64)> {
        pairs
            .iter()
            .map(|(id, version)| ((*id).to_owned(), *version))
            .collect()
    };
    assert_eq!(
        objects(&mut prefixed, 5).await,
        pairs(&[("a", 1), ("a", 2), ("ab", 1), ("ab", 2), ("ab", 3)])
    );
    assert_eq!(
        objects(&mut keyed, 6).await,
        pairs(&[
            ("a", 1),
            ("ab", 1),
            ("ab", 3),
            ("b", 1),
            ("b", 3),
            ("ba", 1)
        ])
    );
    assert_eq!(objects(&mut one, 2).await, pairs(&[("ab", 1), ("ab", 3)]));
    for stream in [&mut prefixed, &mut keyed, &mut one] {
        stream.silent(Duration::from_millis(100)).await;
    }
}

async fn invalid_watches_and_emits_are_rejected(server: Server) {
    let class = Class::deploy(
        &server,
        "Watched",
        guests::prober(),
        "readonly = [\"emit-many\"]",
    )
    .await;
    let of_class = format!("/api/v1/classes/{}/events", class.name);
    for query in [
        "prefix=%0A",
        "since=nonsense",
        "keys=%00",
        "limit=5",
        "prefix=a&prefix=b",
    ] {
        class
            .http
            .get(format!("{of_class}?{query}"))
            .send()
            .await
            .problem(Code::Invalid);
    }
    class
        .http
        .get(&of_class)
        .header("last-event-id", "nonsense")
        .send()
        .await
        .problem(Code::Invalid);
    class
        .http
        .get("/api/v1/classes/Nobody/events")
        .send()
        .await
        .problem(Code::NotFound);
    class
        .http
        .get("/api/v1/classes/Nobody/objects/o/events")
        .send()
        .await
        .problem(Code::NotFound);
    class
        .http
        .post(&of_class)
        .send()
        .await
        .problem_with(Code::Invalid, 405);
    // emitting counts as a write
    let refused = class
        .object("o")
        .invoke("emit-many", json!({ "count": 1, "bytes": 1 }))
        .await;
    let detail = refused.problem(Code::Invalid)["detail"].to_string();
    assert!(
        detail.contains("emit(") && detail.contains(") in a read-only method"),
        "{detail}"
    );
    let unbound = class
        .function("run")
        .json(&json!([[{ "emit": ["t", "1"] }]]))
        .send()
        .await;
    assert!(
        unbound.problem(Code::Invalid)["detail"]
            .to_string()
            .contains("no object is bound")
    );
    for topic in ["", "a\nb", &"x".repeat(257)] {
        let misused = class
            .object("o")
            .invoke("run", json!([[{ "emit": [topic, "1"] }]]))
            .await;
        assert!(
            misused.problem(Code::Invalid)["detail"]
                .to_string()
                .contains("events.emit")
        );
    }
    let longest = "x".repeat(256);
    class
        .object("o")
        .invoke("run", json!([[{ "emit": [longest, "1"] }]]))
        .await
        .expect(200);
}
