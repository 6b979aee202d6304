//! `oprc class export` and `oprc class import`.

use std::fs;
use std::time::Duration;

use oprc_tests::{Class, Cli, Kind, Server, eventually, guests, run};
use oprc_types::clock::now_ms;
use serde_json::{Map, Value, json};

const HOUR_MS: u64 = 3_600_000;

/// Values that a careless copy would change.
const VALUES: [(&str, &[u8]); 8] = [
    ("long", b"123456789012345678901234567890"),
    ("decimal", b"9.00"),
    ("binary", b"\xff\x00\n"),
    ("empty", b""),
    ("padded", b" 5 "),
    ("indented", b"{\n  \"b\": 1,\n  \"a\": 2\n}"),
    ("surrogate", br#""\ud800""#),
    ("form", br#"{"$text":"x"}"#),
];

async fn export(server: &Server, class: &Class) -> String {
    server.cli(&["class", "export", &class.name]).await.ok()
}

async fn import(server: &Server, class: &Class, text: &str, flags: &[&str]) -> Cli {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, text).unwrap();
    let command = [
        "class",
        "import",
        &class.name,
        file.path().to_str().unwrap(),
    ];
    server.cli(&[&command[..], flags].concat()).await
}

fn entries(count: usize, value: &Value) -> Value {
    let entries = (0..count).map(|n| (format!("rows/{n:05}"), value.clone()));
    entries.collect::<Map<_, _>>().into()
}

#[test]
#[ignore = "merge: takes seconds of processor time"]
fn objects_reach_another_cluster_with_their_bytes_and_times() {
    run(async {
        let old = Server::start(Kind::Embedded).await;
        let new = Server::prepare(Kind::Embedded);
        let _logs_on_panic = new.show_logs_on_panic();
        new.launch().await;
        let source =
            Class::deploy(&old, "Source", guests::counter(), "expire_after_hours = 3").await;
        let manifest = "expire_after_hours = 100\n[class.limits]\nwrite_keys = 700";
        let target = Class::deploy(&new, "Target", guests::counter(), manifest).await;

        let small = source.object("a");
        // The field outlasts the object. If both expired at the restart below, the object's
        // deletion would wait a minute for that of the field.
        let document = json!({
            "fields": { "count": 5, "tokens/x/y": true },
            "expires_at_ms": { "tokens/x/y": now_ms() + 10 * HOUR_MS },
        });
        source
            .http
            .put(small.path())
            .json(&document)
            .send()
            .await
            .expect(201);
        for (key, value) in VALUES {
            small.field("PUT", key).octets(value).send().await.ok();
        }
        source.object("empty").put(&json!({})).send().await.ok();
        let rows = entries(3_000, &json!("x".repeat(600)));
        source.object("large").put(&rows).send().await.ok();

        let text = export(&old, &source).await;
        let lines: Vec<Value> = text.lines().map(|line| line.parse().unwrap()).collect();
        let ids: Vec<_> = lines.iter().map(|line| &line["id"]).collect();
        assert_eq!(ids, ["a", "empty", "large", "large"]);
        assert_eq!(lines[0]["fields"]["count"], 5);
        assert_eq!(
            lines[0]["collections"],
            json!({ "tokens": { "x/y": true } })
        );
        assert_eq!(lines[0]["expires_at_ms"], document["expires_at_ms"]);
        let rows = lines[2..].iter().map(|line| &line["collections"]["rows"]);
        assert_eq!(
            rows.flat_map(|rows| rows.as_object().unwrap()).count(),
            3_000
        );

        import(&new, &target, &text, &[]).await.ok();
        assert!(export(&new, &target).await == text, "the copy differs");
        let copy = target.object("a");
        for (key, value) in VALUES {
            assert_eq!(copy.field("GET", key).send().await.expect(200).body, value);
        }
        let repeated = import(&new, &target, &text, &[]).await.ok();
        assert!(
            repeated.contains("0 objects, 3 already there"),
            "{repeated}"
        );

        let manifest = "expire_after_hours = 100";
        let from_table = Class::deploy(&new, "FromTable", guests::counter(), manifest).await;
        let as_table = ["class", "export", &source.name, "--format", "csv"];
        let table = old.cli(&as_table).await.ok();
        import(&new, &from_table, &table, &[]).await.ok();
        assert!(export(&new, &from_table).await == text, "the table differs");

        new.restart_ahead(Duration::from_hours(5)).await;
        eventually("the objects have expired at their old times", || async {
            export(&new, &target).await.is_empty().then_some(())
        })
        .await;
    });
}

#[test]
fn bad_lines_are_named_and_change_nothing() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Imported", guests::counter(), "").await;
        let kept = class.object("kept");
        kept.put(&json!({ "count": 1 })).send().await.ok();

        let lines = [
            r#"{"id":"kept","more":true,"fields":{"count":2}}"#,
            r#"{"id":"kept","part":1,"fields":{"note":{"$base64":"?"}}}"#,
            r#"{"id":"kept","state_version":9,"fields":{}}"#,
            r#"{"id":"good","fields":{"count":3}}"#,
            r#"{"id":"kept","fields":{"#,
        ];
        let imported = import(&server, &class, &lines.join("\n"), &["--overwrite"]).await;
        let errors = imported.fails(1);
        let named = [1, 2, 3, 4, 5].map(|line| errors.contains(&format!("line {line}:")));
        assert_eq!(named, [true, true, true, false, true], "{errors}");
        assert_eq!(kept.version().await, 1);
        assert_eq!(class.object("good").fields().await, json!({ "count": 3 }));
    });
}

