//! Writes and asynchronous calls of Zenoh clients.

use oprc_mesh::testing::ForeignQuery;
use oprc_tests::zenoh_client::{ZenohClient, ZenohReply};
use oprc_tests::{Class, Kind, Server, embedded, guests};
use oprc_types::limits::FIELD_VALUE_BYTES_MAX;
use serde_json::{Value, json};

use crate::access::authorization::{close, key};

embedded!(writes_and_asynchronous_calls_are_those_of_rest);

/// A class, and a Zenoh client with a token.
struct Api {
    class: Class,
    client: ZenohClient,
}

impl Api {
    /// `key` is the part after the class.
    async fn query(&self, key: &str, payload: &str, options: Value) -> Result<ZenohReply, Value> {
        let key = format!("oprc/api/{}/{key}", self.class.name);
        let query = ForeignQuery {
            payload: payload.into(),
            ..ForeignQuery::default()
        };
        self.client.ask_with(&key, query, options).await
    }

    /// The metadata of a successful query.
    async fn write(&self, key: &str, payload: &str, options: Value) -> Value {
        self.query(key, payload, options).await.unwrap().about
    }

    /// The JSON payload of a successful query.
    async fn document(&self, key: &str, payload: &str, options: Value) -> Value {
        let reply = self.query(key, payload, options).await.unwrap();
        serde_json::from_slice(&reply.payload).unwrap()
    }

    async fn assert_refused(&self, key: &str, payload: &str, options: Value, code: &str) {
        let problem = self.query(key, payload, options).await.unwrap_err();
        assert_eq!(problem["code"], code, "{key}: {problem}");
    }
}

