//! The commands show what end users can reach, and tell callers nothing else about a class.

use std::fs;

use oprc_tests::{Kind, embedded, guests, root};

use crate::access::authorization::{closed, key};

embedded!(preview_deployment_and_description_show_the_entry_points);

const ENTRY_POINTS: &str = "\
open to                     kind       names
all signed-in users         functions  who_am_i
users, if authorize agrees  methods    burn, note, online, recall, seal, take_over
users, if authorize agrees  sockets    $connect, dictate
users, if authorize agrees  MCP tools  note, recall, seal

hint: these MCP tools need the scope write: housekeeping, peek;";

async fn preview_deployment_and_description_show_the_entry_points(kind: Kind) {
    let (server, admin) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let component = server.scratch().join("diary.wasm");
    fs::write(&component, guests::diary()).unwrap();
    let manifest = root().join("tests/guests/diary/oprc.toml");
    let [component, manifest] = [&component, &manifest].map(|path| path.to_str().unwrap());

    let key_file = server.scratch().join("root");
    let env = [("OPRC_KEY_FILE", key_file.to_str().unwrap())];
    let preview = ["deploy", component, "--manifest", manifest, "--dry-run"];
    let deploy = ["deploy", component, "--manifest", manifest];
    let describe = ["class", "describe", "Diary"];
    for command in [&preview[..], &deploy, &describe] {
        let printed = server.cli_with(command, &env, None).await.ok();
        assert!(printed.contains(ENTRY_POINTS), "{printed}");
    }

    let (_, caller) = key(&admin, &["call".into()]).await;
    let token = caller
        .authorization()
        .unwrap()
        .trim_start_matches("Bearer ");
    let printed = server
        .cli_with(&describe, &[("OPRC_KEY", token)], None)
        .await
        .ok();
    assert!(printed.contains("recall(): string"), "{printed}");
    for hidden in ["peek", "greet", "limits", "by-owner", "backoffice"] {
        assert!(!printed.contains(hidden), "{printed}");
    }
}
