//! What guests and users write cannot control the terminal on which a client command shows it.
//! Programs that read the output get it unchanged.

use oprc_tests::{Class, Server, embedded, guests, in_terminal};
use serde_json::json;

embedded!(
    #[ignore = "needs the program `script`"]
    text_cannot_control_the_terminal
);

/// Sets the title, clears the screen, changes the color with an 8-bit code, and reverses what
/// follows.
const HARMFUL: &str = "\u{1b}]0;owned\u{7}\u{1b}[2J\u{9b}31m\u{202e}text";

/// A component whose function traps in another one with a harmful name, which is part of the
/// backtrace.
const TRAPS: &str = r#"(component
    (core module $m
        (func (export "explode") call $"\1b]0;owned\07\1b[2J\c2\9b31m")
        (func $"\1b]0;owned\07\1b[2J\c2\9b31m" unreachable))
    (core instance $i (instantiate $m))
    (func (export "explode") (canon lift (core func $i "explode"))))"#;

async fn text_cannot_control_the_terminal(server: Server) {
    let class = Class::deploy(&server, "Text", guests::prober(), "").await;
    let traps = Class::deploy(&server, "Traps", wat::parse_str(TRAPS).unwrap().into(), "").await;
    let object = class.object("o");
    object
        .put(&json!({ "note": { "$text": HARMFUL } }))
        .send()
        .await
        .expect(201);
    object.invoke("say", json!([HARMFUL, HARMFUL])).await.ok();
    object
        .invoke(
            "run",
            json!([[{ "emit": ["topic", format!("\"{HARMFUL}\"")] }]]),
        )
        .await
        .ok();
    let url = server.url();
    let env = [("OPRC_SERVER", url.as_str())];
    let harmful_json = json!([HARMFUL, 1]).to_string();
    let address = format!("{}/o", class.name);
    let traps = format!("{}/o", traps.name);
    for args in [
        &["get", &address][..],
        &["get", &address, "note"],
        &["get", &address, "--output", "json"],
        &["get", &address, "note", "--output", "json"],
        &["invoke", &address, "run", r#"[[{ "get": "note" }]]"#],
        &["invoke", &address, "refuse", &harmful_json],
        &["invoke", &traps, "explode"],
        &["invoke", &traps, "explode", "--output", "json"],
        &["logs", &class.name],
        &["logs", &class.name, "--output", "json"],
        &["watch", &address, "--since", "oldest", "--limit", "2"],
        &[
            "watch", &address, "--since", "oldest", "--limit", "2", "--output", "json",
        ],
    ] {
        let shown = in_terminal(args, server.scratch(), &env).await;
        assert!(shown.contains("31m"), "{args:?} shows the text: {shown:?}");
        let is_harmful = |c: char| c.is_control() && !"\r\n\t".contains(c) || c == '\u{202e}';
        assert!(!shown.contains(is_harmful), "{args:?}: {shown:?}");
    }
    assert_eq!(
        server.cli(&["get", &address, "note"]).await.ok(),
        HARMFUL,
        "programs get the exact bytes"
    );
}
