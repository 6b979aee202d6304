//! The pages in which `oprc class export` gets its objects.

use oprc_tests::{Class, Kind, Server, guests, run};
use serde_json::{Map, Value, json};

use crate::objects::expiry_of_values::{
    finalize, in_hours, server_before_finalize, write_expiring,
};

/// Keys and values that need more than a copy.
const FIELDS: [(&str, &[u8]); 11] = [
    ("\"quoted\"", b"9.00"),
    ("a", b"\xff\x00\n"),
    ("a-b/x", b""),
    ("a/", b" 5 "),
    ("a/x/y", b"{\n  \"b\": 1\n}"),
    ("/x", br#""\ud800""#),
    ("form", br#"{"$text":"x"}"#),
    ("huge", b"1e999"),
    ("nested", br#"[{"$text": 1}]"#),
    ("text", b"hello"),
    ("\u{e9}", "\"\u{e9}\"".as_bytes()),
];

async fn page(class: &Class, request: Value) -> Value {
    let post = class.http.post(format!("{}/export", class.path()));
    post.json(&request).send().await.expect(200).json()
}

/// The ids of the objects that have no line in the first page.
async fn unread(class: &Class) -> Vec<Value> {
    let page = page(class, json!({})).await;
    let items = page["items"].as_array().unwrap().iter();
    items.filter(|item| item.is_string()).cloned().collect()
}

async fn fill(class: &Class) {
    let rows = |count: usize, bytes: usize| {
        let rows = (0..count).map(|n| (format!("rows/{n}"), json!("x".repeat(bytes))));
        Value::from(rows.collect::<Map<_, _>>())
    };
    for (id, fields) in [
        ("empty", json!({})),
        ("large", rows(20, 500)),
        ("many", rows(1_001, 1)),
        ("oversized", rows(2, 50_000)),
        // The fields of its large form wait for the garbage collector.
        ("shrunk", rows(20, 500)),
        ("shrunk", json!({ "n": 1 })),
    ] {
        class.object(id).put(&fields).send().await.ok();
    }
    for object in ["large", "small"].map(|id| class.object(id)) {
        for (key, value) in FIELDS {
            object.field("PUT", key).octets(value).send().await.ok();
        }
    }
    let put = class.object("versioned").field("PUT", "$state-version");
    put.octets("1").send().await.ok();
}

/// Before the cluster is finalised, the command writes each line from a listing of fields.
#[test]
fn hosts_write_the_same_lines_as_the_command_does_before_finalize() {
    run(async {
        let server = server_before_finalize().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let plain = Class::deploy(&server, "Plain", guests::counter(), "").await;
        let lifetime = "expire_after_hours = 100";
        let expiring = Class::deploy(&server, "Expiring", guests::counter(), lifetime).await;
        fill(&plain).await;
        fill(&expiring).await;
        for id in ["large", "timed"] {
            write_expiring(&expiring.object(id), "a/t", json!(1), in_hours(5)).await;
        }

        let export = async |class: &Class| server.cli(&["class", "export", &class.name]).await.ok();
        let before = [export(&plain).await, export(&expiring).await];
        assert_eq!(before.each_ref().map(|text| text.lines().count()), [7, 8]);
        assert_eq!(unread(&plain).await.len(), 7);

        finalize(&server).await;
        for (class, before) in [&plain, &expiring].into_iter().zip(before) {
            assert_eq!(unread(class).await, ["many", "oversized"]);
            assert!(export(class).await == before, "{} differs", class.name);
        }
    });
}

#[test]
fn named_object_has_a_line_only_at_the_named_version() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Named", guests::counter(), "").await;
        for id in ["a", "b", "c", "d"] {
            let fields = json!({ "n": 1 });
            class.object(id).put(&fields).send().await.ok();
        }
        let changed = class.object("c").put(&json!({ "n": 2 }));
        changed.send().await.ok();

        let versions = json!({ "a": 1, "b": 1, "c": 1, "missing": 1 });
        let line = json!({ "id": "b", "state_version": 1, "fields": { "n": 1 } });
        assert_eq!(
            page(&class, json!({ "after_id": "a", "versions": versions })).await,
            json!({ "items": [line, "c"], "timers": 0, "next": null })
        );

        let too_many: Map<_, _> = (0..1_001).map(|n| (n.to_string(), json!(1))).collect();
        for request in [
            json!({ "versions": too_many }),
            json!({ "versions": { "": 1 } }),
            json!({ "after_id": "x".repeat(257) }),
        ] {
            let post = class.http.post(format!("{}/export", class.path()));
            post.json(&request).send().await.expect(400);
        }
    });
}
