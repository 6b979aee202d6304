//! The state of a class changes between deployments without loss, in the three SDKs.
//! `tests/sdks/rust` describes both versions.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use futures::{StreamExt as _, stream};
use oprc_tests::{BackgroundLoad, Class, Kind, Object, Party, Plan, Server, eventually, run};
use oprc_types::error::Code;
use serde_json::{Value, json};

use super::projects::{Components, Language, in_each_language};
use crate::classes::accepted_changes::{accepting, offered_by};
use crate::objects::queries::{built, find, index};

const READONLY: &str = "readonly = [\"summary\"]";

/// That of version 2, whose index has its new fields.
fn manifest() -> String {
    format!(
        "{READONLY}\n{}",
        index("by-amount", &["currency", "count", "amount"])
    )
}

/// The fields of an object of version 2.
fn upgraded(amount: u32, count: u32) -> Value {
    json!({ "$state-version": 2, "amount": amount, "count": count, "currency": "EUR" })
}

in_each_language!(state_is_checked_and_upgraded);

async fn state_is_checked_and_upgraded(_: Language, components: &Components) {
    let server = Server::start(Kind::Embedded).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let manifest = manifest();
    let class = Class::deploy(&server, "Order", components.order_1.clone(), READONLY).await;
    let [read, written, idle, broken] =
        ["read", "written", "idle", "broken"].map(|id| class.object(id));
    for object in [&read, &written, &idle] {
        object.invoke("add", json!([900])).await.expect(204);
    }
    broken
        .force_put(&json!({ "total": "lost", "count": "1" }))
        .send()
        .await
        .expect(201);

    // The class `Values` has the same state version, no `total`, and another type for `count`.
    let refused = class
        .redeploy_carefully(components.values.clone(), "")
        .await
        .problem(Code::Conflict);
    let detail = refused["detail"].as_str().unwrap();
    assert!(
        detail.contains("total is removed") && detail.contains("count: string becomes"),
        "{detail}"
    );
    class
        .canary(components.order_2.clone(), &manifest, 10)
        .await
        .problem(Code::Conflict);

    let consent = failing_hook_is_refused(&class, components).await;
    let upgrade = |query| class.redeploy_with(query, components.order_2.clone(), &manifest);
    let refusal = upgrade("force=true&reversible=true").await;
    let refusal = refusal.problem(Code::Conflict)["detail"].to_string();
    let warning = upgrade(&consent).await.ok().json()["warnings"].to_string();
    for text in [refusal, warning] {
        assert!(text.contains("cannot be rolled back"), "{text}");
    }
    class.roll_back(None).await.problem(Code::Conflict);

    // A read-only method sees the upgraded state, which is stored once.
    assert_eq!(
        read.invoke("summary", json!([])).await.expect(200).json(),
        json!([900, 1, "EUR"])
    );
    assert_eq!(read.fields().await, upgraded(900, 1));
    assert_eq!(read.version().await, 2);
    written.invoke("add", json!([1])).await.expect(204);
    assert_eq!(written.fields().await, upgraded(901, 2));
    let new = class.object("new");
    new.invoke("add", json!([5])).await.expect(204);
    assert_eq!(new.fields().await, upgraded(5, 1));
    eventually("an object is upgraded without a call", || async {
        (idle.fields().await == upgraded(900, 1)).then_some(())
    })
    .await;

    // The next turn would take these values for those of version 1.
    broken
        .patch(&json!({ "amount": 1 }))
        .send()
        .await
        .problem(Code::Conflict);
    // It would skip the upgrade of one object, and repeat that of the other.
    broken
        .patch(&json!({ "$state-version": 2 }))
        .send()
        .await
        .problem(Code::Conflict);
    written
        .patch(&json!({ "$state-version": { "$delete": true } }))
        .send()
        .await
        .problem(Code::Conflict);

    // An upgrade that fails names its object, leaves it as it was, and does not stop the others.
    let failure = server
        .cli(&["class", "upgrade", &class.name])
        .await
        .fails(1);
    assert!(
        failure.contains("/broken") && failure.contains("lost"),
        "{failure}"
    );
    assert_eq!(
        broken.fields().await,
        json!({ "total": "lost", "count": "1" })
    );

    // No query takes its old fields for new ones.
    built(&class).await;
    for route in ["objects", "object-count"] {
        let path = format!("{}/{route}?where=currency%3DEUR", class.path());
        let refused = class.http.get(path).send().await.problem(Code::Conflict);
        let detail = refused["detail"].as_str().unwrap();
        assert!(detail.contains("/broken"), "{detail}");
    }
    let repaired = json!({ "$state-version": 1, "total": 7, "count": "1" });
    broken.put(&repaired).send().await.expect(200);
    assert_eq!(
        find(&class, &["currency=EUR", "count=1"], "", 10).await,
        ["new", "broken", "idle", "read"]
    );

    let version = idle.version().await;
    server.cli(&["class", "upgrade", &class.name]).await.ok();
    assert_eq!(idle.version().await, version);

    large_object_is_upgraded_by_a_read(&class).await;
    unique_index_holds_through_an_upgrade(&server, components).await;
}

