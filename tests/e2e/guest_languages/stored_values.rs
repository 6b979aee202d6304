//! No upgrade, rollback or restore loses a stored value, and the limits of depth and memory give
//! the same errors in the three SDKs. `tests/sdks/rust/team.rs` describes the class.

use std::fs;

use bytes::Bytes;
use oprc_tests::{Class, Kind, Reply, Server, root, run};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::projects::Language;

/// The memory limit is to end `hoard` first, also on a busy machine.
const MANIFEST: &str = "[class.limits]\ncpu_ms = 5000";

#[test]
#[ignore = "merge: the shared suite of the SDKs"]
fn rust_keeps_stored_values() {
    check(Language::Rust);
}

#[test]
#[ignore = "merge: the shared suite of the SDKs, which needs Node.js"]
fn typescript_keeps_stored_values() {
    check(Language::TypeScript);
}

#[test]
#[ignore = "merge: the shared suite of the SDKs, which needs Python"]
fn python_keeps_stored_values() {
    check(Language::Python);
}

fn check(language: Language) {
    let [first, second, misspelt] = components(language);
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Team", first.clone(), MANIFEST).await;
        argument_has_up_to_128_levels(&class).await;
        exhausted_memory_names_its_limit(&class).await;
        canary_keeps_new_members(&class, language, &second).await;
        rollback_keeps_new_members(&server, &class, language, &second).await;
        stored_objects_are_restored(&server, &class).await;

        let class = Class::deploy(&server, "Upgraded", first, MANIFEST).await;
        hook_cannot_delete_unread_fields(&class, &misspelt).await;
    });
}

/// The two versions of `team`, and `team_misspelt`.
fn components(language: Language) -> [Bytes; 3] {
    let files = match language {
        Language::Rust => "tests/sdks/rust/*.rs",
        Language::TypeScript => "tests/sdks/typescript/*.ts",
        Language::Python => "tests/sdks/python/*.py",
    };
    let [second, misspelt] = ["team", "team_misspelt"]
        .map(|name| fs::read_to_string(root().join(files.replace('*', name))).unwrap());
    let first: String = (second.split_inclusive('\n'))
        .filter(|line| !line.contains("email") && !line.contains("motto"))
        .collect();
    language.build_sources("Team", [first, second, misspelt])
}

#[track_caller]
fn assert_refused(reply: &Reply, code: Code, parts: &[&str]) {
    let problem = reply.problem(code).to_string();
    for part in parts {
        assert!(problem.contains(part), "{part} in {problem}");
    }
}

async fn argument_has_up_to_128_levels(class: &Class) {
    let object = class.object("deep");
    let nested = |levels| r#"{"next":"#.repeat(levels) + "null" + &"}".repeat(levels);
    let save = |levels| {
        object
            .method("save")
            .json_text(&format!("[{}]", nested(levels)))
            .send()
    };
    for levels in [129, 10_000] {
        assert_refused(&save(levels).await, Code::Invalid, &["128 levels"]);
    }
    save(128).await.expect(204);
    let loaded = object.invoke("load", json!([])).await.expect(200);
    assert_eq!(loaded.body, nested(128));
}

async fn exhausted_memory_names_its_limit(class: &Class) {
    let object = class.object("hoarder");
    object.invoke("hoard", json!([10])).await.expect(200);
    let reply = object.invoke("hoard", json!([70])).await;
    assert_refused(&reply, Code::MemoryLimit, &["64 MiB", "memory_mib"]);
}

/// Objects return to the stable version if the canary shrinks or ends.
async fn canary_keeps_new_members(class: &Class, language: Language, second: &Bytes) {
    let canary = |percent| class.canary_carefully(second.clone(), MANIFEST, percent);
    canary(50).await.ok();
    let shrunk = canary(10).await;
    let ended = class.roll_back(None).await;
    for reply in [shrunk, ended] {
        if language == Language::TypeScript {
            reply.ok();
        } else {
            assert_refused(&reply, Code::Conflict, &["members/*.email"]);
        }
    }
}

