//! A reader of several objects sees each transaction wholly or not at all, and sees each
//! transaction that was acknowledged before it began.

use oprc_tests::scripted::steps::{add, ask, call, count, equal, field, find, get, list, set};
use oprc_tests::scripted::{
    Gate, deploy, holders, index, put, read, read_function, results, spread, transact,
};
use oprc_tests::{BackgroundLoad, Call, Object, Server, embedded, eventually};
use oprc_types::clock::now_ms;
use serde_json::{Value, json};

use crate::objects::expiry_of_values::write_expiring;

in_one_and_three_groups!(
    transfer_between_two_reads_is_not_seen_in_part,
    readers_beside_steady_transfers_see_the_total,
    acknowledged_transaction_is_seen,
);
embedded!(
    reader_in_one_group_causes_no_retry,
    count_agrees_with_the_page_around_an_expiry
);

fn transfer(from: &Object, to: &Object) -> Call {
    transact(from, &[add("n", -1), call(to, &[add("n", 1)])])
}

/// The sum of all numbers in the results of a method, or in the fields of a page.
fn total(value: &Value) -> i64 {
    match value {
        Value::Array(items) => items.iter().map(total).sum(),
        Value::Object(item) => total(&item["fields"]["n"]),
        number => number.as_i64().unwrap(),
    }
}

async fn transfer_between_two_reads_is_not_seen_in_part(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["n"])).await;
    let [payer, receiver, other] = spread(&class).await;
    put(&payer, "n", 100).await.ok();
    put(&receiver, "n", 0).await.ok();
    let by_call = |account| ask(account, "read", &[field("n")]);
    let small = json!({ "where": [["n", ">=", 0], ["n", "<", 50]], "field": "n" });

    for reader in [
        read(&payer, &[field("n"), gate.wait(), get(&receiver, "n")]),
        read(&payer, &[field("n"), gate.wait(), by_call(&receiver)]),
        read(&payer, &[field("n"), gate.wait(), find(&class, &small)]),
        read(&payer, &[get(&receiver, "n"), gate.wait(), field("n")]),
        read(&other, &[by_call(&payer), gate.wait(), by_call(&receiver)]),
        read_function(&class, &[get(&payer, "n"), gate.wait(), by_call(&receiver)]),
    ] {
        let reply = gate.hold(reader, async {
            results(transfer(&payer, &receiver)).await;
        });
        let reply = reply.await.expect(200);
        assert_eq!(total(&reply.json()), 100, "{reply:?}");
    }
}

/// Each reader also has to end, although the accounts change all the time.
async fn readers_beside_steady_transfers_see_the_total(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["n"])).await;
    let accounts = spread::<3>(&class).await;
    let mut load = BackgroundLoad::default();
    for account in &accounts {
        put(account, "n", 100).await.ok();
    }
    for (from, to) in [(0, 1), (1, 2), (2, 0)] {
        let transfer = transfer(&accounts[from], &accounts[to]);
        load.spawn(|stopped| async move {
            while !stopped.is_over() {
                results(transfer.clone()).await;
            }
        });
    }

    let [first, second, third] = &accounts;
    let by_call = |account| ask(account, "read", &[field("n")]);
    let paged = json!({ "order": "n", "field": "n", "page": 1 });
    let methods = [
        read(first, &[field("n"), by_call(second), get(third, "n")]),
        read(first, &[find(&class, &paged)]),
        read_function(&class, &accounts.each_ref().map(by_call)),
    ];
    let page = format!("{}/objects?order=n&field=n", class.path());
    for _ in 0..15 {
        for method in &methods {
            let seen = results(method.clone()).await;
            assert_eq!(total(&seen), 300, "{seen}");
        }
        let page = class.http.get(&page).send().await.expect(200).json();
        assert_eq!(total(&page["items"]), 300, "{page}");
    }
    load.stop().await;
}

/// Across groups, the client gets its response before the other branches have committed.
async fn acknowledged_transaction_is_seen(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["n"])).await;
    let objects = spread::<36>(&class).await;
    for (n, three) in objects.chunks(3).enumerate() {
        let mark = [set("n", n)];
        let steps = [set("n", n), call(&three[1], &mark), call(&three[2], &mark)];
        results(transact(&three[0], &steps)).await;

        let created = 3 * (n + 1);
        match n % 3 {
            0 => assert_eq!(holders(&class, "n", n).await.len(), 3),
            1 => {
                let listing = class.http.get(format!("{}/objects", class.path()));
                let page = listing.send().await.expect(200).json();
                assert_eq!(page["items"].as_array().unwrap().len(), created);
            }
            _ => {
                let reads = [count(&class, &equal("n", n)), list(&class)];
                let seen = results(read_function(&class, &reads)).await;
                assert_eq!(seen[0], 3);
                assert_eq!(seen[1].as_array().unwrap().len(), created);
            }
        }
    }
}

/// The reader keeps its snapshot. It runs once, and so does each writer of what it has read.
async fn reader_in_one_group_causes_no_retry(server: Server) {
    let (gate, writer_runs) = (Gate::new().await, Gate::new().await);
    let readers = deploy(&server, &gate, "").await;
    let class = deploy(&server, &writer_runs, &index(&["n"])).await;
    let [payer, receiver] = spread(&class).await;
    put(&payer, "n", 100).await.ok();
    put(&receiver, "n", 0).await.ok();
    let all = find(&class, &json!({ "order": "n", "field": "n" }));
    let reads = [all.clone(), gate.wait(), all.clone(), get(&payer, "n")];
    let transfer = [
        writer_runs.wait(),
        all,
        add("n", -1),
        call(&receiver, &[add("n", 1)]),
    ];

    let reply = gate.hold(read(&readers.object("reader"), &reads), async {
        for _ in 0..5 {
            results(transact(&payer, &transfer)).await;
        }
    });
    let seen = reply.await.expect(200).json();
    assert_eq!(seen, json!([[0, 100], [0, 100], 100]));
    assert_eq!((gate.arrivals(), writer_runs.arrivals()), (1, 5));
}

/// A method holds the object's turn, so the deletion of the expired field cannot be committed.
async fn count_agrees_with_the_page_around_an_expiry(server: Server) {
    let gate = Gate::new().await;
    let class = deploy(&server, &gate, &index(&["hold"])).await;
    let [expiring, lasting] = spread(&class).await;
    put(&lasting, "hold", 1).await.ok();
    write_expiring(&expiring, "hold", json!(1), now_ms() + 1_000).await;
    let held = equal("hold", 1);
    let reads = [find(&class, &held), count(&class, &held)];

    let reply = gate.hold(transact(&expiring, &[gate.wait()]), async {
        let seen = eventually("the field has expired", || async {
            let seen = results(read_function(&class, &reads)).await;
            (seen[0] == json!([lasting.id])).then_some(seen)
        });
        assert_eq!(seen.await[1], 1);
    });
    reply.await.expect(200);
}