const WRITES: [(&str, &str); 5] = [
    ("put/objects/kept", r#"{"fields": {}}"#),
    ("patch/objects/kept", r#"{"fields": {"n": 9}}"#),
    ("delete/objects/kept", ""),
    ("put/objects/kept/fields/n", "9"),
    ("delete/objects/kept/fields/n", ""),
];

async fn writes_and_asynchronous_calls_are_those_of_rest(kind: Kind) {
    let server = Server::prepare(kind);
    let root = close(&server, &["--mesh-listen", &server.query_endpoint()]).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let token = root.authorization().unwrap().strip_prefix("Bearer ");
    let api = Api {
        class: Class::deploy(&root, "Written", guests::prober(), "workflows = ['say']").await,
        client: server.zenoh_client(token).await,
    };

    fields_and_objects_are_written(&api).await;
    fields_are_listed(&api).await;
    retry_takes_effect_once(&api).await;
    asynchronous_call_has_a_result(&api).await;

    let field = "put/objects/kept/fields/n";
    let outdated = api.write(field, "1", json!({})).await;
    let current = api.write(field, "2", json!({})).await;
    for (key, payload) in WRITES {
        let options = json!({ "if-match": outdated["etag"] });
        api.assert_refused(key, payload, options, "version-mismatch")
            .await;
    }
    mistakes_are_refused(&api).await;
    writes_need_the_scope_write(&server, &api.class).await;
    publication_is_logged(&server, &api).await;

    let kept = api.class.object("kept").get().await;
    assert_eq!(current["etag"], kept.etag(), "none of it has taken effect");
}

async fn fields_and_objects_are_written(api: &Api) {
    let object = api.class.object("o");
    let field = "put/objects/o/fields/a%2Fb";
    let if_absent = json!({ "if-none-match": "*" });
    let first = api.write(field, "text", if_absent.clone()).await;
    assert_eq!(first["created"], true);
    assert_eq!(object.fields().await, json!({ "a/b": { "$text": "text" } }));
    api.assert_refused(field, "2", if_absent, "version-mismatch")
        .await;

    let patch = r#"{"fields": {"a/b": {"$delete": true}, "c": 3, "d": 4}}"#;
    let if_unchanged = json!({ "if-match": first["etag"] });
    let second = api.write("patch/objects/o", patch, if_unchanged).await;
    assert_eq!(second["version"], 2, "three fields take one turn");
    assert!(second["created"].is_null());

    api.write("delete/objects/o/fields/c", "", json!({})).await;
    api.write("put/objects/o/fields/empty", "", json!({})).await;
    assert_eq!(
        object.fields().await,
        json!({ "d": 4, "empty": { "$text": "" } })
    );

    api.write("put/objects/o", r#"{"fields": {"e": 5}}"#, json!({}))
        .await;
    assert_eq!(object.fields().await, json!({ "e": 5 }));

    api.write("delete/objects/o", "", json!({})).await;
    object.get().await.expect(404);

    // only an erasure needs no object
    api.assert_refused("delete/objects/o", "", json!({}), "not-found")
        .await;
    api.write("delete/objects/o", "", json!({ "erase": true }))
        .await;
}

async fn fields_are_listed(api: &Api) {
    let fields = r#"{"fields": {"a": 0, "b1": 1, "b2": 2}}"#;
    let written = api.write("put/objects/listed", fields, json!({})).await;

    let key = "objects/listed/fields";
    let first = api
        .document(key, "", json!({ "prefix": "b", "limit": 1 }))
        .await;
    assert_eq!(first["items"], json!([{ "key": "b1", "value": 1 }]));
    let rest = api
        .document(key, "", json!({ "cursor": first["next"] }))
        .await;
    assert_eq!(rest["items"], json!([{ "key": "b2", "value": 2 }]));

    let empty = api.query(key, "", json!({ "prefix": "c" })).await.unwrap();
    assert_eq!(empty.about["etag"], written["etag"]);
}

async fn retry_takes_effect_once(api: &Api) {
    let object = api.class.object("retried");
    let field = "put/objects/retried/fields/n";
    let options = json!({ "idempotency-key": "k", "if-none-match": "*" });
    let first = api.write(field, "1", options.clone()).await;
    api.write(field, "2", json!({})).await;

    let retry = api.write(field, "1", options).await;
    assert_eq!(retry["replayed"], true);
    assert_eq!(retry["etag"], first["etag"]);

    let over_rest = object
        .field("PUT", "n")
        .octets("1")
        .header("if-none-match", "*");
    let reply = over_rest.header("idempotency-key", "k").send().await.ok();
    assert_eq!(reply.header("idempotency-replayed"), Some("true"));
    assert_eq!(object.fields().await, json!({ "n": 2 }));
}

async fn asynchronous_call_has_a_result(api: &Api) {
    for (key, arguments, result) in [
        ("async/objects/later/invokes/add", "[5]", json!(5)),
        (
            "async/objects/later/invokes/say",
            r#"["", ""]"#,
            Value::Null,
        ),
        ("async/invokes/generation", "", json!(guests::generation(0))),
    ] {
        let options = json!({ "idempotency-key": key });
        let call = api.document(key, arguments, options.clone()).await;
        let retry = api.document(key, arguments, options).await;
        assert_eq!(retry["id"], call["id"]);

        let state = format!("invocations/{}", call["id"].as_str().unwrap());
        let done = api.document(&state, "", json!({ "wait-ms": 60_000 })).await;
        assert_eq!(done["state"], "done", "{done}");
        assert_eq!(done["result"], result);

        let over_rest = api.class.http.get(format!("/api/v1/{state}"));
        assert_eq!(over_rest.send().await.json(), done);

        let elsewhere = format!("oprc/api/Other/{state}");
        let refused = api.client.ask(&elsewhere, None, json!({})).await;
        assert_eq!(refused.unwrap_err()["code"], "invalid");
    }

    let workflow = api.query("objects/later/invokes/say", "", json!({})).await;
    let problem = workflow.unwrap_err();
    assert!(problem["hint"].to_string().contains("/async/"), "{problem}");
}

async fn mistakes_are_refused(api: &Api) {
    let field = "put/objects/kept/fields/n";
    for (key, payload, options) in [
        // a write without its verb
        ("objects/kept/fields/n", "9", json!({})),
        ("objects/kept", "", json!({ "idempotency-key": "k" })),
        // not the deletion of one field
        ("delete/objects/kept", r#"["n"]"#, json!({})),
        ("put/objects/kept", "", json!({})),
        ("delete/objects/*", "", json!({})),
        // conditions that would have no effect
        (
            "objects/kept/invokes/add",
            "[1]",
            json!({ "if-match": "*" }),
        ),
        (field, "9", json!({ "if-version": 1 })),
        (field, "9", json!({ "if-match": 1 })),
        (field, "9", json!({ "if-match": "" })),
        (field, "9", json!({ "erase": true })),
    ] {
        api.assert_refused(key, payload, options, "invalid").await;
    }

    let large = "7".repeat(FIELD_VALUE_BYTES_MAX + 1);
    api.assert_refused(field, &large, json!({}), "payload-too-large")
        .await;
}

async fn writes_need_the_scope_write(server: &Server, class: &Class) {
    let scopes = ["read", "call"].map(|action| format!("{action}:{}", class.name));
    let (_, http) = key(&class.http, &scopes).await;
    let token = http.authorization().unwrap().strip_prefix("Bearer ");
    let api = Api {
        class: class.through(&http),
        client: server.zenoh_client(token).await,
    };

    for (key, payload) in WRITES {
        api.assert_refused(key, payload, json!({}), "denied").await;
    }
}

async fn publication_is_logged(server: &Server, api: &Api) {
    let key = format!("oprc/api/{}/objects/kept/fields/n", api.class.name);
    api.client.stranger.put(&key, b"9".into()).await.unwrap();
    server.logged(&["changes nothing", &key]).await;
}