async fn rollback_keeps_new_members(
    server: &Server,
    class: &Class,
    language: Language,
    second: &Bytes,
) {
    let deployed = match language {
        Language::TypeScript => class.redeploy_carefully(second.clone(), MANIFEST).await,
        Language::Rust | Language::Python => class.promote().await,
    };
    deployed.ok();
    let team = class.object("newer");
    team.invoke("join", json!(["ann"])).await.expect(204);

    let rollback = ["class", "rollback", &class.name, "--to", "1"];
    if language == Language::TypeScript {
        server.cli(&rollback).await.ok();
        let renamed = team.invoke("rename", json!(["ann", "Ann"])).await;
        renamed.expect(204);
    } else {
        let refusal = server.cli(&rollback).await.fails(1);
        let field = format!("{}.members/*", class.name);
        assert!(refusal.contains(&field), "{refusal}");
        assert!(!refusal.contains("motto"), "{refusal}");
        let with_consent = [&rollback[..], &["--lose-state", &field]].concat();
        server.cli(&with_consent).await.ok();
    }
    let fields = team.fields().await;
    assert_eq!(fields["members/ann"]["email"], "ann@example.com");
    assert_eq!(fields["motto"], "");
}

/// The object `newer` has a member and a field that the class no longer declares.
async fn stored_objects_are_restored(server: &Server, class: &Class) {
    let wider = class.object("wider");
    wider.invoke("join", json!(["barbara"])).await.expect(204);
    let objects = [wider, class.object("newer")];
    let stored = async || [objects[0].fields().await, objects[1].fields().await];
    let before = stored().await;

    let folder = tempfile::tempdir().unwrap();
    let [file, backups] = ["teams.jsonl", "backups"].map(|name| folder.path().join(name));
    let [file, backups] = [&file, &backups].map(|path| path.to_str().unwrap());
    let name = class.name.as_str();
    server.cli(&["backup", "create", backups]).await.ok();
    server.cli(&["class", "export", name, file]).await.ok();
    let import = ["class", "import", name, file, "--overwrite"];
    let restore = ["backup", "restore-objects", backups, name, "--overwrite"];
    for command in [import, restore] {
        for object in &objects {
            object.put(&json!({ "total": 1 })).send().await.ok();
        }
        server.cli(&command).await.ok();
        assert_eq!(stored().await, before);
    }

    // A file of another origin is checked strictly, and no version has declared `totl`.
    let member = json!({ "members/a": { "name": "a", "emial": "b" } });
    for (line, fault) in [
        (json!({ "id": "x", "fields": member }), "emial"),
        (
            json!({ "id": "x", "state_version": 1, "fields": { "totl": 1 } }),
            "totl",
        ),
    ] {
        fs::write(file, line.to_string()).unwrap();
        let refusal = server.cli(&import).await.fails(1);
        assert!(refusal.contains(fault), "{refusal}");
    }
}

async fn hook_cannot_delete_unread_fields(class: &Class, misspelt: &Bytes) {
    let old = |key: &str, value: Value| json!({ "$state-version": 1, "members/ann": { "name": "ann" }, key: value });
    let deploy = async |query: &str| class.redeploy_with(query, misspelt.clone(), MANIFEST).await;
    let [paid, noted] = ["paid", "noted"].map(|id| class.object(id));
    paid.put(&old("total", json!(500))).send().await.ok();
    let before = paid.fields().await;

    // Only `force` accepts that the methods change, and it skips the failures of the trial.
    deploy("force=true").await.ok();
    let consent = format!("lose_state={}.total", class.name);
    let call = paid.invoke("size", json!([])).await;
    assert_refused(&call, Code::Conflict, &["the field total", "--lose-state"]);
    assert_eq!(paid.fields().await, before);

    let with_note = old("notes/a", json!("a"));
    noted.put(&with_note).send().await.ok();
    assert_refused(&deploy(&consent).await, Code::Conflict, &["field notes/a"]);

    // The consent for `total` outlasts its deployment.
    deploy(&format!("{consent}&force=true")).await.ok();
    let consent = format!("lose_state={}.notes/*", class.name);
    deploy(&consent).await.ok();
    paid.put(&before).send().await.ok();
    for object in [paid, noted] {
        assert_eq!(object.invoke("size", json!([])).await.json(), 1);
    }
}
