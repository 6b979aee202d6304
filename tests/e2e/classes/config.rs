//! Configuration and secrets: the code of a class reads them, they change without a deployment, and
//! no secret is stored in plain text.

use std::path::Path;
use std::process::Command;

use oprc_tests::{Class, Kind, Object, Server, both, eventually, guests, run_on, write_secret};
use serde_json::{Value, json};

both!(changed_value_is_read_without_a_deployment);
both!(secret_is_encrypted_at_rest);

const SECRET: &str = "7Qw2vXz9LmRt4KpB8nYc";

/// What a method reads: by `wasi:config`, and in its environment.
async fn configured(object: &Object, name: &str) -> Value {
    object
        .invoke("configured", json!({ "name": name }))
        .await
        .expect(200)
        .json()
}

async fn changed_value_is_read_without_a_deployment(server: Server) {
    let manifest = "[class.config]\nCURRENCY = \"EUR\"\nUNIT = \"kg\"";
    let class = Class::deploy(&server, "Config", guests::caller(), manifest).await;
    let object = class.object("a");
    assert_eq!(configured(&object, "CURRENCY").await, json!(["EUR", "EUR"]));
    server
        .cli(&["class", "config", "set", &class.name, "CURRENCY=USD"])
        .await
        .ok();
    assert_eq!(configured(&object, "CURRENCY").await, json!(["USD", "USD"]));
    let list = server
        .cli(&["class", "config", "ls", &class.name])
        .await
        .ok();
    assert!(
        list.contains("USD") && list.contains("kg") && !list.contains("EUR"),
        "{list}"
    );
    server
        .cli(&["class", "config", "rm", &class.name, "CURRENCY"])
        .await
        .ok();
    assert_eq!(configured(&object, "CURRENCY").await, json!(["EUR", "EUR"]));
    // this server has no key for secrets
    let input = server.scratch().join("secret");
    write_secret(&input, SECRET);
    let error = server
        .cli_with(
            &["class", "secret", "set", &class.name, "API_KEY"],
            &[],
            Some(&input),
        )
        .await
        .fails(1);
    assert!(
        error.contains("--secrets-key-file") && !error.contains(SECRET),
        "{error}"
    );
}

async fn secret_is_encrypted_at_rest(kind: Kind) {
    const PLAIN: &str = "Hd8sWq3Zt6NbVc1";
    let server = Server::prepare(kind);
    let _logs_on_panic = server.show_logs_on_panic();
    let key_file = server.scratch().join("secrets-key");
    let [old_key, new_key] = ["5e", "6f"].map(|byte| byte.repeat(32));
    write_secret(&key_file, &old_key);
    let env = [("OPRC_SECRETS_KEY_FILE", key_file.to_str().unwrap())];
    server.start_host_with(&env);
    server.launch().await;
    let class = Class::deploy(&server, "Secret", guests::caller(), "").await;
    let input = server.scratch().join("secret");
    write_secret(&input, SECRET);
    server
        .cli_with(
            &["class", "secret", "set", &class.name, "API_KEY"],
            &[],
            Some(&input),
        )
        .await
        .ok();
    server
        .cli(&[
            "class",
            "config",
            "set",
            &class.name,
            &format!("PLAIN={PLAIN}"),
        ])
        .await
        .ok();
    assert_eq!(
        configured(&class.object("a"), "API_KEY").await,
        json!([SECRET, SECRET])
    );
    for command in [
        &["class", "secret", "ls", &class.name][..],
        &["class", "config", "ls", &class.name],
        &["cluster", "audit"],
    ] {
        let output = server.cli(command).await.ok();
        assert!(!output.contains(SECRET), "{output}");
        assert_eq!(
            output.contains("API_KEY"),
            command[1] != "config",
            "{output}"
        );
    }
    assert!(server.stop().await.success());
    assert!(
        is_in_files(&server.data_dir(), PLAIN),
        "the search finds what is stored in plain text"
    );
    assert!(!is_in_files(&server.data_dir(), SECRET));
    assert!(!(server.host_log() + &server.gateway_log()).contains(SECRET));
    write_secret(&key_file, &format!("{new_key}\n{old_key}"));
    server.start_host_with(&env);
    server.launch().await;
    assert_eq!(
        configured(&class.object("a"), "API_KEY").await,
        json!([SECRET, SECRET])
    );
}

/// Whether a file below `folder` contains the text.
fn is_in_files(folder: &Path, text: &str) -> bool {
    let code = Command::new("grep")
        .args(["-rqaF", text])
        .arg(folder)
        .status()
        .unwrap()
        .code();
    assert!(matches!(code, Some(0 | 1)), "grep ended with {code:?}");
    code == Some(0)
}

#[test]
fn later_run_of_a_turn_reads_the_same_configuration() {
    run_on(Kind::Embedded, |server| async move {
        let manifest = |wall_ms| {
            format!(
                "[class.config]\nRATE = \"old\"\n[class.limits]\nwall_ms = {wall_ms}\n[class.turns]\non_stuck = \"hold\""
            )
        };
        let class = Class::deploy(&server, "Config", guests::caller(), &manifest(400)).await;
        let object = class.object("a");
        let call = |key: &str| {
            let arguments = json!({ "name": "RATE", "class": class.name, "id": "b", "ms": 1_000 });
            let call = object.method("ask-with-config").json(&arguments);
            call.header("idempotency-key", key)
                .header("x-request-timeout-ms", 100_000)
        };
        drop(call("first").send().await);
        let locks = || async {
            server
                .cli(&["work", "ls", "--kind=lock", &class.name, "--output", "json"])
                .await
                .json()
        };
        eventually("the turn waits for an operator", || async {
            (locks().await["items"][0]["state"] == "paused").then_some(())
        })
        .await;
        server
            .cli(&["class", "config", "set", &class.name, "RATE=new"])
            .await
            .ok();
        class
            .redeploy(guests::caller(), &manifest(10_000))
            .await
            .expect(201);
        server
            .cli(&["work", "retry", &format!("{}/a", class.name), "--latest"])
            .await
            .ok();
        eventually("the turn is finished", || async {
            locks().await["items"]
                .as_array()
                .unwrap()
                .is_empty()
                .then_some(())
        })
        .await;
        assert_eq!(call("first").send().await.expect(200).json(), "old");
        assert_eq!(call("second").send().await.expect(200).json(), "new");
    });
}
