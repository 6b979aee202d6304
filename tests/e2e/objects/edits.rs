//! A client that writes past the methods of a class is bound by its declared state, on every
//! protocol, and the audit log records its caller.

use std::fs;

use oprc_mesh::testing::ForeignQuery;
use oprc_tests::grpc::{Grpc, pb, problem_of};
use oprc_tests::{Class, Kind, Server, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::{closed, key};

embedded!(
    writes_must_fit_the_declared_state,
    imports_and_restores_are_checked_and_recorded_once,
    edits_are_recorded_with_their_authors
);

const WRONG_TYPE: &str = "text: expected string, found number 5";
const UNKNOWN: &str = "txet: unknown field; the class has owner, text";

/// The records of a class after its deployment.
async fn records(class: &Class) -> Vec<Value> {
    let path = format!("/api/v1/audit?limit=1000&class={}", class.name);
    let page = class.http.get(path).send().await.expect(200).json();
    page["items"].as_array().unwrap()[1..].to_vec()
}

async fn writes_must_fit_the_declared_state(kind: Kind) {
    let server = Server::prepare(kind);
    server.set_ingress_args(&["--mesh-listen", &server.query_endpoint()]);
    server.launch().await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&server, "Diary", guests::diary(), "").await;
    let object = class.object("o");
    object.put(&json!({ "text": "a" })).send().await.expect(201);

    let wrong = json!({ "owner": "ann", "text": 5, "txet": "b" });
    for request in [object.put(&wrong), object.patch(&wrong)] {
        let problem = request.send().await.problem(Code::Invalid);
        assert_eq!(problem["detail"], format!("{WRONG_TYPE}\n{UNKNOWN}"));
    }
    let field = object.field("PUT", "text").octets("5").send().await;
    assert_eq!(field.problem(Code::Invalid)["detail"], WRONG_TYPE);

    let address = format!("{}/o", class.name);
    let failure = server.cli(&["set", &address, "txet=1"]).await.fails(1);
    assert!(
        failure.contains(UNKNOWN) && failure.contains("--force"),
        "{failure}"
    );

    let mut grpc = Grpc::to(&server).await.objects;
    let put_field = |force| pb::PutFieldRequest {
        class_name: class.name.clone(),
        object: "o".to_owned(),
        key: "text".to_owned(),
        value: b"5".to_vec(),
        options: Some(pb::WriteOptions {
            force,
            ..pb::WriteOptions::default()
        }),
    };
    let status = grpc.put_field(put_field(false)).await.unwrap_err();
    assert_eq!(problem_of(&status).detail, WRONG_TYPE);

    let zenoh = server.zenoh_client(None).await;
    let put_owner = async |options| {
        let key = format!("oprc/api/{}/put/objects/o/fields/owner", class.name);
        let query = ForeignQuery {
            payload: "7".into(),
            ..ForeignQuery::default()
        };
        zenoh.ask_with(&key, query, options).await
    };
    let problem = put_owner(json!({})).await.unwrap_err();
    assert_eq!(
        problem["detail"],
        "owner: expected string | null, found number 7"
    );
    assert_eq!(object.fields().await, json!({ "text": "a" }));

    grpc.put_field(put_field(true)).await.unwrap();
    put_owner(json!({ "force": true })).await.unwrap();
    server
        .cli(&["set", &address, "txet=1", "--force"])
        .await
        .ok();
    assert_eq!(
        object.fields().await,
        json!({ "owner": 7, "text": 5, "txet": 1 })
    );

    // What is wrong can be repaired one field at a time.
    server.cli(&["rm", &address, "txet"]).await.ok();
    server.cli(&["set", &address, "text=\"b\""]).await.ok();
}

async fn imports_and_restores_are_checked_and_recorded_once(server: Server) {
    let class = Class::deploy(&server, "Diary", guests::diary(), "").await;
    let folder = tempfile::tempdir().unwrap();
    let [file, backups] = ["diaries.jsonl", "backups"].map(|name| folder.path().join(name));
    let [file, backups] = [&file, &backups].map(|path| path.to_str().unwrap());

    // more than get a record each
    let lines = (0..150).map(|id| json!({ "id": id.to_string(), "fields": { "text": "a" } }));
    let lines = lines.chain([json!({ "id": "bad", "fields": { "text": 5 } })]);
    let lines: Vec<_> = lines.map(|line| line.to_string()).collect();
    fs::write(file, lines.join("\n")).unwrap();

    let import = ["class", "import", &class.name, file, "--force"];
    let failure = server.cli(&import[..4]).await.fails(1);
    let reason = format!("line 151: object bad: {WRONG_TYPE}");
    assert!(failure.contains(&reason), "{failure}");
    class.object("149").get().await.expect(200);
    class.object("bad").get().await.problem(Code::NotFound);
    server.cli(&import).await.ok();

    server.cli(&["backup", "create", backups]).await.ok();
    let bad = format!("{}/bad", class.name);
    let restore = ["backup", "restore-objects", backups, &bad, "--overwrite"];
    let failure = server.cli(&restore).await.fails(1);
    assert!(failure.contains(WRONG_TYPE), "{failure}");
    server
        .cli(&[&restore[..], &["--force"]].concat())
        .await
        .ok();

    let log = records(&class).await;
    let titles = [
        "import of diaries.jsonl".to_owned(),
        format!("restore of {bad} from the backup"),
    ];
    assert_eq!(log.len(), 4, "{log:?}");
    for (index, record) in log.iter().enumerate() {
        let details = &record["details"];
        let batch = details["batch"].as_str().unwrap();
        assert_eq!(record["operation"], "write-batch");
        assert!(batch.starts_with(&titles[index / 2]), "{batch}");
        assert_eq!(details["force"] == true, index % 2 == 1);
    }
}

async fn edits_are_recorded_with_their_authors(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let diaries = Class::deploy(&root, "Diary", guests::diary(), "").await;
    let store = Class::deploy(&root, "Store", guests::prober(), "").await;
    let (name, writer) = key(&root, &["write".to_owned()]).await;

    let secret = json!({ "text": "a secret" });
    let diary = diaries.through(&writer).object("o");
    diary.put(&secret).send().await.expect(201);
    diary.field("DELETE", "text").send().await.ok();
    diary.delete().send().await.ok();
    // A class without a declared state is edited only by administrators.
    let entry = json!({ "members/ann": 1 });
    let by_program = store.through(&writer).object("program");
    by_program.patch(&entry).send().await.expect(201);
    store.object("hand").patch(&entry).send().await.expect(201);

    let brief = |it: &Value| json!([it["caller"], it["operation"], it["object"], it["details"]]);
    let log = [records(&diaries).await, records(&store).await].concat();
    let caller = format!("key:{name}");
    assert_eq!(
        log.iter().map(brief).collect::<Value>(),
        json!([
            [caller, "replace-object", "o", { "set": ["text"] }],
            [caller, "change-object", "o", { "removed": ["text"] }],
            [caller, "delete-object", "o", null],
            ["key:root", "change-object", "hand", { "set": ["members/*"] }],
        ])
    );

    for _ in 0..120 {
        diary.put(&secret).send().await.ok();
    }
    let log = records(&diaries).await;
    assert_eq!(log.len(), 101);
    assert_eq!(log[100]["operation"], "write-unlisted");
}
