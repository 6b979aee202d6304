//! Nested calls: the results that a turn gets, what it may call, and the limits of a chain of
//! calls.

use oprc_tests::{Class, Object, Server, embedded, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};
use tokio::task::JoinSet;

embedded!(
    a_transfer_moves_money_or_does_nothing,
    results_and_failures_are_returned,
    functions_are_called_and_call,
    function_with_a_used_key_and_other_arguments_skips_no_call,
    failed_turn_keeps_its_nested_effects,
    reentrancy_is_rejected,
    call_depth_is_limited,
    crossing_chains_do_not_deadlock,
    readonly_method_calls_only_readonly_methods,
    readonly_function_calls_only_what_is_readonly,
    slow_read_only_method_is_not_awaited,
    a_misuse_ends_the_turn
);

const READONLY: &str = "readonly = [\"peek\", \"peek-function\", \"value\"]";

pub(super) async fn deploy(server: &Server, limits: &str) -> Class {
    Class::deploy(
        server,
        "Call",
        guests::caller(),
        &format!("{READONLY}\n{limits}"),
    )
    .await
}

/// The arguments of a call that calls `method` of `to`.
pub(super) fn calling(to: &Object, method: &str, payload: &Value) -> Value {
    json!({ "class": to.class.name, "id": to.id, "method": method, "payload": payload.to_string() })
}

/// The result of a call that `from` makes of `to`.
async fn ask(from: &Object, to: &Object, method: &str, payload: Value) -> Value {
    from.invoke("ask", calling(to, method, &payload))
        .await
        .expect(200)
        .json()
}

async fn a_transfer_moves_money_or_does_nothing(server: Server) {
    let class = Class::deploy(
        &server,
        "Account",
        guests::account(),
        "readonly = [\"balance\"]",
    )
    .await;
    let alice = class.object("alice");
    let bob = class.object("bob");
    alice
        .invoke("deposit", json!({ "amount": 10 }))
        .await
        .expect(200);
    let transfer = |to: &str, amount: u64| json!({ "to": to, "amount": amount });
    assert_eq!(
        alice
            .invoke("transfer", transfer("bob", 3))
            .await
            .expect(200)
            .json(),
        7
    );
    assert_eq!(bob.fields().await["balance"], 3);
    let short = alice.invoke("transfer", transfer("bob", 8)).await;
    let short = short.problem(Code::FunctionError);
    assert_eq!(
        short["error"],
        json!({ "overdraft": { "balance": 7, "wanted": 8 } })
    );
    // if bob's object rejects the credit, the debit is undone
    bob.put(&json!({ "balance": i64::MAX })).send().await.ok();
    let refused = alice.invoke("transfer", transfer("bob", 1)).await;
    assert_eq!(
        refused.problem(Code::FunctionError)["error"],
        json!({ "refused": "\"too-large\"" })
    );
    let refused = alice.invoke("transfer", transfer("alice", 1)).await;
    let refused = refused.problem(Code::FunctionError);
    assert!(
        refused["error"]["refused"]
            .as_str()
            .unwrap()
            .contains("waits for this very call"),
        "{refused}"
    );
    assert_eq!(alice.fields().await["balance"], 7);
}

async fn results_and_failures_are_returned(server: Server) {
    let class = deploy(&server, "").await;
    let a = class.object("a");
    let b = class.object("b");
    for sum in [5, 10] {
        assert_eq!(
            ask(&a, &b, "add", json!({ "by": 5 })).await,
            sum.to_string()
        );
    }
    assert_eq!(ask(&a, &b, "value", json!({})).await, "10");
    let failures = [
        ("refuse", json!({ "code": 7 }), "failed: {\"code\":7}"),
        ("explode", json!({}), "trap"),
        ("nothing-of-that-name", json!({}), "not-found"),
        ("add", json!({ "by": "x" }), "invalid"),
    ];
    for (method, payload, result) in failures {
        assert_eq!(ask(&a, &b, method, payload).await, result);
    }
    let nowhere = json!({ "class": "Nowhere", "id": "x", "method": "add", "payload": "" });
    assert_eq!(
        a.invoke("ask", nowhere).await.expect(200).json(),
        "not-found"
    );
    // An id can come from a URL, so an impossible one is no misuse.
    for id in ["", "..", "a\nb", &"x".repeat(300)] {
        let impossible = class.object(id);
        assert_eq!(
            ask(&a, &impossible, "add", json!({ "by": 1 })).await,
            "invalid"
        );
    }
    assert_eq!(b.fields().await, json!({ "n": 10 }));
    assert_eq!(
        a.fields().await["calls"],
        12,
        "each call got a response, and object a continued"
    );
    // an object of another class, with a generic handler
    let kv = Class::deploy(&server, "Kv", guests::kv(), "")
        .await
        .object("k");
    let pair = json!({ "key": "x", "value": [1] });
    assert_eq!(ask(&a, &kv, "set", pair).await, "true");
    assert_eq!(ask(&a, &kv, "get", json!({ "key": "x" })).await, "[1]");
    assert_eq!(
        ask(&a, &kv, "get", json!({ "key": "y" })).await,
        "failed: {\"missing\":\"y\"}"
    );
}

