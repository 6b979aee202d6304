//! Files as editors save them: a byte order mark changes nothing, and invalid bytes are refused.

use std::fs;

use oprc_tests::{Class, Kind, Server, guests, run, unique, write_secret};
use serde_json::json;

/// The text with a byte order mark in UTF-8 and in UTF-16, as programs on Windows save it.
fn with_marks(text: &str) -> [Vec<u8>; 2] {
    let marked = format!("\u{feff}{text}");
    let wide = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
    [marked.into_bytes(), wide]
}

#[test]
fn byte_order_mark_is_no_part_of_a_key_a_secret_or_an_argument() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        let path = |name: &str| server.scratch().join(name);
        let key_file = path("secrets-key");
        write_secret(&key_file, &format!("\u{feff}{}\r", "5e".repeat(32)));
        server.start_host_with(&[("OPRC_SECRETS_KEY_FILE", key_file.to_str().unwrap())]);
        server.launch().await;
        fs::write(path("caller.wasm"), guests::caller()).unwrap();

        for form in 0..2 {
            let class = unique("Marked");
            let manifest = format!("[class]\r\nname = '{class}'\r\ncomponent = 'caller.wasm'\r\n");
            for (name, text) in [
                ("marked.toml", manifest.as_str()),
                ("settings.toml", "output = 'json'\r\n"),
                ("value", "café\r\n"),
                ("arguments", "[\"KEY\"]\r\n"),
            ] {
                fs::write(path(name), &with_marks(text)[form]).unwrap();
            }

            let deploy = [
                "deploy",
                "--manifest",
                "marked.toml",
                "--config",
                "settings.toml",
            ];
            assert_eq!(server.cli(&deploy).await.json()["class"], json!(class));
            let set = ["class", "secret", "set", &class, "KEY"];
            server.cli_with(&set, &[], Some(&path("value"))).await.ok();
            let read = ["invoke", &format!("{class}/a"), "configured", "@arguments"];
            assert_eq!(server.cli(&read).await.json(), json!(["café", "café"]));
        }
    });
}

#[test]
fn invalid_text_is_refused_and_bytes_stay_bytes() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Bytes", guests::types(), "").await;
        let file = unique("latin");
        fs::write(server.scratch().join(&file), b"# a\ncaf\xe9\n").unwrap();
        let (argument, assignment) = (format!("@{file}"), format!("A=@{file}"));
        for args in [
            &["deploy", "--manifest", &file][..],
            &["class", "ls", "--config", &file],
            &["class", "ls", "--key-file", &file],
            &["class", "config", "set", &class.name, &assignment],
            &["invoke", &class.name, "join", &argument],
        ] {
            let refusal = server.cli(args).await;
            let cause = format!("{file}: line 2 is not valid UTF-8");
            assert!(
                refusal.code != 0 && refusal.err.contains(&cause),
                "{refusal:?}"
            );
        }

        fs::write(server.scratch().join(&file), "\u{feff}raw").unwrap();
        let echo = ["invoke", &class.name, "echo-bytes", &argument, "--raw"];
        assert_eq!(server.cli(&echo).await.ok(), "\u{feff}raw");
    });
}
