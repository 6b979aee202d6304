//! This version reads the data directories of earlier ones. `scripts/record-data-directory` has recorded them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use oprc_tests::{Kind, Server, eventually, root, run};
use oprc_types::clock::now_ms;
use serde_json::{Deserializer, Value, json};

#[test]
fn data_of_earlier_versions_is_read() {
    run(async {
        for archive in archives() {
            eprintln!("{}", archive.display());
            check(&archive).await;
        }
    });
}

/// One for each recorded version.
fn archives() -> Vec<PathBuf> {
    let folder = root().join("tests/data");
    let files = fs::read_dir(&folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|file| file.path());
    let archives: Vec<_> = files
        .filter(|file| file.extension().is_some_and(|extension| extension == "gz"))
        .collect();
    let folder = folder.display();
    assert!(
        !archives.is_empty(),
        "{folder} has no recorded data: run scripts/record-data-directory"
    );
    archives
}

async fn check(archive: &Path) {
    let server = Server::prepare(Kind::Embedded);
    let _logs_on_panic = server.show_logs_on_panic();
    let scratch = server.scratch();
    let extracted = Command::new("tar")
        .args(["--extract", "--gzip", "--no-same-owner", "--file"])
        .arg(archive)
        .arg("--directory")
        .arg(scratch)
        .status();
    assert!(extracted.unwrap().success());
    let text = |file: &str| {
        fs::read_to_string(scratch.join(file))
            .unwrap()
            .trim()
            .to_owned()
    };

    // The clock continues at the time of the recording, so that nothing has expired.
    let recorded_at_ms: u64 = text("recorded-at-ms").parse().unwrap();
    let clock_offset_ms = format!("-{}", now_ms() - recorded_at_ms);
    let secrets_key = scratch.join("secrets-key");
    server.set_ingress_args(&["--auth"]);
    server.start_host_with(&[
        ("OPRC_TEST_CLOCK_OFFSET_MS", &clock_offset_ms),
        ("OPRC_SECRETS_KEY_FILE", secrets_key.to_str().unwrap()),
    ]);
    server.ready().await;
    let root_key = server.data_dir().join("root-key");
    let key = [("OPRC_KEY_FILE", root_key.to_str().unwrap())];
    let oprc = async |args: &[&str]| server.cli_with(args, &key, None).await.ok();

    for file in fs::read_dir(scratch.join("outputs")).unwrap() {
        let file = file.unwrap().path();
        if file
            .extension()
            .is_some_and(|extension| extension == "command")
        {
            let command = fs::read_to_string(&file).unwrap();
            let args: Vec<_> = command
                .split_whitespace()
                .chain(["--output", "json"])
                .collect();
            let found = documents(&oprc(&args).await);
            let recorded = documents(&fs::read_to_string(file.with_extension("json")).unwrap());
            assert!(
                includes(&found, &recorded),
                "{command}{found:#}\nbefore: {recorded:#}"
            );
        }
    }

    let count = async |object: &str| oprc(&["get", object, "count"]).await.trim().to_owned();
    for (key, arguments) in [("first", r#"{"n": 7}"#), ("second", r#"{"n": 11}"#)] {
        oprc(&[
            "invoke",
            "Mail/a",
            "note",
            arguments,
            "--idempotency-key",
            key,
        ])
        .await;
    }
    assert_eq!(count("Mail/a").await, "2", "no call has run again");
    let secret = oprc(&["invoke", "Config/a", "configured", r#"["API_KEY"]"#]).await;
    assert_eq!(
        documents(&secret),
        json!([[text("secret"), text("secret")]])
    );
    let reader = server.http().with_key(&text("reader-key"));
    reader
        .get("/api/v1/classes/Mail/objects/a")
        .send()
        .await
        .expect(200);
    oprc(&["set", "Mail/c", "ok=yes"]).await;
    oprc(&["dead-letters", "retry", "Mail"]).await;
    eventually("the dead letter has run", || async {
        let object = server
            .cli_with(&["get", "Mail/c", "count"], &key, None)
            .await;
        (object.code == 0 && object.out.trim() == "1").then_some(())
    })
    .await;
}

/// The JSON documents that a command has printed.
fn documents(text: &str) -> Value {
    Deserializer::from_str(text)
        .into_iter::<Value>()
        .map(Result::unwrap)
        .collect()
}

/// Whether `found` has everything that `recorded` has. Later versions add members to objects.
fn includes(found: &Value, recorded: &Value) -> bool {
    match (found, recorded) {
        (Value::Object(found), Value::Object(recorded)) => {
            recorded.iter().all(|(name, recorded)| {
                found
                    .get(name)
                    .is_some_and(|found| includes(found, recorded))
            })
        }
        (Value::Array(found), Value::Array(recorded)) => {
            found.len() == recorded.len()
                && found
                    .iter()
                    .zip(recorded)
                    .all(|(found, recorded)| includes(found, recorded))
        }
        _ => found == recorded,
    }
}
