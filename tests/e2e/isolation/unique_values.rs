//! No way of writing gives two objects the same values in a unique index.

use std::fs;

use futures::future::join_all;
use oprc_tests::scripted::steps::{add, ask, call, delete, send, set};
use oprc_tests::scripted::{
    Gate, deploy, holders, put, results, spread, transact, unique_index, write,
};
use oprc_tests::{Call, Class, Cli, Kind, Object, Server, embedded, eventually};
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::objects::expiry_of_values::{in_hours, write_expiring};

in_one_and_three_groups!(
    each_kind_of_write_is_refused,
    index_of_several_fields_compares_all_of_them,
    change_deletion_and_expiry_free_a_value,
    transaction_is_checked_on_its_final_state,
    calling_method_handles_the_violation,
    violation_after_a_call_keeps_the_call_and_frees_the_object,
    concurrent_writers_of_all_kinds_leave_one_holder,
    rename_races_with_inserts,
    import_skips_duplicates,
);
embedded!(
    values_that_cannot_be_compared_are_invalid,
    violating_message_becomes_a_dead_letter,
    restored_object_cannot_take_a_used_value,
);

async fn deploy_users(server: &Server) -> (Gate, Class) {
    let gate = Gate::new().await;
    let class = deploy(server, &gate, &unique_index(&["email"])).await;
    (gate, class)
}

/// Imports objects with these addresses.
async fn import(server: &Server, class: &Class, users: &[(&Object, &str)]) -> Cli {
    let line = |(user, email): &(&Object, &str)| {
        json!({ "id": user.id, "fields": { "email": email } }).to_string()
    };
    let lines: Vec<_> = users.iter().map(line).collect();
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, lines.join("\n")).unwrap();
    let path = file.path().to_str().unwrap();
    server.cli(&["class", "import", &class.name, path]).await
}

async fn each_kind_of_write_is_refused(server: Server) {
    const EMAIL: &str = "al@example.com";
    let (_gate, class) = deploy_users(&server).await;
    let [holder, existing, _, new] = spread(&class).await;
    put(&holder, "email", EMAIL).await.expect(201);
    put(&existing, "email", "bo").await.expect(201);
    let fields = json!({ "email": EMAIL, "n": 1 });
    let steps = [set("email", EMAIL), set("n", 1)];

    for request in [
        new.put(&fields),
        write(&new, &steps),
        transact(&new, &steps),
        existing.put(&fields),
        existing.patch(&fields),
        existing.field("PUT", "email").json(&json!(EMAIL)),
        write(&existing, &steps),
        transact(&new, &[call(&existing, &steps)]),
    ] {
        let problem = request.send().await.problem(Code::UniqueViolation);
        let detail = problem["detail"].as_str().unwrap();
        assert!(detail.contains("by-email"), "{detail}");
        assert!(detail.contains(&class.name), "{detail}");
        let whole = problem.to_string();
        assert!(!whole.contains(&holder.id), "{whole}");
        assert!(!whole.contains(EMAIL), "{whole}");
    }
    new.get().await.problem(Code::NotFound);
    assert_eq!(existing.fields().await, json!({ "email": "bo" }));

    // The holder can write its own value again.
    holder.put(&fields).send().await.expect(200);
    results(transact(&holder, &[delete(), set("email", EMAIL)])).await;
    assert_eq!(holders(&class, "email", EMAIL).await, [holder.id]);
}

async fn index_of_several_fields_compares_all_of_them(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &unique_index(&["team", "seat"])).await;
    let [last, others @ ..] = spread::<10>(&class).await;
    let allowed = [
        json!({ "team": "red", "seat": 1 }),
        json!({ "team": "red", "seat": 2 }),
        json!({ "team": "blue", "seat": 1 }),
        json!({ "team": "red", "seat": "1" }),
        // A null or missing value in any field exempts the object.
        json!({ "team": "red", "seat": null }),
        json!({ "team": "red", "seat": null }),
        json!({ "team": "red" }),
        json!({ "seat": 1 }),
        json!({ "seat": 1 }),
    ];
    for (object, fields) in others.iter().zip(&allowed) {
        object.put(fields).send().await.expect(201);
    }

    for request in [
        last.put(&json!({ "team": "red", "seat": 1 })),
        last.put(&json!({ "team": "red", "seat": 1.0 })),
        // Each of these writes changes only one field of the index.
        others[1].patch(&json!({ "seat": 1 })),
        others[2].patch(&json!({ "team": "red" })),
        write(&others[6], &[add("seat", 2)]),
    ] {
        request.send().await.problem(Code::UniqueViolation);
    }
}