async fn functions_are_called_and_call(server: Server) {
    let class = deploy(&server, "deterministic = [\"relay\"]").await;
    let a = class.object("a");
    let b = class.object("b");
    let relay = calling(&b, "add", &json!({ "by": 2 }));
    let function =
        json!({ "class": class.name, "function": "relay", "payload": relay.to_string() });
    assert_eq!(
        a.invoke("ask-function", function.clone())
            .await
            .expect(200)
            .json(),
        "\"2\""
    );
    assert_eq!(
        class
            .function("relay")
            .json(&relay)
            .send()
            .await
            .expect(200)
            .json(),
        "4"
    );
    // reentrancy is also rejected through a function
    let back = calling(&a, "add", &json!({ "by": 2 }));
    let function = json!({ "class": class.name, "function": "relay", "payload": back.to_string() });
    assert_eq!(
        a.invoke("ask-function", function).await.expect(200).json(),
        "\"reentrant-call\""
    );
    assert_eq!(
        (&a.fields().await["calls"], &b.fields().await["n"]),
        (&json!(2), &json!(4))
    );
    // a retry with the same key runs a deterministic function again, but its nested calls take
    // effect once
    for _ in 0..2 {
        let again = class
            .function("relay")
            .json(&relay)
            .header("idempotency-key", "k")
            .send()
            .await;
        assert_eq!(again.expect(200).json(), "6");
    }
    let other = calling(&b, "add", &json!({ "by": 3 }));
    let other = class
        .function("relay")
        .json(&other)
        .header("idempotency-key", "k")
        .send()
        .await;
    assert_eq!(other.expect(200).json(), "9");
}

/// Otherwise a transfer with a used key and a new receiver would deposit without a withdrawal.
async fn function_with_a_used_key_and_other_arguments_skips_no_call(server: Server) {
    let class = deploy(&server, "deterministic = [\"ask-many\"]").await;
    for to in ["b", "c", "b"] {
        let arguments =
            json!({ "class": class.name, "ids": ["a", to], "method": "add", "payload": "[1]" });
        let call = class.function("ask-many").json(&arguments);
        // It fails after its calls, because a function has no fields.
        let _ = call.header("idempotency-key", "k").send().await;
    }
    for (id, calls) in [("a", 2), ("b", 1), ("c", 1)] {
        assert_eq!(class.object(id).fields().await["n"], calls, "{id}");
    }
}

async fn failed_turn_keeps_its_nested_effects(server: Server) {
    let class = deploy(&server, "").await;
    let a = class.object("a");
    let b = class.object("b");
    let call = || {
        let arguments = calling(&b, "add", &json!({ "by": 4 }));
        a.method("ask-and-fail")
            .json(&arguments)
            .header("idempotency-key", "k")
    };
    for replayed in [false, true] {
        let reply = call().send().await;
        assert_eq!(reply.header("idempotency-replayed").is_some(), replayed);
        assert_eq!(reply.problem(Code::FunctionError)["error"], "4");
    }
    assert_eq!(b.fields().await["n"], 4);
    a.get().await.problem(Code::NotFound);
    // the outcome of a turn that only makes calls is stored too
    let only = || {
        a.method("ask-only")
            .json(&calling(&b, "add", &json!({ "by": 4 })))
            .header("idempotency-key", "o")
    };
    for _ in 0..2 {
        assert_eq!(only().send().await.expect(200).json(), "8");
    }
    assert_eq!(b.fields().await["n"], 8);
}

async fn reentrancy_is_rejected(server: Server) {
    let class = deploy(&server, "[class.limits]\nwall_ms = 60000").await;
    let a = class.object("a");
    let b = class.object("b");
    // A call that waited for its own chain would end with a timeout instead.
    assert_eq!(
        ask(&a, &a, "add", json!({ "by": 1 })).await,
        "reentrant-call"
    );
    let back = calling(&a, "add", &json!({ "by": 1 }));
    assert_eq!(ask(&a, &b, "ask", back).await, "\"reentrant-call\"");
    let around = json!({ "class": class.name, "path": ["b", "c", "a"] });
    assert_eq!(
        a.invoke("walk", around).await.expect(200).json(),
        "reentrant-call"
    );
    // consecutive calls of one object are not a chain, and all objects are free afterwards
    assert_eq!(
        a.invoke("walk", json!({ "class": class.name, "path": ["b", "c"] }))
            .await
            .json(),
        "3"
    );
    assert_eq!(a.fields().await["calls"], 4);
}

async fn call_depth_is_limited(server: Server) {
    for (limits, depth) in [("", 16), ("[class.limits]\ncall_depth = 3", 3)] {
        let class = deploy(&server, limits).await;
        let walk = async |steps: usize| {
            let path: Vec<String> = (1..=steps).map(|n| format!("o{n}")).collect();
            let arguments = json!({ "class": class.name, "path": path });
            class
                .object("o0")
                .invoke("walk", arguments)
                .await
                .expect(200)
                .json()
        };
        assert_eq!(walk(depth).await, (depth + 1).to_string());
        assert_eq!(walk(depth + 1).await, "call-depth");
    }
}

