//! `oprc get` of objects that do not fit into one response.

use oprc_tests::{Class, Server, embedded, guests};
use oprc_types::limits::{OBJECT_READ_BYTES_MAX, OBJECT_READ_FIELDS_MAX, PAGE_ITEMS_DEFAULT};
use serde_json::{Map, Value, json};

embedded!(
    table_shows_a_page_and_the_cursor_of_the_next,
    json_is_partial_only_on_request,
    large_values_are_paged_too,
    all_fields_are_of_one_version
);

const FIELDS: usize = OBJECT_READ_FIELDS_MAX + 1;

fn key(n: usize) -> String {
    format!("k{n:04}")
}

/// Creates an object with [`FIELDS`] fields in two commits. Returns its address and its fields.
async fn large_object(server: &Server) -> (Class, String, Value) {
    let class = Class::deploy(server, "Large", guests::prober(), "").await;
    let mut fields: Value = (1..FIELDS).map(|n| (key(n), json!(n))).collect();
    let object = class.object("o");
    object.put(&fields).send().await.ok();
    fields[key(0)] = json!({ "$text": "plain" });
    let first = object.field("PUT", &key(0));
    first.octets("plain").send().await.ok();
    let address = format!("{}/o", class.name);
    (class, address, fields)
}

async fn get_json(server: &Server, address: &str, flags: &[&str]) -> Value {
    let args = [&["get", address, "--output", "json"], flags].concat();
    server.cli(&args).await.json()
}

/// The keys in the rows of a table.
fn keys_in(table: &str) -> Vec<String> {
    let rows = table.lines().skip(3);
    rows.map(|row| row.split(' ').next().unwrap().to_owned())
        .collect()
}

async fn table_shows_a_page_and_the_cursor_of_the_next(server: Server) {
    let (_class, address, _) = large_object(&server).await;
    let keys: Vec<_> = (0..FIELDS).map(key).collect();

    let first = server.cli(&["get", &address]).await;
    let note = first.err.clone();
    let table = first.ok();
    let title = format!("{address} version 2, 100 of its fields\n");
    assert!(table.starts_with(&title), "{table}");
    assert_eq!(keys_in(&table), keys[..PAGE_ITEMS_DEFAULT]);
    assert!(note.contains("--all"), "{note}");

    let cursor = note.split_once("--cursor ").unwrap().1.trim();
    let flags = ["get", &address, "--cursor", cursor, "--limit", "5000"];
    let rest = server.cli(&flags).await;
    assert_eq!(rest.err, "");
    assert_eq!(keys_in(&rest.ok()), keys[PAGE_ITEMS_DEFAULT..]);

    let all = server.cli(&["get", &address, "--all"]).await.ok();
    assert!(all.starts_with(&format!("{address} version 2\n")), "{all}");
    assert_eq!(keys_in(&all), keys);
}

async fn json_is_partial_only_on_request(server: Server) {
    let (class, address, fields) = large_object(&server).await;
    let refused = server.cli(&["get", &address, "--output", "json"]).await;
    let problem: Value = serde_json::from_str(&refused.fails(1)).unwrap();
    assert_eq!(problem["code"], "object-too-large");
    assert!(problem["hint"].as_str().unwrap().contains("--all"));

    assert_eq!(
        get_json(&server, &address, &["--all"]).await,
        json!({ "class": class.name, "id": "o", "version": 2, "fields": fields })
    );

    let first = get_json(&server, &address, &["--limit", "1000"]).await;
    let cursor = first["next"].as_str().unwrap();
    let last = get_json(&server, &address, &["--cursor", cursor]).await;
    assert_eq!(last["fields"], json!({ "k1000": 1000 }));
    assert_eq!(last.get("next"), Some(&Value::Null));
    // a page cannot replace the object by mistake
    let put = class.http.put(class.object("o").path());
    put.json(&last).send().await.expect(400);

    let some = get_json(&server, &address, &["--prefix", "k002", "--all"]).await;
    let expected: Value = (20..30).map(|n| (key(n), json!(n))).collect();
    assert_eq!(some["fields"], expected);
    assert_eq!(some.get("next"), Some(&Value::Null));
}

async fn large_values_are_paged_too(server: Server) {
    let class = Class::deploy(&server, "Large", guests::prober(), "").await;
    let address = format!("{}/o", class.name);
    let text = "x".repeat(OBJECT_READ_BYTES_MAX * 2 / 3);
    let mut fields = Map::new();
    for key in ["a", "b", "c"] {
        let request = class.object("o").field("PUT", key);
        request.octets(text.clone()).send().await.ok();
        fields.insert(key.to_owned(), json!({ "$text": text }));
    }

    let first = server.cli(&["get", &address]).await;
    assert!(first.err.contains("--cursor"), "{}", first.err);
    assert_eq!(keys_in(&first.ok()), ["a"]);
    let two = server.cli(&["get", &address, "--limit", "2"]).await;
    assert_eq!(keys_in(&two.ok()), ["a", "b"]);
    let all = get_json(&server, &address, &["--all"]).await;
    assert!(all["fields"].as_object() == Some(&fields));
}

/// Each commit writes its version to the first and to the last field, which are on two pages.
async fn all_fields_are_of_one_version(server: Server) {
    let (class, address, _) = large_object(&server).await;
    let (first, last) = (key(0), key(FIELDS - 1));
    let write = async |version: u64| {
        let fields = json!({ &first: version, &last: version });
        class.object("o").patch(&fields).send().await.ok();
    };
    write(3).await;
    let writes = async {
        for version in 4..u64::MAX {
            write(version).await;
        }
    };
    let reads = async {
        for _ in 0..3 {
            let args = ["get", &address, "--all", "--output", "json"];
            let read = server.cli(&args).await;
            if read.code != 0 {
                assert!(read.fails(1).contains("has changed during"));
                continue;
            }
            let object = read.json();
            assert_eq!(object["fields"][&first], object["version"]);
            assert_eq!(object["fields"][&last], object["version"]);
        }
        // A page does not fail. It ends early if the object has changed.
        let page = get_json(&server, &address, &["--limit", "5000"]).await;
        assert_eq!(page["fields"][&first], page["version"]);
        assert!(page["next"].is_string() || page["fields"][&last] == page["version"]);
    };
    tokio::select! {
        () = writes => {}
        () = reads => {}
    }
}
