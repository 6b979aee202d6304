//! An index agrees with its objects after the host was killed during writes.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use oprc_tests::{BackgroundLoad, Class, Kind, Server, guests, run, seed};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::json;

use crate::objects::queries::{built, find, index};

/// Objects of the test with kills. They need several log entries to be indexed.
const OBJECTS: usize = 600;
const ROUNDS: usize = 3;
const CLIENTS: usize = 8;

/// Each round kills the host while objects change and another index of them is built.
#[test]
fn index_agrees_with_its_objects_after_kills() {
    run(async {
        let mut rng = seed::rng("index_agrees_with_its_objects_after_kills");
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let grid = "grid = { partitions = 1, replicas = 1 }\n";
        let class = Class::deploy(&server, "Killed", guests::kv(), grid).await;
        let ids: Vec<usize> = (0..OBJECTS).collect();
        for some in ids.chunks(50) {
            let put = |n: &usize| {
                class
                    .object(format!("o{n}"))
                    .put(&json!({ "size": n }))
                    .send()
            };
            join_all(some.iter().map(put))
                .await
                .into_iter()
                .for_each(|reply| drop(reply.expect(201)));
        }
        for round in 0..ROUNDS {
            let mut load = BackgroundLoad::default();
            for _ in 0..CLIENTS {
                let class = class.clone();
                let mut rng = StdRng::seed_from_u64(rng.random());
                load.spawn(|over| async move {
                    while !over.is_over() {
                        let object = class.object(format!("o{}", rng.random_range(0..OBJECTS)));
                        let size = json!({ "size": rng.random_range(0..OBJECTS) });
                        let call = if rng.random_bool(0.2) {
                            object.delete()
                        } else {
                            object.put(&size)
                        };
                        if call.try_send().await.is_err() {
                            return;
                        }
                    }
                });
            }
            let fields = [&["-size"][..], &["size", "colour"]][round % 2];
            class
                .redeploy(guests::kv(), &(grid.to_owned() + &index("by-size", fields)))
                .await
                .ok();
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..60))).await;
            server.kill_host();
            load.stop().await;
            server.launch().await;
            class.known().await;
            built(&class).await;
            check(&class).await;
        }
    });
}

/// Compares the index `by-size` with the objects.
async fn check(class: &Class) {
    let mut sizes = BTreeMap::new();
    for id in find(class, &[], "", 1000).await {
        let size = class.object(&*id).fields().await["size"].as_u64().unwrap();
        sizes.insert(id, size);
    }
    let mut found = find(class, &[], "size", 300).await;
    assert!(found.is_sorted_by_key(|id| sizes[id]), "{found:?}");
    found.sort();
    assert!(
        found.iter().eq(sizes.keys()),
        "each object is found once: {found:?}, {sizes:?}"
    );
}
