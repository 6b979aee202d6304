//! The host's log has the output and the traps of guests, with class, object, method and invocation
//! id.

use oprc_tests::{Class, Server, embedded, guests, unique};
use oprc_types::error::Code;
use serde_json::json;

embedded!(printed, panics, odd_output);

async fn printed(server: Server) {
    let class = Class::deploy(&server, "Logs", guests::prober(), "").await;
    let out = unique("said-on-output");
    let err = unique("said-on-error");
    let reply = class
        .object("alice")
        .invoke("say", json!({ "out": out, "err": err }))
        .await
        .expect(204);
    let invocation = reply.header("oprc-invocation-id").unwrap().to_owned();
    for said in [&out, &err] {
        server
            .logged(&[said, &class.name, "alice", "say", &invocation])
            .await;
    }
    let out = unique("said-by-function");
    let err = unique("said-by-function");
    class
        .function("say")
        .json(&json!({ "out": out, "err": err }))
        .send()
        .await
        .expect(204);
    server.logged(&[&out, &class.name, "say"]).await;
}

async fn panics(server: Server) {
    let class = Class::deploy(&server, "Logs", guests::prober(), "").await;
    let reply = class
        .object("alice")
        .method("explode")
        .header("idempotency-key", "the-panic")
        .send()
        .await;
    reply.problem(Code::Trap);
    server
        .logged(&[
            "the prober exploded",
            &class.name,
            "alice",
            "explode",
            "the-panic",
        ])
        .await;
}

/// A guest can neither forge log lines, nor flood the log with one endless line.
async fn odd_output(server: Server) {
    let class = Class::deploy(&server, "Logs", guests::prober(), "").await;
    let object = class.object("alice");
    let mark = unique("forged");
    let forged = format!("first\n2026-01-01T00:00:00Z ERROR oprc: {mark}\r\n\u{1b}[31m{mark}");
    object
        .invoke("say", json!({ "out": forged, "err": "" }))
        .await
        .expect(204);
    let line = server.logged(&[&mark]).await;
    assert!(
        line.contains(&class.name),
        "the line names its source: {line:?}"
    );
    for line in server
        .host_log()
        .lines()
        .filter(|line| line.contains(&mark))
    {
        assert!(
            !line.starts_with("2026-01-01") && line.contains(&class.name),
            "{line:?}"
        );
        assert!(
            !line.contains("\u{1b}[31m"),
            "no escapes of the guest's: {line:?}"
        );
    }
    let long = "x".repeat(900_000);
    // other tests write to the log too
    let logged = || {
        server
            .host_log()
            .lines()
            .filter(|line| line.contains(&class.name))
            .map(str::len)
            .sum::<usize>()
    };
    let before = logged();
    object
        .invoke("say", json!({ "out": long, "err": "the end" }))
        .await
        .expect(204);
    server.logged(&["the end", &class.name]).await;
    assert!(
        logged() - before < 500_000,
        "one call cannot fill the disk with its log"
    );
}