async fn crossing_chains_do_not_deadlock(server: Server) {
    let class = deploy(&server, "[class.limits]\nwall_ms = 4000").await;
    let a = class.object("a");
    let b = class.object("b");
    // Each waits for the other once it has called a third. So neither can restart.
    let mut calls = JoinSet::new();
    for (from, to) in [(&a, &b), (&b, &a)] {
        let third = format!("third-of-{}", from.id);
        let arguments = json!({ "class": class.name, "id": to.id, "third": third });
        let from = from.clone();
        calls.spawn(async move { from.invoke("ask-after", arguments).await.expect(200).json() });
    }
    let replies = calls.join_all().await;
    let cancelled = replies
        .iter()
        .filter(|reply| **reply == "call-timeout")
        .count();
    assert!(cancelled > 0, "{replies:?}");
    // Both are free again, and a call that was cancelled has not been made.
    let mut sum = 0;
    for object in [&a, &b] {
        sum += object
            .invoke("add", json!({ "by": 1 }))
            .await
            .expect(200)
            .json()
            .as_u64()
            .unwrap();
    }
    assert_eq!(sum as usize, 2 + replies.len() - cancelled, "{replies:?}");
}

async fn readonly_method_calls_only_readonly_methods(server: Server) {
    let class = deploy(&server, "").await;
    let a = class.object("a");
    let b = class.object("b");
    b.invoke("add", json!({ "by": 3 })).await.expect(200);
    let peek = async |method: &str, payload| a.invoke("peek", calling(&b, method, &payload)).await;
    assert_eq!(peek("value", json!({})).await.expect(200).json(), "3");
    let nested = calling(&class.object("c"), "value", &json!({}));
    assert_eq!(peek("peek", nested).await.expect(200).json(), "\"0\"");
    let problem = peek("add", json!({ "by": 1 })).await.problem(Code::Invalid);
    assert!(
        problem["detail"]
            .as_str()
            .unwrap()
            .contains("is not read-only"),
        "{problem}"
    );
    let function = json!({ "class": class.name, "function": "who" });
    a.invoke("peek-function", function)
        .await
        .problem(Code::Invalid);
    // a read-only method cannot write through nested calls, even if a writing method called it
    let through = calling(&b, "add", &json!({ "by": 1 }));
    assert_eq!(
        ask(&a, &class.object("c"), "peek", through).await,
        "invalid"
    );
    assert_eq!(b.fields().await["n"], 3);
}

async fn readonly_function_calls_only_what_is_readonly(server: Server) {
    let manifest = r#"readonly = ["relay", "peek-function", "value", "who"]"#;
    let class = Class::deploy(&server, "Call", guests::caller(), manifest).await;
    let b = class.object("b");
    b.invoke("add", json!([2])).await.expect(200);
    let relay = |method, payload| class.function("relay").json(&calling(&b, method, &payload));
    assert_eq!(relay("value", json!([])).send().await.ok().json(), "2");
    relay("add", json!([1])).send().await.problem(Code::Invalid);
    assert_eq!(b.fields().await["n"], 2);

    let who = json!({ "class": class.name, "function": "who" });
    for caller in [b.method("peek-function"), class.function("peek-function")] {
        let result = caller.json(&who).send().await.ok().json();
        assert!(result.as_str().unwrap().starts_with('"'), "{result}");
    }
}

async fn slow_read_only_method_is_not_awaited(server: Server) {
    let manifest = "readonly = [\"peek-twice\"]\n[class.limits]\nwall_ms = 60000";
    let slow = Class::deploy(&server, "Slow", guests::prober(), manifest).await;
    // The turn has an eighth of this to cancel the call and go on, also on a busy machine.
    let a = deploy(&server, "[class.limits]\nwall_ms = 4000")
        .await
        .object("a");
    let read = json!({ "class": slow.name, "id": "x", "key": "k", "ms": 50_000 });
    assert_eq!(
        ask(&a, &slow.object("s"), "peek-twice", read).await,
        "call-timeout"
    );
    assert_eq!(a.fields().await, json!({ "calls": 1 }), "the turn went on");
}

async fn a_misuse_ends_the_turn(server: Server) {
    let class = deploy(&server, "").await;
    let a = class.object("a");
    for wrong in [
        json!({ "class": "no class", "id": "b", "method": "add", "payload": "" }),
        json!({ "class": class.name, "id": "b", "method": "no method", "payload": "" }),
    ] {
        let problem = a.invoke("ask", wrong).await.problem(Code::Invalid);
        assert!(
            problem["detail"]
                .as_str()
                .unwrap()
                .contains("objects.invoke"),
            "{problem}"
        );
    }
    a.get().await.problem(Code::NotFound);
}