async fn values_that_cannot_be_compared_are_invalid(server: Server) {
    let (_gate, class) = deploy_users(&server).await;
    let [user, other] = spread(&class).await;
    for value in [json!(["a"]), json!({ "a": 1 })] {
        let problem = put(&user, "email", value.clone()).await;
        let problem = problem.problem(Code::Invalid);
        assert!(problem.to_string().contains("by-email"), "{problem}");
        let method = transact(&user, &[set("email", value)]);
        method.send().await.problem(Code::Invalid);
    }
    let longest = "a".repeat(4_095);
    put(&user, "email", longest.clone() + "a").await.expect(201);
    put(&other, "email", longest + "b").await.expect(201);
}

async fn change_deletion_and_expiry_free_a_value(server: Server) {
    let (_gate, class) = deploy_users(&server).await;
    let users = spread::<7>(&class).await;
    put(&users[0], "email", "al").await.expect(201);
    let releases = [
        users[0].patch(&json!({ "email": "bo" })),
        write(&users[1], &[set("email", Value::Null)]),
        users[2].field("DELETE", "email"),
        users[3].delete(),
        transact(&users[0], &[call(&users[4], &[delete()])]),
    ];
    for (release, next) in releases.into_iter().zip(&users[1..]) {
        let refused = put(next, "email", "al").await;
        refused.problem(Code::UniqueViolation);
        release.send().await.ok();
        put(next, "email", "al").await.expect(201);
    }

    let [.., expiring, last] = &users;
    write_expiring(expiring, "email", json!("al"), in_hours(1)).await;
    let refused = put(last, "email", "al").await;
    refused.problem(Code::UniqueViolation);
    write_expiring(expiring, "email", json!("al"), now_ms() + 100).await;
    eventually("the value has expired", || async {
        let holders = holders(&class, "email", "al").await;
        holders.is_empty().then_some(())
    })
    .await;
    put(last, "email", "al").await.expect(201);
}

async fn transaction_is_checked_on_its_final_state(server: Server) {
    let (_gate, class) = deploy_users(&server).await;
    let [al, bo, caller, _, _, new] = spread(&class).await;
    put(&al, "email", "al").await.ok();
    put(&bo, "email", "bo").await.ok();
    let give = |user, email| call(user, &[set("email", email)]);

    results(transact(&al, &[set("email", "bo"), give(&bo, "al")])).await;
    assert_eq!(holders(&class, "email", "bo").await, [al.id.as_str()]);
    results(transact(&caller, &[give(&al, "al"), give(&bo, "bo")])).await;
    results(transact(&caller, &[give(&bo, "al"), give(&bo, "bo")])).await;

    for duplicate in [
        [give(&al, "cy"), give(&bo, "cy")],
        [set("email", "cy"), give(&new, "cy")],
        [set("email", "cy"), give(&bo, "cy")],
        [set("n", 1), give(&bo, "al")],
    ] {
        let reply = transact(&caller, &duplicate).send().await;
        reply.problem(Code::UniqueViolation);
    }
    caller.get().await.problem(Code::NotFound);
    assert_eq!(al.fields().await, json!({ "email": "al" }));
    assert_eq!(bo.fields().await, json!({ "email": "bo" }));

    // The value of a deleted object is free within the transaction.
    results(transact(
        &new,
        &[set("email", "al"), call(&al, &[delete()])],
    ))
    .await;
    assert_eq!(holders(&class, "email", "al").await, [new.id]);
}

async fn calling_method_handles_the_violation(server: Server) {
    let (_gate, class) = deploy_users(&server).await;
    let [holder, user, caller] = spread(&class).await;
    put(&holder, "email", "al").await.ok();

    for method in ["write", "transact"] {
        let steps = [
            ask(&user, method, &[set("email", "al")]),
            call(&user, &[set("email", method)]),
            add("calls", 1),
        ];
        let seen = results(write(&caller, &steps)).await;
        assert_eq!(seen[0]["code"], "unique-violation", "{seen}");
        assert!(seen[0]["detail"].to_string().contains("by-email"), "{seen}");
        assert_eq!(user.fields().await, json!({ "email": method }));
    }
    assert_eq!(caller.fields().await, json!({ "calls": 2 }));
}

/// A method that has called others is a durable turn, which locks its object until it has ended.
async fn violation_after_a_call_keeps_the_call_and_frees_the_object(server: Server) {
    let (gate, class) = deploy_users(&server).await;
    let [rival, user, counter] = spread(&class).await;
    let steps = [
        set("email", "al"),
        call(&counter, &[add("n", 1)]),
        gate.wait(),
    ];
    let register = write(&user, &steps).header("idempotency-key", "k");

    let reply = gate.hold(register.clone(), async {
        put(&rival, "email", "al").await.expect(201);
    });
    reply.await.problem(Code::UniqueViolation);
    register.send().await.problem(Code::UniqueViolation);
    assert_eq!(counter.fields().await, json!({ "n": 1 }));
    put(&user, "email", "bo").await.expect(201);
    assert!(class.work("kind=lock").await.is_empty());
}