#[test]
fn overwriting_and_triggers_need_consent() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Replaced", guests::counter(), "").await;
        let expiring = json!({
            "id": "a", "fields": { "count": 1 }, "expires_at_ms": { "count": now_ms() + HOUR_MS },
        });
        import(&server, &class, &expiring.to_string(), &[])
            .await
            .ok();

        let lasting = r#"{"id":"a","state_version":1,"fields":{"count":2}}"#;
        let refused = import(&server, &class, lasting, &[]).await.fails(1);
        assert!(refused.contains("--overwrite"), "{refused}");
        assert_eq!(class.object("a").fields().await, json!({ "count": 1 }));
        import(&server, &class, lasting, &["--overwrite"])
            .await
            .ok();
        assert_eq!(export(&server, &class).await.trim_end(), lasting);

        let audit = Class::deploy(&server, "Audit", guests::mailer(), "").await;
        let trigger = format!(
            "[[class.trigger]]\non = [\"create\"]\nfield = \"count\"\n\
             call = {{ class = \"{}\", object = \"log\", method = \"record\" }}",
            audit.name
        );
        let watched = Class::deploy(&server, "Watched", guests::counter(), &trigger).await;
        let refused = import(&server, &watched, lasting, &[]).await.fails(1);
        assert!(refused.contains("--fire-triggers"), "{refused}");
        watched.object("a").get().await.expect(404);
        import(&server, &watched, lasting, &["--fire-triggers"])
            .await
            .ok();
        watched.object("a").get().await.expect(200);
    });
}

#[test]
fn interrupted_import_and_export_are_continued() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Resumed", guests::counter(), "").await;
        let lines = ["a", "b", "c"]
            .map(|id| format!("{{\"id\":\"{id}\",\"state_version\":1,\"fields\":{{\"n\":1}}}}\n"));

        // An import has ended within b, which stops the export there.
        import(&server, &class, &lines[0], &[]).await.ok();
        let unfinished = json!({ "$unfinished-import": true });
        class.object("b").put(&unfinished).send().await.ok();
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("objects.jsonl");
        let command = [
            "class",
            "export",
            &class.name,
            file.to_str().unwrap(),
            "--resume",
        ];
        let stopped = server.cli(&command).await.fails(1);
        assert!(stopped.contains("/b is imported only in part"), "{stopped}");
        assert!(!file.exists());

        let imported = import(&server, &class, &lines.concat(), &[]).await.ok();
        assert!(
            imported.contains("2 objects, 1 already there"),
            "{imported}"
        );

        // The file has a already, so it does not get this change.
        class.object("a").put(&json!({ "n": 2 })).send().await.ok();
        server.cli(&command).await.ok();
        assert_eq!(fs::read_to_string(&file).unwrap(), lines.concat());
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    });
}