async fn unique_index_holds_through_an_upgrade(server: &Server, components: &Components) {
    let unique = |field: &str| {
        format!(
            "{READONLY}\n[[class.index]]\nname = \"by-sum\"\nfields = [\"{field}\"]\nunique = true"
        )
    };
    let (old, new) = (&components.order_1, &components.order_2);
    let class = Class::deploy(server, "Order", old.clone(), READONLY).await;
    let [first, second] = ["first", "second"].map(|id| class.object(id));
    first.invoke("add", json!([900])).await.expect(204);

    let at_once = class.redeploy(new.clone(), &unique("amount")).await;
    let refused = at_once.problem(Code::Conflict).to_string();
    assert!(refused.contains("raises the state version"), "{refused}");
    class.redeploy(old.clone(), &unique("total")).await.ok();
    class.redeploy(new.clone(), &unique("amount")).await.ok();

    let outdated = json!({ "$state-version": 1, "total": 900, "count": "1" });
    second.put(&outdated).send().await.problem(Code::Conflict);
    let duplicate = second.put(&upgraded(900, 1)).send().await;
    duplicate.problem(Code::UniqueViolation);
    second.put(&upgraded(901, 1)).send().await.expect(201);
}

/// The trial of the hook changes no object, and refuses the deployment. Returns the query that
/// accepts its failure.
async fn failing_hook_is_refused(class: &Class, components: &Components) -> String {
    let (manifest, idle) = (manifest(), class.object("idle"));
    let before = idle.fields().await;
    let tried = class.redeploy_carefully(components.order_2.clone(), &manifest);
    let refused = tried.await.problem(Code::Conflict);
    let detail = refused["detail"].as_str().unwrap();
    assert!(
        detail.contains("/broken") && detail.contains("lost"),
        "{detail}"
    );
    assert_eq!((idle.fields().await, idle.version().await), (before, 1));
    let names = offered_by(&refused);
    assert_eq!(names, [format!("{}:failing-upgrade-2", class.name)]);
    accepting(&names)
}

/// The object has more entries than a turn may write.
async fn large_object_is_upgraded_by_a_read(class: &Class) {
    let large = class.object("large");
    let old = json!({ "$state-version": 1, "total": 3, "count": "2" });
    large.put(&old).send().await.expect(201);
    for part in 0..12 {
        let mut notes = json!({ "$state-version": 1 });
        for number in 0..1_000 {
            notes[format!("notes/{part}-{number}")] = json!("note");
        }
        large.patch(&notes).send().await.expect(200);
    }

    // The upgrade goes on if it takes longer than a call may wait.
    let summary = eventually("the large object answers", || async {
        Some(large.invoke("summary", json!([])).await).filter(|reply| reply.status != 504)
    });
    assert_eq!(summary.await.expect(200).json(), json!([3, 2, "EUR"]));
    let last = format!("{}/objects/large/fields/notes%2F9-999", class.path());
    let last = class.http.get(last).send().await.expect(200);
    assert_eq!(last.body, r#"["note"]"#);
}

/// A read-only class upgrades nothing, so a query that needed one upgrade would fail.
#[test]
#[ignore = "merge: it builds the components of the SDKs' shared suite"]
fn query_after_a_new_state_version_upgrades_only_what_it_returns() {
    let Components {
        order_1, order_2, ..
    } = Language::Rust.components();
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        for objects in [30, 600] {
            let class = Class::deploy(&server, "Order", order_1.clone(), READONLY).await;
            let create = async |number: u32| {
                let order = class.object(format!("o{number}"));
                order.invoke("add", json!([number % 3])).await.expect(204);
            };
            stream::iter(0..objects)
                .for_each_concurrent(16, create)
                .await;
            let read_only = format!("{}/read-only", class.path());
            class.http.put(&read_only).send().await.expect(204);
            class
                .redeploy_carefully(order_2.clone(), &manifest())
                .await
                .ok();

            let query = |route: &str, amount: u32| {
                let fields =
                    format!("where=currency%3DEUR&where=count%3D1&where=amount%3D{amount}");
                class
                    .http
                    .get(format!("{}/{route}?{fields}", class.path()))
                    .send()
            };
            let counted = query("object-count", 2).await.expect(200).json();
            assert_eq!(counted["count"], objects / 3);
            assert_eq!(
                query("objects", 7).await.expect(200).json()["items"],
                json!([])
            );
            query("objects", 2).await.problem(Code::Suspended);

            class.http.delete(&read_only).send().await.expect(204);
            let found = find(&class, &["currency=EUR", "count=1", "amount=2"], "", 1_000).await;
            assert_eq!(found.len() as u32, objects / 3);
        }
    });
}