async fn violating_message_becomes_a_dead_letter(server: Server) {
    let gate = Gate::new().await;
    let tables = unique_index(&["email"]) + "[class.messages]\nattempts = 1\n";
    let class = deploy(&server, &gate, &tables).await;
    let [holder, user] = spread(&class).await;
    let steps = [
        set("email", "al"),
        send(&user, &[set("email", "al")]),
        send(&user, &[set("n", 1)]),
    ];
    results(write(&holder, &steps)).await;

    let letter = eventually("the message is a dead letter", || async {
        class.work("state=dead-letter").await.pop()
    });
    assert_eq!(letter.await["problem"]["code"], "unique-violation");
    eventually("the next message has run", || async {
        (user.get().await.status == 200).then_some(())
    })
    .await;
    assert_eq!(user.fields().await, json!({ "n": 1 }));

    holder.delete().send().await.ok();
    assert_eq!(class.retry_work("state=dead-letter").await, 1);
    eventually("the retried message has run", || async {
        (user.fields().await["email"] == "al").then_some(())
    })
    .await;
}

/// Methods, transactions, REST writes and an import all want the same addresses.
async fn concurrent_writers_of_all_kinds_leave_one_holder(server: Server) {
    const WRITERS: usize = 5;
    let (_gate, class) = deploy_users(&server).await;
    let users = spread::<{ 20 * WRITERS }>(&class).await;
    let rounds: Vec<_> = users.chunks(WRITERS).collect();
    let imported = rounds.iter().map(|users| (&users[0], &*users[0].id));
    let imported: Vec<_> = imported.collect();

    // The import takes the addresses in ascending order, and the others in descending order.
    let others = async {
        for users in rounds.iter().rev() {
            let email = &*users[0].id;
            let steps = [set("email", email)];
            let requests = [
                users[1].put(&json!({ "email": email })),
                write(&users[2], &steps),
                transact(&users[3], &steps),
                transact(&users[3], &[call(&users[4], &steps)]),
            ];
            for reply in join_all(requests.map(Call::send)).await {
                if reply.status >= 300 {
                    reply.problem(Code::UniqueViolation);
                }
            }
        }
    };
    tokio::join!(import(&server, &class, &imported), others);
    for users in rounds {
        let holders = holders(&class, "email", &*users[0].id).await;
        assert_eq!(holders.len(), 1, "{holders:?}");
    }
}

/// An object moves from one address to another, while new objects want both addresses.
async fn rename_races_with_inserts(server: Server) {
    let (_gate, class) = deploy_users(&server).await;
    let users = spread::<30>(&class).await;
    for (round, users) in users.chunks(3).enumerate() {
        let (old, new) = (format!("old{round}"), format!("new{round}"));
        put(&users[0], "email", &*old).await.expect(201);
        let method = if round % 2 == 0 { write } else { transact };
        let (renamed, took_new, took_old) = tokio::join!(
            method(&users[0], &[set("email", &*new)]).send(),
            put(&users[1], "email", &*new),
            put(&users[2], "email", &*old),
        );

        let (winner, loser) = match renamed.status {
            200 => (&users[0], &took_new),
            _ => (&users[1], &renamed),
        };
        loser.problem(Code::UniqueViolation);
        assert_eq!(holders(&class, "email", new).await, [winner.id.as_str()]);
        let expected = match (renamed.status, took_old.status) {
            (200, 201) => vec![users[2].id.as_str()],
            (200, _) => vec![],
            _ => vec![users[0].id.as_str()],
        };
        assert_eq!(holders(&class, "email", old).await, expected);
    }
}

async fn import_skips_duplicates(server: Server) {
    let (_gate, class) = deploy_users(&server).await;
    let [holder, late, first, second, free] = spread(&class).await;
    put(&holder, "email", "al").await.ok();

    let users = [
        (&late, "al"),
        (&first, "bo"),
        (&second, "bo"),
        (&free, "cy"),
    ];
    let errors = import(&server, &class, &users).await.fails(1);
    assert!(errors.contains("by-email"), "{errors}");
    assert_eq!(holders(&class, "email", "al").await, [holder.id]);
    assert_eq!(holders(&class, "email", "bo").await.len(), 1);
    assert_eq!(holders(&class, "email", "cy").await, [free.id]);
}

async fn restored_object_cannot_take_a_used_value(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let (_gate, class) = deploy_users(&server).await;
    let [former, current] = spread(&class).await;
    put(&former, "email", "al").await.ok();
    server.cli(&["backup", "create", "backups"]).await.ok();
    former.delete().send().await.ok();
    put(&current, "email", "al").await.ok();

    let restore = ["backup", "restore-objects", "backups", &class.name];
    let errors = server.cli(&restore).await.fails(1);
    assert!(errors.contains("by-email"), "{errors}");
    former.get().await.problem(Code::NotFound);

    current.delete().send().await.ok();
    server.cli(&restore).await.ok();
    assert_eq!(holders(&class, "email", "al").await, [former.id]);
}
