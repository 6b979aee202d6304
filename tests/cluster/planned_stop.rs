//! A stop, a drain and a split let each running call finish. No call fails, and no request to
//! another system is sent twice.

use std::sync::Arc;
use std::time::Duration;

use oprc_tests::{Call, Class, Cluster, HttpOrigin, Party, Plan, Reply, eventually, guests, run};
use serde_json::json;
use tokio::task::JoinHandle;

use crate::log_split::{begin_split, logs, wait_for_logs};

/// A class whose methods and functions send a POST, and the server that receives it.
#[derive(Clone)]
pub(crate) struct Payments {
    class: Class,
    pub(crate) origin: Arc<HttpOrigin>,
}

impl Payments {
    pub(crate) async fn deploy(cluster: &Cluster, wall_ms: u64) -> Self {
        let origin = Arc::new(HttpOrigin::new().await);
        let manifest = format!(
            "[class.allow]\nhttp = {:?}\n[class.limits]\nwall_ms = {wall_ms}",
            [origin.url()]
        );
        let class = Class::deploy(cluster, "Payments", guests::web(), &manifest).await;
        class.known().await;
        Self { class, origin }
    }

    fn posting(&self, call: Call, path: &str) -> Call {
        let url = self.origin.url() + path;
        call.json(&json!({ "wish": { "method": "POST", "url": url, "headers": [], "body": "" } }))
    }

    /// The call of a method that posts to `path`, on an object that no other call uses.
    pub(crate) fn method(&self, path: &str) -> Call {
        let object = self.class.object(path.replace('/', "-"));
        self.posting(object.method("fetch-and-count"), path)
    }

    /// The call of a function that posts to `path`.
    pub(crate) fn function(&self, path: &str) -> Call {
        self.posting(self.class.function("fetch"), path)
    }

    /// Sends a call, and waits until its POST to `path` is in flight.
    async fn begin(&self, call: Call, path: &str) -> JoinHandle<Reply> {
        let reply = tokio::spawn(call.send());
        eventually("the POST is in flight", || async {
            self.origin.received(path).pop()
        })
        .await;
        reply
    }

    /// Checks that a call has got the response to its POST, and that `path` was posted to once.
    #[track_caller]
    pub(crate) fn assert_posted_once(&self, reply: Reply, path: &str) {
        let told = reply.expect(200).json();
        assert!(told.as_str().unwrap().starts_with("200 "), "{path}: {told}");
        let received = self.origin.received(path);
        let sent = received.iter().filter(|it| it.path == path).count();
        assert_eq!(sent, 1, "{path}");
    }

    /// Makes payments on new objects for two seconds.
    async fn assert_others_pay(&self, name: &str) {
        for number in 0..10 {
            let path = format!("/after-ms/200/{name}-{number}");
            self.assert_posted_once(self.method(&path).send().await, &path);
        }
    }

    /// Holds the POST of methods on several partitions while `begin_handover` runs and other
    /// objects pay. Then checks that each held call succeeds.
    async fn hold_during(&self, name: &str, begin_handover: impl Future<Output = ()>) {
        let mut held = Vec::new();
        for number in 0..8 {
            let path = format!("/until-released/{name}-{number}");
            let call = match number {
                0 | 1 => self.function(&path).header("idempotency-key", &path),
                2..=4 => self.function(&path),
                _ => self.method(&path),
            };
            held.push((self.begin(call, &path).await, path));
        }
        begin_handover.await;
        self.assert_others_pay(name).await;
        for (reply, path) in held {
            self.origin.release(&path);
            self.assert_posted_once(reply.await.unwrap(), &path);
        }
    }

    async fn leader(&self, cluster: &Cluster) -> usize {
        cluster.leader_of(&self.class.name, "any").await
    }
}

/// Sends SIGTERM, and waits until the host has begun to stop.
async fn begin_stop(cluster: &Cluster, host: usize) {
    cluster.signal(Party::Host(host), "TERM");
    eventually("the host drains", || async {
        let ready = cluster.health(host).get("/readyz").send().await;
        (ready.status == 503).then_some(())
    })
    .await;
}

