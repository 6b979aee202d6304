//! A query in a writing method sees the uncommitted writes of its turn or transaction, and nobody
//! else sees them. In a transaction, `objects.get` sees them too.

use oprc_tests::scripted::steps::{
    ask, call, count, delete, equal, fail, find, get, list, query, set,
};
use oprc_tests::scripted::{
    Gate, deploy, holders, index, put, read, results, spread, transact, write,
};
use oprc_tests::{Class, Object, Server};
use oprc_types::error::Code;
use serde_json::{Value, json};

in_one_and_three_groups!(
    reads_see_the_writes_of_the_method,
    reads_see_the_writes_of_callees,
    callee_sees_the_writes_of_its_transaction,
    writes_of_a_failed_callee_are_not_seen,
    others_do_not_see_uncommitted_writes,
    new_object_has_version_zero,
);

async fn deploy_indexed(server: &Server, gate: &Gate) -> Class {
    let words = index(&["name"]) + "words = [\"name\"]\n";
    deploy(server, gate, &(index(&["n"]) + &index(&["tags"]) + &words)).await
}

/// The steps that give an object the number `n`. With an even number, it also matches the queries
/// of [`all_reads`] for an element, for a word and by a scan.
fn fill(n: u64) -> Vec<Value> {
    let is_even = n.is_multiple_of(2);
    let word = if is_even { "even" } else { "odd" };
    vec![
        set("n", n),
        set("tags", json!(["any", word])),
        set("name", format!("an {word} number")),
        set("plain", is_even),
    ]
}

/// A query of each kind, a listing, and `objects.get` of `objects`.
fn all_reads(class: &Class, objects: &[Object]) -> Vec<Value> {
    let scan = json!({ "where": [["plain", "=", true]], "scan": true });
    let search = json!({ "where": { "name": { "search": "ev num" } }, "count": true });
    let mut reads = vec![
        find(class, &json!({ "order": "n" })),
        find(class, &json!({ "order": "n", "page": 1, "field": "n" })),
        find(class, &json!({ "order": "-n", "page": 2 })),
        count(class, &json!({ "where": [["n", ">=", 20]] })),
        find(class, &json!({ "where": [["tags", "has", "even"]] })),
        find(class, &scan),
        query(class, &search),
        list(class),
    ];
    reads.extend(objects.iter().map(|object| get(object, "n")));
    reads
}

/// The results of [`all_reads`] if the objects have these numbers. 0 stands for a missing object.
fn expected(objects: &[Object], numbers: &[u64]) -> Value {
    let ids = objects.iter().map(|object| object.id.as_str());
    let mut rows: Vec<_> = numbers.iter().copied().zip(ids).collect();
    rows.retain(|(n, _)| *n != 0);
    let listed: Vec<_> = rows.iter().map(|row| row.1).collect();
    let even = rows.iter().filter(|(n, _)| n.is_multiple_of(2));
    let even: Vec<_> = even.map(|row| row.1).collect();
    rows.sort_unstable();
    let (values, ordered): (Vec<_>, Vec<_>) = rows.into_iter().unzip();

    let mut results = vec![
        json!(ordered),
        json!(values),
        json!(ordered.iter().rev().collect::<Vec<_>>()),
        json!(values.iter().filter(|n| **n >= 20).count()),
        json!(even),
        json!(even),
        json!({ "count": even.len() }),
        json!(listed),
    ];
    results.extend(numbers.iter().map(|n| json!((*n != 0).then_some(n))));
    results.into()
}

/// Replaces the result of `objects.get` for the object at `place` of `count` objects. Outside a
/// transaction, that function returns the committed value, also for the method's own object.
fn with_committed(mut expected: Value, place: usize, count: usize, n: u64) -> Value {
    let first_get = expected.as_array().unwrap().len() - count;
    expected[first_get + place] = json!((n != 0).then_some(n));
    expected
}

async fn store_numbers(objects: &[Object], numbers: &[u64]) {
    for (object, n) in objects.iter().zip(numbers).filter(|(_, n)| **n != 0) {
        results(write(object, &fill(*n))).await;
    }
}

