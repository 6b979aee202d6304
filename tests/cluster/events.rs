//! A subscriber misses no event while leaders die, and sees the versions of each object in order
//! and without gaps. Its connection stays open as long as its gateway runs.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use oprc_tests::{Class, Events, Party, Plan, brief, guests, run, seed, within};
use rand::RngExt as _;
use serde_json::json;
use tokio::sync::watch;
use tokio::task::JoinSet;

const OBJECTS: usize = 8;
const PATIENCE: Duration = Duration::from_mins(2);

type Versions = BTreeMap<String, u64>;

/// Reads a stream that must not break, and publishes the latest version of each object.
async fn follow(mut events: Events, latest: watch::Sender<Versions>) {
    while let Some(block) = events.next().await {
        assert_eq!(block.name, "", "neither a gap nor an end: {block:?}");
        let (object, version, ..) = brief(&block.data);
        latest.send_modify(|versions| {
            let before = versions.insert(object.clone(), version).unwrap_or(0);
            assert_eq!(version, before + 1, "{object} {block:?}");
        });
    }
    panic!("the stream broke");
}

#[test]
#[ignore = "slow"]
fn subscriber_misses_no_event_while_leaders_die() {
    run(async {
        let mut rng = seed::rng("subscriber_misses_no_event_while_leaders_die");
        let cluster = Plan::of(3).short_lease().gateways(2).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Told", guests::counter(), "").await;
        let path = format!("/classes/{}/events", class.name);
        let stop = Arc::new(AtomicBool::new(false));
        let mut writers = JoinSet::new();
        for n in 0..OBJECTS {
            let object = class.through(&cluster.gateway(1)).object(format!("o{n}"));
            let stop = stop.clone();
            writers.spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    // the stream shows whether the call took effect
                    let call = object.method("increment").json(&json!({ "by": 1 }));
                    drop(call.header("x-request-timeout-ms", 3_000).try_send().await);
                    tokio::time::sleep(Duration::from_millis(2)).await;
                }
            });
        }
        let latest = watch::Sender::new(Versions::new());
        let events =
            Events::watch(&cluster.gateway(0), &format!("{path}?since=oldest"), None).await;
        let following = tokio::spawn(follow(events, latest.clone()));
        for _ in 0..4 {
            let object = format!("o{}", rng.random_range(0..OBJECTS));
            let leader = cluster.leader_of(&class.name, &object).await;
            tokio::time::sleep(Duration::from_millis(rng.random_range(0..500))).await;
            cluster.kill(Party::Host(leader));
            // events of every object arrive again, also of those that the host led
            let before = latest.borrow().clone();
            within(PATIENCE, "every object has new events", || async {
                assert!(!following.is_finished(), "the reader failed");
                let now = latest.borrow().clone();
                let more = |object: &str| {
                    now.get(object).copied().unwrap_or(0) > before.get(object).copied().unwrap_or(0)
                };
                (0..OBJECTS).all(|n| more(&format!("o{n}"))).then_some(())
            })
            .await;
            cluster.start_host(leader).await;
            cluster.settled(3).await;
        }
        stop.store(true, Ordering::Relaxed);
        while writers.join_next().await.is_some() {}
        for n in 0..OBJECTS {
            let id = format!("o{n}");
            let version = class.object(&*id).version().await;
            within(PATIENCE, "the stream has delivered all events", || async {
                assert!(!following.is_finished(), "the reader failed");
                (latest.borrow().get(&id) >= Some(&version)).then_some(()) // a write that nobody waits for may follow
            })
            .await;
        }
        following.abort();
    });
}