const OBJECTS: u32 = 10_000;
const CLIENTS: u32 = 4;

/// Adds an item exactly once, whatever happens to the hosts.
async fn add(object: &Object, price: u32, key: &str) {
    let call = object
        .method("add")
        .json(&json!([price]))
        .header("idempotency-key", key);
    eventually("an item is added", || async {
        let reply = call.clone().try_send().await.ok()?;
        (![429, 503, 504].contains(&reply.status)).then(|| reply.expect(204))
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn many_objects_are_upgraded_under_load_and_across_a_kill() {
    let components = Language::Rust.components();
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let manifest = manifest();
        let class = Class::deploy(&cluster, "Order", components.order_1.clone(), READONLY).await;
        let order = |number: u32| class.object(format!("o{number:05}"));
        let create = async |number| add(&order(number), number, "first").await;
        stream::iter(0..OBJECTS)
            .for_each_concurrent(32, create)
            .await;

        // The clients add items with the price 1 to every seventh order.
        let added: Arc<[AtomicU32]> = (0..OBJECTS).map(|_| AtomicU32::new(0)).collect();
        let mut load = BackgroundLoad::default();
        for client in 0..CLIENTS {
            let class = class.clone();
            let added = added.clone();
            load.spawn(async move |load| {
                let numbers = (0..OBJECTS).step_by(7).cycle().enumerate();
                for (call, number) in numbers.take_while(|_| !load.is_over()) {
                    add(
                        &class.object(format!("o{number:05}")),
                        1,
                        &format!("{client}-{call}"),
                    )
                    .await;
                    added[number as usize].fetch_add(1, Ordering::Relaxed);
                }
            });
        }
        eventually("the clients have called version 1", || async {
            (added[70].load(Ordering::Relaxed) > 0).then_some(())
        })
        .await;
        eventually("version 2 is deployed", || async {
            let reply = class
                .redeploy_carefully(components.order_2.clone(), &manifest)
                .await;
            (reply.status < 500).then(|| reply.ok())
        })
        .await;

        let kill = async {
            // No client calls this order.
            eventually("the upgrade is under way", || async {
                (order(1).fields().await == upgraded(1, 1)).then_some(())
            })
            .await;
            let leader = cluster.leader_of(&class.name, "o00000").await;
            cluster.kill(Party::Host(leader));
            cluster.start_host(leader).await;
        };
        let command = ["class", "upgrade", &class.name];
        let (upgrade, ()) = tokio::join!(cluster.cli(&command), kill);
        assert!(upgrade.ok().contains("10000 objects"));
        load.stop().await;
        cluster.settled(3).await;

        let expected = |number: u32| {
            let added = added[number as usize].load(Ordering::Relaxed);
            (1 + added, number + added)
        };
        let check = async |number| {
            let (count, amount) = expected(number);
            let object = order(number);
            let read = eventually("an order is read", || async {
                Some(object.get().await).filter(|reply| reply.status < 429)
            });
            assert_eq!(
                read.await.expect(200).json()["fields"],
                upgraded(amount, count),
                "{number}"
            );
        };
        stream::iter(0..OBJECTS)
            .for_each_concurrent(32, check)
            .await;
        let mut numbers: Vec<_> = (0..OBJECTS).collect();
        numbers.sort_by_key(|&number| (expected(number), number));
        let ids: Vec<_> = numbers.into_iter().map(|number| order(number).id).collect();
        assert!(
            find(&class, &["currency=EUR"], "", 1_000).await == ids,
            "the index has other values than the objects"
        );
    });
}

#[test]
#[ignore = "slow"]
fn imported_object_is_upgraded_only_when_it_is_whole() {
    let components = Language::Rust.components();
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Order", components.order_2.clone(), &manifest()).await;
        let order = class.object("old");
        let first_part = json!({ "$state-version": 1, "$unfinished-import": true, "count": "1" });
        order.put(&first_part).send().await.expect(201);
        for (method, arguments) in [("summary", json!([])), ("add", json!([1]))] {
            order
                .invoke(method, arguments)
                .await
                .problem(Code::Suspended);
        }

        let file = tempfile::NamedTempFile::new().unwrap();
        let line = r#"{"id":"old","state_version":1,"fields":{"count":"1","total":900}}"#;
        std::fs::write(&file, line).unwrap();
        let import = ["class", "import", &class.name, "-"];
        server.cli_with(&import, &[], Some(file.path())).await.ok();
        order.invoke("add", json!([1])).await.expect(204);

        let fields = json!({ "amount": 901, "count": 2, "currency": "EUR" });
        assert_eq!(
            server.cli(&["class", "export", &class.name]).await.json(),
            json!({ "id": "old", "state_version": 2, "fields": fields })
        );
    });
}
