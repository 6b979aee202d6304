//! A crash during a commit leaves a checked value with one holder. A retry with the same key learns
//! who that is.

use std::time::Duration;

use oprc_tests::scripted::steps::{add, call, count, equal, require_below, set};
use oprc_tests::scripted::{
    Gate, deploy, holders, index, put, results, spread, transact, unique_index, write,
};
use oprc_tests::{Class, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::json;

use super::start_three_groups;
use crate::durable::nested_call_crashes::dies_at;

/// The transaction runs in one group, and writes the address in another. A rival in the third group
/// wants the address right after the restart.
#[test]
#[ignore = "slow"]
fn transaction_with_an_unknown_outcome_leaves_one_holder() {
    run(async {
        let server = start_three_groups().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let gate = Gate::new().await;
        for (is_unique, place) in [
            (false, "after-prepare"),
            (false, "after-decision"),
            (true, "after-prepare"),
            (true, "after-decision"),
        ] {
            let indexes = if is_unique { unique_index } else { index };
            let class = deploy(&server, &gate, &indexes(&["email"])).await;
            let [caller, user, rival] = spread(&class).await;
            let (check, refusal) = if is_unique {
                (vec![], Code::UniqueViolation)
            } else {
                let taken = count(&class, &equal("email", "al"));
                (vec![taken, require_below(1)], Code::FunctionError)
            };
            let register = [check, vec![set("email", "al")]].concat();
            let first = transact(&caller, &[add("n", 1), call(&user, &register)]);
            let first = first.header("idempotency-key", "k");
            dies_at(&server, place, async || {
                drop(first.clone().try_send().await);
            })
            .await;

            let second = transact(&rival, &register).send().await;
            let first = first.send().await;
            let (holder, accepted, refused) = match place {
                "after-decision" => (user, first, second),
                _ => (rival, second, first),
            };
            accepted.expect(200);
            refused.problem(refusal);
            assert_eq!(holders(&class, "email", "al").await, [holder.id]);
        }
    });
}

/// The callee has committed its address before the crash. Neither its address nor the caller's
/// address counts as a duplicate in the replay.
#[test]
#[ignore = "slow"]
fn replayed_durable_turn_does_not_collide_with_its_first_run() {
    run(async {
        let server = start_three_groups().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let gate = Gate::new().await;
        let class = deploy(&server, &gate, &unique_index(&["email"])).await;
        let [caller, target, holder, late] = spread(&class).await;
        put(&holder, "email", "cy").await.ok();

        for (object, email, is_free) in [(&caller, "al", true), (&late, "cy", false)] {
            let own = format!("callee of {email}");
            let nested = call(&target, &[set("email", own), add("n", 1)]);
            let turn = write(object, &[set("email", email), nested]);
            let turn = turn.header("idempotency-key", email);
            dies_at(&server, "after-call", async || {
                drop(turn.clone().try_send().await);
            })
            .await;
            if is_free {
                results(turn).await;
            } else {
                turn.send().await.problem(Code::UniqueViolation);
            }
        }
        assert_eq!(holders(&class, "email", "al").await, [caller.id]);
        assert_eq!(holders(&class, "email", "cy").await, [holder.id]);
        let expected = json!({ "email": "callee of cy", "n": 2 });
        assert_eq!(target.fields().await, expected);
        put(&late, "email", "bo").await.expect(201);
    });
}

#[test]
#[ignore = "slow"]
fn constraint_survives_a_restart_and_an_expired_object_frees_its_value() {
    run(async {
        let server = start_three_groups().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let manifest = "expire_after_hours = 2\n".to_owned() + &unique_index(&["email"]);
        let class = Class::deploy(&server, "Session", guests::kv(), &manifest).await;
        let [old, new] = spread(&class).await;
        put(&old, "email", "al").await.expect(201);

        server.restart_ahead(Duration::from_hours(1)).await;
        let refused = put(&new, "email", "al").await;
        refused.problem(Code::UniqueViolation);
        server.restart_ahead(Duration::from_hours(4)).await;
        eventually("the object has expired", || async {
            (old.get().await.status == 404).then_some(())
        })
        .await;
        put(&new, "email", "al").await.expect(201);
    });
}