async fn reads_see_the_writes_of_the_method(server: Server) {
    let gate = Gate::new().await;
    let class = deploy_indexed(&server, &gate).await;
    let objects = spread::<4>(&class).await;
    store_numbers(&objects, &[10, 0, 21, 30]).await;
    let reads = all_reads(&class, &objects);

    for (method, is_atomic) in [transact, write].into_iter().zip([true, false]) {
        // The object is created, moves to each end of the order, and is deleted.
        for (before, n) in [(0, 22), (22, 5), (5, 40), (40, 0)] {
            let mut steps = if n == 0 { vec![delete()] } else { fill(n) };
            steps.extend_from_slice(&reads);
            let expected = expected(&objects, &[10, n, 21, 30]);
            let got = if is_atomic { n } else { before };
            let seen = results(method(&objects[1], &steps)).await;
            assert_eq!(seen, with_committed(expected.clone(), 1, 4, got));
            assert_eq!(results(read(&objects[0], &reads)).await, expected);
        }
    }
}

/// The steps that turn the numbers 10, 21, 30, 0, 41 and 50 into [`CHANGED`], as a method of the
/// first object.
fn change_through_callees(objects: &[Object]) -> Vec<Value> {
    let mut steps = fill(35);
    steps.extend([
        call(&objects[1], &fill(7)),
        call(&objects[1], &fill(2)),
        call(&objects[2], &[delete()]),
        call(&objects[4], &[call(&objects[3], &fill(44))]),
    ]);
    steps
}

const STORED: [u64; 6] = [10, 21, 30, 0, 41, 50];
const CHANGED: [u64; 6] = [35, 2, 0, 44, 41, 50];

async fn reads_see_the_writes_of_callees(server: Server) {
    let gate = Gate::new().await;
    for (method, got) in [transact, write].into_iter().zip([CHANGED[0], STORED[0]]) {
        let class = deploy_indexed(&server, &gate).await;
        let objects = spread::<6>(&class).await;
        store_numbers(&objects, &STORED).await;

        let steps = [
            change_through_callees(&objects),
            all_reads(&class, &objects),
        ];
        let seen = results(method(&objects[0], &steps.concat())).await;
        let expected = expected(&objects, &CHANGED);
        assert_eq!(seen, with_committed(expected, 0, 6, got));
    }
}

async fn callee_sees_the_writes_of_its_transaction(server: Server) {
    let gate = Gate::new().await;
    let class = deploy_indexed(&server, &gate).await;
    let objects = spread::<6>(&class).await;
    store_numbers(&objects, &STORED).await;
    let reads = all_reads(&class, &objects);

    let mut steps = change_through_callees(&objects);
    steps.extend([
        ask(&objects[1], "write", &reads),
        ask(&objects[5], "read", &reads),
    ]);
    let expected = expected(&objects, &CHANGED);
    let seen = results(transact(&objects[0], &steps)).await;
    assert_eq!(seen, json!([expected, expected]));
}

async fn writes_of_a_failed_callee_are_not_seen(server: Server) {
    let gate = Gate::new().await;
    let class = deploy_indexed(&server, &gate).await;
    let [caller, target] = spread(&class).await;
    let values = find(&class, &json!({ "order": "n", "field": "n" }));
    let steps = [
        call(&target, &[set("n", 1)]),
        ask(&target, "write", &[set("n", 2), values.clone(), fail()]),
        values,
    ];
    let seen = results(transact(&caller, &steps)).await;
    assert_eq!(seen, json!([{ "failed": "fail" }, [1]]));
}

async fn others_do_not_see_uncommitted_writes(server: Server) {
    let gate = Gate::new().await;
    let class = deploy_indexed(&server, &gate).await;
    let [caller, target, other] = spread(&class).await;
    let ones = [count(&class, &equal("n", 1))];
    let steps = [
        set("n", 1),
        call(&target, &[set("n", 1)]),
        ones[0].clone(),
        gate.wait(),
        fail(),
    ];

    let reply = gate.hold(transact(&caller, &steps), async {
        for method in [transact, write, read] {
            assert_eq!(results(method(&other, &ones)).await, json!([0]));
        }
        assert!(holders(&class, "n", 1).await.is_empty());
    });
    reply.await.problem(Code::FunctionError);
    assert!(holders(&class, "n", 1).await.is_empty());
}

async fn new_object_has_version_zero(server: Server) {
    let gate = Gate::new().await;
    let class = deploy_indexed(&server, &gate).await;
    let [new, stored] = spread(&class).await;
    put(&stored, "n", 2).await.ok();
    let request = json!({ "order": ["n"], "fields": ["n"] });

    let seen = results(transact(&new, &[set("n", 1), query(&class, &request)])).await;
    let items = json!([
        { "id": new.id, "version": 0, "fields": { "n": 1 } },
        { "id": stored.id, "version": 1, "fields": { "n": 2 } },
    ]);
    assert_eq!(seen, json!([{ "items": items, "next": null }]));
}
