//! The call of a function takes effect once if it has an idempotency key or is asynchronous.

use oprc_tests::{Server, both, embedded};
use oprc_types::error::Code;
use serde_json::json;
use tokio::task::JoinSet;

use super::nested_calls::{calling, deploy};
use crate::messaging::async_invocations::{accepted, decided, later};

both!(concurrent_retries_get_one_outcome);
embedded!(
    retry_neither_skips_nor_repeats_a_call,
    failure_is_the_outcome_of_each_retry,
    interrupted_function_is_not_run_again
);

async fn concurrent_retries_get_one_outcome(server: Server) {
    let class = deploy(&server, "").await;
    let account = class.object("ann");
    let pay = |amount: u8| {
        let arguments = calling(&account, "add", &json!([amount]));
        class.function("relay").json(&arguments)
    };
    let keyed = |amount| pay(amount).header("idempotency-key", "payout-1");
    let retries: JoinSet<_> = (0..8).map(|_| keyed(100).send()).collect();
    let replies = retries.join_all().await;
    let runs = replies
        .iter()
        .filter(|it| it.header("idempotency-replayed").is_none());
    assert_eq!(runs.count(), 1);
    for reply in replies {
        assert_eq!(reply.expect(200).json(), "100");
    }

    keyed(5).send().await.problem(Code::IdempotencyMismatch);
    assert_eq!(pay(1).send().await.expect(200).json(), "101");
}

/// The function `pay` withdraws, and then deposits to a payee that depends on the state.
async fn retry_neither_skips_nor_repeats_a_call(server: Server) {
    let class = deploy(&server, "").await;
    let pay = class.function("pay").json(&json!([class.name]));
    let pay = pay.header("idempotency-key", "k");
    for is_async in [false, false, true] {
        let choice = class.object("choice");
        choice.invoke("add", json!([1])).await.expect(200);
        if is_async {
            decided(&class, &accepted(&later(pay.clone()).send().await)).await;
        } else {
            pay.clone().send().await.expect(200);
        }
        assert_eq!(class.object("payer").fields().await["n"], -1);
        assert_eq!(class.object("payee-1").fields().await["n"], 1);
    }
    class.object("payee-2").get().await.expect(404);
}

async fn failure_is_the_outcome_of_each_retry(server: Server) {
    let class = deploy(&server, "").await;
    let account = class.object("ann");
    let call = class
        .function("ask-and-fail")
        .header("idempotency-key", "k");
    let call = call.json(&calling(&account, "add", &json!([1])));
    for _ in 0..2 {
        call.clone().send().await.problem(Code::FunctionError);
    }
    assert_eq!(account.fields().await["n"], 1);
}

async fn interrupted_function_is_not_run_again(server: Server) {
    let class = deploy(&server, "[class.limits]\nwall_ms = 1000").await;
    let call = |id: &str| {
        let mut arguments = calling(&class.object(id), "add", &json!([1]));
        arguments["ms"] = json!(60_000);
        class.function("ask-and-linger").json(&arguments)
    };

    let keyed = call("keyed").header("idempotency-key", "k");
    keyed.clone().send().await.problem(Code::CallTimeout);
    let refusal = keyed.send().await.problem(Code::Conflict);
    assert_eq!(refusal["outcome"], "unknown", "{refusal}");

    let location = accepted(&later(call("later")).send().await);
    let invocation = decided(&class, &location).await;
    assert_eq!(invocation["state"], "failed", "{invocation}");
    assert_eq!(invocation["attempts"], 2, "{invocation}");
    for id in ["keyed", "later"] {
        assert_eq!(class.object(id).fields().await["n"], 1, "{id}");
    }
}