#[test]
#[ignore = "merge: it waits for calls during a stop and a split"]
fn stop_and_split_let_calls_finish_while_other_objects_continue() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let payments = Payments::deploy(&cluster, 60_000).await;

        let leader = payments.leader(&cluster).await;
        let stop = begin_stop(&cluster, leader);
        payments.hold_during("stop", stop).await;
        assert!(cluster.ended(Party::Host(leader)).await.success());
        cluster.start_host(leader).await;
        cluster.settled(3).await;

        assert_eq!(logs(&cluster).await.len(), 1);
        let split = begin_split(&cluster, "default/0");
        payments.hold_during("split", split).await;
        wait_for_logs(&cluster, 2).await;
    });
}

#[test]
#[ignore = "slow"]
fn drain_lets_calls_finish_while_other_objects_continue() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let payments = Payments::deploy(&cluster, 60_000).await;
        cluster.add_host().await;
        cluster.settled(4).await;

        let leader = payments.leader(&cluster).await;
        let id = cluster.node_id(leader).unwrap();
        let drain = async { drop(cluster.cli(&["cluster", "drain", &id]).await.ok()) };
        payments.hold_during("drain", drain).await;
        eventually("another host leads", || async {
            (payments.leader(&cluster).await != leader).then_some(())
        })
        .await;
    });
}

/// The long calls overlap, so the leader must hold new ones back in order to stop.
#[test]
#[ignore = "slow"]
fn overlapping_calls_wait_for_the_next_leader_and_short_ones_continue() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let long = Payments::deploy(&cluster, 60_000).await;
        let short = Payments::deploy(&cluster, 5_000).await;
        let [first, second, third] = ["a", "b", "c"].map(|it| format!("/until-released/{it}"));

        let leader = long.leader(&cluster).await;
        let reply = long.begin(long.method(&first), &first).await;
        begin_stop(&cluster, leader).await;
        short.assert_others_pay("waiting").await;
        let overlapping = long.begin(long.method(&second), &second).await;
        long.origin.release(&first);
        long.assert_posted_once(reply.await.unwrap(), &first);
        short.assert_others_pay("closing").await;

        // It waits for longer than a gateway searches for a leader.
        let held_back = tokio::spawn(long.method(&third).send());
        for round in 0..3 {
            short.assert_others_pay(&format!("closed-{round}")).await;
            let counter = long.class.object("counter");
            counter.invoke("add", json!([1])).await.expect(204);
        }
        assert!(long.origin.received(&third).is_empty());

        long.origin.release(&second);
        long.assert_posted_once(overlapping.await.unwrap(), &second);
        assert!(cluster.ended(Party::Host(leader)).await.success());
        long.origin.release(&third);
        long.assert_posted_once(held_back.await.unwrap(), &third);
    });
}

/// The caller's timeout ends while its call, which was held back, waits for the POST.
#[test]
#[ignore = "slow"]
fn call_that_was_held_back_finishes_after_its_caller_has_given_up() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let long = Payments::deploy(&cluster, 60_000).await;
        let [first, second, third] = ["a", "b", "c"].map(|it| format!("/until-released/{it}"));
        let within = |path: &str, ms: u64| long.method(path).header("x-request-timeout-ms", ms);

        let leader = long.leader(&cluster).await;
        let reply = long.begin(long.method(&first), &first).await;
        begin_stop(&cluster, leader).await;
        long.assert_others_pay("waiting").await;
        let overlapping = long.begin(within(&second, 20_000), &second).await;
        long.origin.release(&first);
        long.assert_posted_once(reply.await.unwrap(), &first);
        tokio::time::sleep(Duration::from_secs(1)).await; // the group closes

        let call = within(&third, 22_000).header("idempotency-key", "third");
        let impatient = tokio::spawn(call.clone().send());
        tokio::time::sleep(Duration::from_secs(10)).await; // the time that the call loses
        assert!(long.origin.received(&third).is_empty());
        long.origin.release(&second);
        long.assert_posted_once(overlapping.await.unwrap(), &second);

        impatient.await.unwrap().expect(504);
        long.origin.release(&third);
        long.assert_posted_once(call.send().await, &third);
    });
}
