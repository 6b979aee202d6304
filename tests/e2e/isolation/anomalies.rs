//! Atomic methods show no anomaly of weaker isolation levels, also if they decide by queries. PMP
//! and G2 are the names of Adya (1999), which the test suite Hermitage uses.

use futures::future::join_all;
use oprc_tests::scripted::steps::{
    call, call_each, count, delete, equal, find, require_at_least, require_below, set, sleep, store,
};
use oprc_tests::scripted::{
    Gate, deploy, holders, index, put, read, results, spread, steps, transact, write,
};
use oprc_tests::{Object, Reply, Server};
use oprc_types::error::Code;
use serde_json::json;

in_one_and_three_groups!(
    check_then_insert_admits_one_caller,
    count_then_insert_stops_at_the_limit,
    check_then_insert_of_an_ordinary_method_admits_one_caller,
    write_skew_between_two_classes_is_prevented,
    pmp_repeated_query_has_one_result,
    pmp_write_deletes_what_matches_at_the_commit,
    g2_inserts_do_not_miss_each_other,
    g2_with_two_anti_dependencies_is_retried,
);

const CALLERS: usize = 50;

/// The ids of the objects whose methods have succeeded. Each other method must have failed its own
/// check, and not with a conflict.
fn admitted(objects: &[Object], replies: &[Reply]) -> Vec<String> {
    let mut ids = Vec::new();
    for (object, reply) in objects.iter().zip(replies) {
        if reply.status == 200 {
            ids.push(object.id.clone());
        } else {
            reply.problem(Code::FunctionError);
        }
    }
    ids
}

async fn check_then_insert_admits_one_caller(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["email"])).await;
    let users = spread::<CALLERS>(&class).await;
    let register = [
        find(&class, &equal("email", "al")),
        require_below(1),
        gate.wait(),
        set("email", "al"),
    ];

    let calls = users.iter().map(|user| transact(user, &register));
    let replies = gate.hold_all(calls.collect(), async {}).await;
    let admitted = admitted(&users, &replies);
    assert_eq!(admitted.len(), 1, "{admitted:?}");
    assert_eq!(holders(&class, "email", "al").await, admitted);
}

async fn count_then_insert_stops_at_the_limit(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["show"])).await;
    let seats = spread::<CALLERS>(&class).await;
    let buy = [
        count(&class, &equal("show", 1)),
        require_below(5),
        gate.wait(),
        set("show", 1),
    ];

    let calls = seats.iter().map(|seat| transact(seat, &buy));
    let replies = gate.hold_all(calls.collect(), async {}).await;
    let admitted = admitted(&seats, &replies);
    assert_eq!(admitted.len(), 5, "{admitted:?}");
    assert_eq!(holders(&class, "show", 1).await, admitted);
}

/// These methods sleep, because a request to the gate would be an outside effect.
async fn check_then_insert_of_an_ordinary_method_admits_one_caller(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["email"])).await;
    let users = spread::<CALLERS>(&class).await;
    let register = [
        count(&class, &equal("email", "al")),
        require_below(1),
        sleep(100),
        set("email", "al"),
    ];

    let replies = join_all(users.iter().map(|user| write(user, &register).send())).await;
    let admitted = admitted(&users, &replies);
    assert_eq!(admitted.len(), 1, "{admitted:?}");
    assert_eq!(holders(&class, "email", "al").await, admitted);
}

/// A doctor may leave while a nurse is on call, and a nurse may leave while a doctor is.
async fn write_skew_between_two_classes_is_prevented(server: Server) {
    let gate = Gate::new().await;
    let doctors = deploy(&server, &gate, &index(&["duty"])).await;
    let nurses = deploy(&server, &gate, &index(&["duty"])).await;
    let ([doctor], [_, nurse]) = (spread(&doctors).await, spread(&nurses).await);
    let staff = [doctor, nurse];
    let mut calls = Vec::new();
    for (person, others) in staff.iter().zip([&nurses, &doctors]) {
        put(person, "duty", true).await.ok();
        let leave = [
            count(others, &equal("duty", true)),
            require_at_least(1),
            gate.wait(),
            set("duty", false),
        ];
        calls.push(transact(person, &leave));
    }

    let replies = gate.hold_all(calls, async {}).await;
    assert_eq!(admitted(&staff, &replies).len(), 1);
    let doctors = holders(&doctors, "duty", true).await;
    let nurses = holders(&nurses, "duty", true).await;
    assert_eq!(doctors.len() + nurses.len(), 1);
}

async fn pmp_repeated_query_has_one_result(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["value"])).await;
    let [reader, inserted] = spread(&class).await;
    for (value, method) in [(30, transact as fn(&_, &_) -> _), (60, read)] {
        let query = find(&class, &equal("value", value));
        let twice = method(&reader, &[query.clone(), gate.wait(), query]);
        let insert = async {
            results(transact(&inserted, &[set("value", value)])).await;
        };
        let seen = gate.hold(twice, insert).await.expect(200).json();
        assert_eq!(seen[0], seen[1], "{value}");
    }
}

/// One transaction deletes the objects with the value 20, while another adds 10 to each value.
async fn pmp_write_deletes_what_matches_at_the_commit(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["value"])).await;
    let [first, second, deleter, adder] = spread(&class).await;
    put(&first, "value", 10).await.ok();
    put(&second, "value", 20).await.ok();
    let delete_matches = [
        find(&class, &equal("value", 20)),
        gate.wait(),
        call_each(&class, &[delete()]),
    ];
    let add_to_all = [
        find(&class, &json!({ "where": [["value", ">=", 0]] })),
        call_each(&class, &[steps::add("value", 10)]),
    ];

    let deletion = gate.hold(transact(&deleter, &delete_matches), async {
        results(transact(&adder, &add_to_all)).await;
    });
    assert_eq!(deletion.await.expect(200).json(), json!([[first.id]]));
    first.get().await.problem(Code::NotFound);
    assert_eq!(second.fields().await, json!({ "value": 30 }));
}

async fn g2_inserts_do_not_miss_each_other(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["value"])).await;
    let [first, second] = spread(&class).await;
    let insert = |object: &Object, value: u64| {
        let large = count(&class, &json!({ "where": [["value", ">=", 30]] }));
        transact(object, &[large, gate.wait(), set("value", value)])
    };

    let calls = vec![insert(&first, 30), insert(&second, 42)];
    let replies = gate.hold_all(calls, async {}).await;
    let seen = |reply: Reply| reply.expect(200).json()[0].as_u64().unwrap();
    let mut counts: Vec<_> = replies.into_iter().map(seen).collect();
    counts.sort_unstable();
    assert_eq!(counts, [0, 1]);
}

/// The example of Fekete et al. (2004). A reader has seen the second transaction without the first
/// one, so the first one must see the second one too.
async fn g2_with_two_anti_dependencies_is_retried(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["value"])).await;
    let [first, second, other] = spread(&class).await;
    put(&first, "value", 10).await.ok();
    put(&second, "value", 20).await.ok();
    let all = json!({ "where": [["value", ">=", 0]], "field": "value" });
    let all = find(&class, &all);
    let held = [all.clone(), gate.wait(), store("seen"), set("value", 0)];

    let reply = gate.hold(transact(&first, &held), async {
        results(transact(&other, &[call(&second, &[set("value", 25)])])).await;
        assert_eq!(results(transact(&other, &[all])).await, json!([[10, 25]]));
    });
    reply.await.expect(200);
    let expected = json!({ "seen": [10, 25], "value": 0 });
    assert_eq!(first.fields().await, expected);
}
