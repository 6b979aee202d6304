//! Asynchronous calls with idempotency keys and ids: one key names one call, and one id finds it.

use oprc_tests::{Server, both, embedded};
use oprc_types::error::Code;
use serde_json::json;

use crate::messaging::async_invocations::{
    accepted, add, decided, fresh, keyed, later, nap, read_invocation,
};

both!(command_submits_and_awaits_a_call);
embedded!(
    key_of_another_call_is_rejected,
    synchronous_call_with_the_same_key_gets_the_outcome,
    malformed_and_unknown_ids_are_rejected,
    function_sees_the_key_and_headers
);

async fn key_of_another_call_is_rejected(server: Server) {
    let object = fresh(&server, "").await;
    let call = || later(keyed(add(&object, 5), "k"));
    let location = accepted(&call().send().await);
    for _ in 0..3 {
        assert_eq!(accepted(&call().send().await), location);
    }
    let others = [
        later(keyed(add(&object, 6), "k")),
        later(keyed(
            object.method("append").json(&json!({ "token": "t" })),
            "k",
        )),
        keyed(add(&object, 6), "k"),
        keyed(object.put(&json!({ "n": 9 })), "k"),
    ];
    for other in others.clone() {
        other.send().await.problem(Code::IdempotencyMismatch);
    }
    assert_eq!(decided(&object.class, &location).await["result"], 5);
    for other in others {
        other.send().await.problem(Code::IdempotencyMismatch);
    }
    assert_eq!(accepted(&call().send().await), location);
    assert_eq!(object.fields().await, json!({ "n": 5 }));
    // the same key on another object identifies another call
    let other = object.class.object("p");
    assert_ne!(
        accepted(&later(keyed(add(&other, 5), "k")).send().await),
        location
    );
}

async fn synchronous_call_with_the_same_key_gets_the_outcome(server: Server) {
    let object = fresh(&server, "").await;
    let napping = nap(&server, &object, 700, |call| call).await;
    let call = || keyed(add(&object, 5), "k");
    let location = accepted(&later(call()).send().await);
    let waited_for = call().send().await.expect(200);
    assert_eq!(waited_for.json(), 5);
    assert_eq!(decided(&object.class, &location).await["result"], 5);
    // and the other way round: a finished call does not run again
    assert_eq!(call().send().await.expect(200).json(), 5);
    keyed(add(&object, 1), "first").send().await.expect(200);
    let location = accepted(&later(keyed(add(&object, 1), "first")).send().await);
    assert_eq!(read_invocation(&object.class, &location).await["result"], 6);
    assert_eq!(object.fields().await["n"], 6);
    napping.await.unwrap().expect(204);
}

async fn malformed_and_unknown_ids_are_rejected(server: Server) {
    let object = fresh(&server, "").await;
    let http = &object.class.http;
    let location = accepted(&later(add(&object, 1)).send().await);
    for garbage in [
        "garbage",
        "%00",
        "AQ",
        &format!("{}!", location.rsplit('/').next().unwrap()),
    ] {
        http.get(format!("/api/v1/invocations/{garbage}"))
            .send()
            .await
            .problem(Code::Invalid);
    }
    for wait in ["5", "61s", "-1s", "soon"] {
        http.get(format!("{location}?wait={wait}"))
            .send()
            .await
            .problem(Code::Invalid);
    }
    http.get(format!("{location}?wait=1s&wait=1s"))
        .send()
        .await
        .problem(Code::Invalid);
    http.post(&location)
        .send()
        .await
        .problem_with(Code::Invalid, 405);
    decided(&object.class, &location).await;
    // well-formed, but the call does not exist: the id belongs to another object
    let other = object.class.object("p");
    let known = accepted(&later(keyed(add(&other, 1), "k")).send().await);
    let encoded = known.rsplit('/').next().unwrap();
    let (first, rest) = encoded.split_at(4);
    let forged = format!(
        "{first}{}{}",
        if rest.starts_with('A') { 'B' } else { 'A' },
        &rest[1..]
    );
    http.get(format!("/api/v1/invocations/{forged}"))
        .send()
        .await
        .problem(Code::NotFound);
}

async fn function_sees_the_key_and_headers(server: Server) {
    let object = fresh(&server, "").await;
    let call = keyed(object.method("circumstances-of-call"), "k").header("x-tenant", "blue");
    let location = accepted(&later(call).send().await);
    let seen = &decided(&object.class, &location).await["result"];
    assert_eq!(seen["invocation-id"], "k");
    assert!(
        seen["headers"]
            .as_array()
            .unwrap()
            .contains(&json!(["x-tenant", "blue"])),
        "{seen}"
    );
}

async fn command_submits_and_awaits_a_call(server: Server) {
    let object = fresh(&server, "").await;
    let target = format!("{}/o", object.class.name);
    let id = server
        .cli(&["invoke", &target, "add", "{\"by\": 5}", "--async"])
        .await
        .ok();
    let id = id.trim();
    assert_eq!(
        server
            .cli(&["work", "show", "--call", id, "--wait", "30s"])
            .await
            .ok(),
        "done\n5\n"
    );
    let output = server
        .cli(&["work", "show", "--call", id, "--output", "json"])
        .await
        .json();
    assert_eq!(
        (&output["id"], &output["state"], &output["result"]),
        (&json!(id), &json!("done"), &json!(5))
    );
    let arguments = "{\"reason\": \"poor\", \"balance\": 1}";
    let args = [
        "invoke",
        &target,
        "refuse",
        arguments,
        "--async",
        "--idempotency-key",
        "k",
        "--output",
        "json",
    ];
    let output = server.cli(&args).await.json();
    let failed = server
        .cli(&[
            "work",
            "show",
            "--call",
            output["id"].as_str().unwrap(),
            "--wait",
            "90s",
        ])
        .await;
    assert_eq!((failed.code, failed.out.as_str()), (1, "failed\n"));
    assert!(failed.err.contains("poor"), "{}", failed.err);
    assert_eq!(
        server
            .cli(&["work", "show", "--call", "garbage"])
            .await
            .code,
        1
    );
    assert_eq!(
        server
            .cli(&[
                "invoke",
                &target,
                "add",
                "--async",
                "--consistency",
                "stale"
            ])
            .await
            .code,
        2
    );
}