#[test]
fn export_continues_no_file_of_a_purged_class_and_leaves_no_empty_file() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Purged", guests::counter(), "").await;
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("objects.jsonl");
        let path = file.to_str().unwrap();
        let command = ["class", "export", &class.name, path, "--resume"];

        let unfinished = json!({ "$unfinished-import": true });
        class.object("z").put(&unfinished).send().await.ok();
        server.cli(&command).await.fails(1);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
        class.object("m").put(&json!({ "n": 1 })).send().await.ok();
        server.cli(&command).await.fails(1);
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);

        server.cli(&["rm", &class.name, "--purge"]).await.ok();
        class.redeploy(guests::counter(), "").await.ok();
        class.object("a").put(&json!({ "n": 2 })).send().await.ok();
        server.cli(&command).await.ok();
        assert_eq!(
            fs::read_to_string(&file).unwrap(),
            "{\"id\":\"a\",\"state_version\":1,\"fields\":{\"n\":2}}\n"
        );
    });
}

#[test]
fn array_is_imported_and_a_filtered_table_is_resumed() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Filtered", guests::counter(), "").await;
        let object = |n: u32| json!({ "id": format!("o{n}"), "fields": { "n": n, "name": "=é" } });
        let array = serde_json::to_string_pretty(&[0, 1, 2, 3, 4].map(object)).unwrap();
        let cut_off = import(&server, &class, array.trim_end_matches(']'), &[]).await;
        let message = cut_off.fails(1);
        assert!(message.contains("the array has no end"), "{message}");
        assert!(message.contains("after the object in line 30"), "{message}");
        let repeated = import(&server, &class, &array, &[]).await.ok();
        assert!(repeated.contains("5 already there"), "{repeated}");

        // An unfinished object stops the export after o1.
        let unfinished = json!({ "n": 3, "$unfinished-import": true });
        class.object("o3").put(&unfinished).send().await.ok();
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("objects.csv");
        let path = file.to_str().unwrap();
        let conditions = ["--where", "n>0", "--filter", r#"{"$not":{"n":2}}"#];
        let command = [
            &["class", "export", &class.name, path, "--resume"],
            &conditions[..],
        ]
        .concat();
        server.cli(&command).await.fails(1);
        class.object("o1").put(&json!({ "n": 9 })).send().await.ok();
        class.object("o3").put(&json!({ "n": 3 })).send().await.ok();
        server.cli(&command).await.ok();
        assert_eq!(
            fs::read_to_string(&file).unwrap(),
            "\u{feff}id,n,name,$state_version\no1,1,'=é,1\no3,3,,1\no4,4,'=é,1\n"
        );
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    });
}

#[test]
fn table_with_a_fault_writes_nothing() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Table", guests::counter(), "").await;
        let file = server.scratch().join("table");
        fs::write(&file, "Stock\r\nID;count\r\na;1\r\nb;1.234\r\n").unwrap();
        let command = ["class", "import", &class.name, "-", "--decimal", "comma"];

        let refused = server.cli_with(&command[..4], &[], Some(&file)).await;
        let message = refused.fails(1);
        for part in ["line 4", "1.234", "nothing was imported", "--decimal"] {
            assert!(message.contains(part), "{message}");
        }
        class.object("a").get().await.expect(404);

        server.cli_with(&command, &[], Some(&file)).await.ok();
        assert_eq!(class.object("b").fields().await, json!({ "count": 1234 }));
    });
}
