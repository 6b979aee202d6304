//! A class that uses all slots of a host that it can get leaves some for others: for calls,
//! messages and deployments. The callers of a class take turns on its processors.

use oprc_tests::metrics::Metrics;
use oprc_tests::{Call, Class, Kind, Reply, Server, eventually, guests, heavy_components, run};
use oprc_types::error::Code;
use serde_json::json;
use tokio::task::JoinSet;

use crate::access::authorization::{closed, key};
use crate::messaging::async_invocations::{accepted, decided, later};

const LONG_TURNS: &str = "[class.limits]\nwall_ms = 60000";
/// Requests on one HTTP/2 connection; a gateway accepts 256.
const STREAMS: usize = 200;

/// Sends `count` calls that sleep for a minute, each to an object of its own.
async fn nap(class: &Class, count: usize, change: impl Fn(Call) -> Call) -> JoinSet<Reply> {
    let mut naps = JoinSet::new();
    for first in (0..count).step_by(STREAMS) {
        let class = class.through(&class.http.multiplexed().await);
        for n in first..first + STREAMS {
            let nap = class
                .object(format!("o{n}"))
                .method("nap")
                .json(&json!({ "ms": 60_000 }));
            naps.spawn(change(nap.header("x-request-timeout-ms", 60_000)).send());
        }
    }
    naps
}

#[test]
#[ignore = "slow"]
fn slow_calls_leave_slots_for_another_class() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        // the gateway is to admit more than the host runs
        server.tune("max-concurrency", "4096");
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let greedy = Class::deploy(&server, "Greedy", guests::prober(), LONG_TURNS).await;
        let modest = Class::deploy(&server, "Modest", guests::prober(), "").await;
        let _naps = nap(&greedy, 1_200, |call| call).await;
        let rejected = eventually("a further call waits in vain", || async {
            let add = greedy
                .object("more")
                .method("add")
                .json(&json!({ "by": 1 }));
            let reply = add.header("x-request-timeout-ms", 1_000).send().await;
            (reply.status == 429).then(|| reply.problem(Code::Overloaded))
        })
        .await;
        for n in 0..20 {
            modest
                .object(format!("o{n}"))
                .invoke("add", json!({ "by": 1 }))
                .await
                .expect(200);
        }
        let detail = rejected["detail"].as_str().unwrap();
        assert!(
            detail.contains("lacks a processor, slot or memory"),
            "{detail}"
        );
    });
}

#[test]
#[ignore = "slow"]
fn slow_asynchronous_calls_do_not_delay_another_class() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        // the gateway is to admit more than the host runs
        server.tune("max-concurrency", "4096");
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let greedy = Class::deploy(&server, "Greedy", guests::prober(), LONG_TURNS).await;
        let modest = Class::deploy(&server, "Modest", guests::prober(), "").await;
        // more than each partition and the host deliver at the same time
        for reply in nap(&greedy, 2_000, later).await.join_all().await {
            accepted(&reply);
        }
        let add = modest.object("o").method("add").json(&json!({ "by": 1 }));
        let location = accepted(&later(add).send().await);
        assert_eq!(decided(&modest, &location).await["state"], "done");
    });
}

#[test]
#[ignore = "slow"]
fn slow_compilations_leave_slots_for_another_class() {
    /// Components that a host compiles for one class, waiting ones included.
    const OF_CLASS: u64 = 32;
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let greedy = Class {
            http: server.http(),
            name: "Greedy".to_owned(),
        };
        let mut deployments = JoinSet::new();
        let deploy = |variant: u64| {
            greedy
                .upload(heavy_components::endless(variant as u32), None)
                .send()
        };
        // One after the other, because a host accepts fewer uploads at once than compilations.
        for count in 1..=OF_CLASS {
            deployments.spawn(deploy(count));
            eventually("the compiler has the component", || async {
                let metrics = Metrics::of_host(&server).await;
                (metrics.sum("oprc_host_compilations", &[]) == count).then_some(())
            })
            .await;
        }
        let detail = deploy(0).await.problem(Code::Overloaded);
        Class::deploy(&server, "Modest", guests::prober(), "").await;
        assert!(
            detail["detail"].as_str().unwrap().contains("class Greedy"),
            "{detail}"
        );
    });
}

#[test]
#[ignore = "slow"]
fn call_passes_the_queued_calls_of_another_caller() {
    run(async {
        let (server, root) = closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let limits = format!("{LONG_TURNS}\ncpu_ms = 10000");
        let class = Class::deploy(&root, "Shop", guests::prober(), &limits).await;
        let scopes = ["call", "write"].map(|action| format!("{action}:{}", class.name));
        let (busy, quiet) = (key(&root, &scopes).await.1, key(&root, &scopes).await.1);
        let burn = |class: &Class, id: usize| {
            let call = class.object(format!("o{id}")).method("burn");
            call.json(&json!({ "ms": 30 })).send()
        };

        let busy = class.through(&busy.multiplexed().await);
        let mut queued: JoinSet<_> = (0..STREAMS).map(|id| burn(&busy, id)).collect();
        for _ in 0..10 {
            queued.join_next().await.unwrap().unwrap().ok();
        }
        burn(&class.through(&quiet), STREAMS).await.ok();
        while let Some(reply) = queued.try_join_next() {
            reply.unwrap().ok();
        }
        let passed = queued.len();
        assert!(passed > STREAMS / 2, "it has passed only {passed} calls");
    });
}
