//! A version with a unique index takes effect only if no two objects share a value. The constraint
//! ends with that version, or with its failed deployment.

use std::time::Duration;

use oprc_tests::scripted::steps::{call, set};
use oprc_tests::scripted::{
    Gate, deploy, holders, index, manifest, put, spread, transact, unique_index, write,
};
use oprc_tests::{Class, Reply, Server, guests};
use oprc_types::error::Code;
use serde_json::{Value, json};

in_one_and_three_groups!(
    duplicates_fail_the_deployment_and_are_listed,
    removed_class_cannot_come_back_with_a_new_constraint,
    rollback_ends_the_constraint_and_roll_forward_checks_it,
    duplicate_during_the_build_is_refused_or_found,
    duplicate_of_an_older_turn_is_refused_or_found,
);

async fn add_constraint(class: &Class, gate: &Gate) -> Reply {
    let manifest = manifest(gate, &unique_index(&["email"]));
    class.redeploy(guests::scripted(), &manifest).await
}

/// Checks that exactly one of a deployment and the write of a duplicate has succeeded.
#[track_caller]
fn assert_one_is_refused(deployment: &Reply, duplicate: &Reply) {
    let (refused, accepted) = match deployment.status {
        201 => (duplicate, deployment),
        _ => (deployment, duplicate),
    };
    refused.problem(Code::UniqueViolation);
    accepted.clone().ok();
}

async fn removed_class_cannot_come_back_with_a_new_constraint(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, "").await;
    for user in spread::<2>(&class).await {
        put(&user, "email", "al").await.expect(201);
    }
    class.http.delete(class.path()).send().await.ok();

    let refused = add_constraint(&class, &gate).await.problem(Code::Conflict);
    assert!(refused.to_string().contains("is removed"), "{refused}");
}

async fn duplicates_fail_the_deployment_and_are_listed(server: Server) {
    let gate = Gate::new().await;
    // The class has no index at first, or the same index without the constraint.
    for indexes in [String::new(), index(&["email"])] {
        let class = deploy(&server, &gate, &indexes).await;
        let [late, users @ ..] = spread::<9>(&class).await;
        let emails = json!(["al", "al", "al", "bo", "bo", "cy", null, null]);
        for (user, email) in users.iter().zip(emails.as_array().unwrap()) {
            put(user, "email", email.clone()).await.expect(201);
        }

        let refused = add_constraint(&class, &gate).await;
        let problem = refused.problem(Code::UniqueViolation).to_string();
        assert!(problem.contains("by-email"), "{problem}");
        let is_listed = users.each_ref().map(|user| problem.contains(&user.id));
        let expected = [true, true, true, true, true, false, false, false];
        assert_eq!(is_listed, expected, "{problem}");

        // The failed deployment leaves no constraint behind.
        put(&late, "email", "cy").await.expect(201);
        for user in [&users[1], &users[2], &users[4], &late] {
            put(user, "email", Value::Null).await.ok();
        }
        add_constraint(&class, &gate).await.expect(201);
        let refused = put(&late, "email", "cy").await;
        refused.problem(Code::UniqueViolation);
    }
}

async fn rollback_ends_the_constraint_and_roll_forward_checks_it(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, "").await;
    let [first, second, third] = spread(&class).await;
    put(&first, "email", "al").await.ok();
    add_constraint(&class, &gate).await.expect(201);
    let refused = put(&second, "email", "al").await;
    refused.problem(Code::UniqueViolation);

    class.roll_back(Some(1)).await.expect(201);
    put(&second, "email", "al").await.expect(201);
    let refused = class.roll_back(Some(2)).await;
    let problem = refused.problem(Code::UniqueViolation).to_string();
    assert!(problem.contains(&first.id), "{problem}");
    assert!(problem.contains(&second.id), "{problem}");
    put(&third, "email", "al").await.expect(201);

    for user in [&first, &third] {
        user.delete().send().await.ok();
    }
    class.roll_back(Some(2)).await.expect(201);
    let refused = put(&first, "email", "al").await;
    refused.problem(Code::UniqueViolation);
    assert_eq!(holders(&class, "email", "al").await, [second.id]);
}

/// The write arrives later in each round, until it is late enough to be refused.
async fn duplicate_during_the_build_is_refused_or_found(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, "").await;
    let [first, second] = spread(&class).await;
    put(&first, "email", "al").await.ok();

    let mut delay = Duration::from_millis(2);
    loop {
        let (deployment, duplicate) = tokio::join!(add_constraint(&class, &gate), async {
            tokio::time::sleep(delay).await;
            put(&second, "email", "al").await
        });
        assert_one_is_refused(&deployment, &duplicate);
        if deployment.status == 201 {
            break;
        }
        second.delete().send().await.ok();
        delay = delay.mul_f64(1.5);
    }
    assert_eq!(holders(&class, "email", "al").await, [first.id]);
}

/// The method has buffered its duplicate before the deployment begins.
async fn duplicate_of_an_older_turn_is_refused_or_found(server: Server) {
    let gate = Gate::new().await;
    for is_transaction in [false, true] {
        let class = deploy(&server, &gate, "").await;
        let [first, second, caller] = spread(&class).await;
        put(&first, "email", "al").await.ok();
        let duplicate = if is_transaction {
            transact(
                &caller,
                &[call(&second, &[set("email", "al")]), gate.wait()],
            )
        } else {
            write(&second, &[set("email", "al"), gate.wait()])
        };

        // The deployment may wait for the turn, so the gate also opens if it does not end.
        let mut deployment = Box::pin(add_constraint(&class, &gate));
        let mut early = None;
        let duplicate = gate.hold(duplicate, async {
            let patience = Duration::from_millis(500);
            early = tokio::time::timeout(patience, &mut deployment).await.ok();
        });
        let duplicate = duplicate.await;
        let deployment = match early {
            Some(reply) => reply,
            None => deployment.await,
        };
        assert_one_is_refused(&deployment, &duplicate);
    }
}
