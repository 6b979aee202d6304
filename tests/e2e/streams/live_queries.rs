//! A live query streams the objects that meet its conditions, and then each change of this result.
//! It misses nothing that happens while it begins.

use std::collections::BTreeSet;

use oprc_tests::{BackgroundLoad, Class, Events, PATIENCE, Server, both, embedded, guests, seed};
use oprc_types::error::Code;
use rand::rngs::StdRng;
use rand::{Rng as _, SeedableRng as _};
use serde_json::{Value, json};
use tokio::time::timeout;

use crate::objects::queries::{built, find, index};

both!(result_is_followed_by_its_changes);
embedded!(
    nothing_is_missed_under_load,
    impossible_queries_are_rejected
);

const OBJECTS: usize = 40;
const CLIENTS: usize = 4;
const STREAMS: usize = 5;

async fn deploy(server: &Server) -> Class {
    let class = Class::deploy(
        server,
        "Order",
        guests::kv(),
        &index("by-status", &["status"]),
    )
    .await;
    built(&class).await;
    class
}

async fn follow(class: &Class) -> Events {
    let path = format!("/classes/{}/live-query?where=status%3Dopen", class.name);
    let mut events = Events::follow(&class.http, &path).await.unwrap();
    assert_eq!(events.named("reset").await, json!({}));
    events
}

async fn result_is_followed_by_its_changes(server: Server) {
    let class = deploy(&server).await;
    let change = async |id: &str, fields: Value| {
        class.object(id).patch(&fields).send().await.ok();
    };
    change("a", json!({ "status": "open" })).await;
    change("b", json!({ "status": "done" })).await;
    let mut events = follow(&class).await;
    assert_eq!(
        events.named("enter").await,
        json!({ "id": "a", "version": 1 })
    );
    assert_eq!(events.named("ready").await, json!({ "objects": 1 }));
    change("b", json!({ "status": "open" })).await;
    assert_eq!(
        events.named("enter").await,
        json!({ "id": "b", "version": 2 })
    );
    change("a", json!({ "note": 1 })).await;
    assert_eq!(
        events.named("change").await,
        json!({ "id": "a", "version": 2 })
    );
    change("c", json!({ "status": "done" })).await; // never in the result
    change("a", json!({ "status": "done" })).await;
    assert_eq!(
        events.named("leave").await,
        json!({ "id": "a", "version": 3 })
    );
    class.object("b").delete().send().await.expect(204);
    assert_eq!(
        events.named("leave").await,
        json!({ "id": "b", "version": 3 })
    );
    class
        .http
        .delete(format!("{}?purge=true", class.path()))
        .send()
        .await
        .expect(204);
    assert_eq!(events.named("end").await["reason"], "class-removed");
}

/// Reads the stream until its objects are `expected`.
async fn follow_until(
    events: &mut Events,
    objects: &mut BTreeSet<String>,
    expected: &BTreeSet<String>,
) {
    while objects != expected {
        let block = events.next().await.expect("the stream continues");
        let id = || block.data["id"].as_str().unwrap().to_owned();
        match block.name.as_str() {
            "enter" => assert!(objects.insert(id())),
            "change" => assert!(objects.contains(&id())),
            "leave" => assert!(objects.remove(&id())),
            "ready" => assert_eq!(block.data["objects"], objects.len()),
            other => panic!("{other}: {block:?}"),
        }
    }
}

async fn nothing_is_missed_under_load(server: Server) {
    let class = deploy(&server).await;
    let mut rng = seed::rng("nothing_is_missed_under_load");
    let mut load = BackgroundLoad::default();
    for _ in 0..CLIENTS {
        let class = class.clone();
        let mut rng = StdRng::seed_from_u64(rng.random());
        load.spawn(|over| async move {
            while !over.is_over() {
                let object = class.object(format!("o{}", rng.random_range(0..OBJECTS)));
                let status = ["open", "done"][rng.random_range(0..2)];
                if rng.random_bool(0.2) {
                    drop(object.delete().send().await);
                } else {
                    object.put(&json!({ "status": status })).send().await.ok();
                }
            }
        });
    }
    let mut streams = Vec::new();
    for _ in 0..STREAMS {
        streams.push(follow(&class).await);
    }
    load.stop().await;
    let expected: BTreeSet<String> = find(&class, &["status=open"], "", 100)
        .await
        .into_iter()
        .collect();
    for events in &mut streams {
        let mut objects = BTreeSet::new();
        let reached = timeout(PATIENCE, follow_until(events, &mut objects, &expected)).await;
        assert!(
            reached.is_ok(),
            "the stream has {objects:?} instead of {expected:?}"
        );
    }
}

async fn impossible_queries_are_rejected(server: Server) {
    let class = deploy(&server).await;
    let query = |query: &str| {
        class
            .http
            .get(format!("{}/live-query{query}", class.path()))
            .send()
    };
    query("").await.problem(Code::Invalid);
    query("?where=status").await.problem(Code::Invalid);
    query("?where=status%3Dopen&limit=5")
        .await
        .problem(Code::Invalid);
    let missing = query("?where=due%3D5").await.problem(Code::Invalid);
    assert!(
        missing["hint"]
            .as_str()
            .unwrap()
            .contains("fields = [\"due\"]"),
        "{missing}"
    );
    let unknown = class
        .http
        .get("/api/v1/classes/Nobody/live-query?where=a%3D1")
        .send()
        .await;
    unknown.problem(Code::NotFound);
}
