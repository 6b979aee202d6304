//! Calls resume after the leader is killed, with the default times of elections. The killed host
//! catches up after its restart.

use std::time::Instant;

use futures::future::join_all;
use oprc_tests::{Class, Party, Plan, eventually, guests, run, seed};
use rand::RngExt as _;
use serde_json::json;

#[test]
fn calls_resume_after_a_kill() {
    run(kill_leaders(Plan::of(3)));
}

/// Nothing closes the links of a killed process here: the others only notice its silence.
#[test]
#[ignore = "merge: a cluster"]
fn calls_resume_after_a_kill_over_quic() {
    run(kill_leaders(Plan::of(3).quic()));
}

/// `OPRC_FAILOVER_KILLS` sets the number of kills. The test prints the median and the maximum
/// failover time. `tests/bench/compare failover` measures them on an idle machine.
async fn kill_leaders(plan: Plan) {
    let kills =
        std::env::var("OPRC_FAILOVER_KILLS").map_or(3, |text| text.parse().expect("a number"));
    let mut rng = seed::rng("calls_resume_after_a_kill");
    let cluster = plan.start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let class = Class::deploy(&cluster, "Failover", guests::counter(), "").await;
    let mut times = Vec::new();
    for kill in 0..kills {
        let object = class.object(format!("o{}", rng.random_range(0..1_000)));
        object
            .invoke("increment", json!({ "by": 1 }))
            .await
            .expect(200);
        let leader = cluster.leader_of(&class.name, &object.id).await;
        cluster.kill(Party::Host(leader));
        let begin = Instant::now();
        eventually("a call succeeds", || async {
            let call = object.method("increment").json(&json!({ "by": 1 }));
            let reply = call
                .header("x-request-timeout-ms", 5_000)
                .try_send()
                .await
                .ok()?;
            (reply.status == 200).then_some(())
        })
        .await;
        times.push(begin.elapsed());
        println!(
            "kill {kill} of the leader, host {leader}: {:?}",
            begin.elapsed()
        );
        cluster.start_host(leader).await;
        cluster.settled(3).await;
    }
    times.sort();
    let median = times[times.len() / 2];
    let worst = times[times.len() - 1];
    println!("failover over {kills} kills: median {median:?}, worst {worst:?}");
}

/// A host that has just started may not have applied the deployment again. Clients retry
/// `unavailable`, but not `not-found`.
#[test]
#[ignore = "merge: a cluster"]
fn class_is_never_missing_after_a_restart_of_all_processes() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Restarted", guests::counter(), "").await;
        let call = class
            .object("a")
            .method("increment")
            .json(&json!({ "by": 1 }));
        for _ in 0..3 {
            cluster
                .parties()
                .into_iter()
                .for_each(|party| cluster.kill(party));
            let hosts = join_all(
                cluster
                    .hosts()
                    .into_iter()
                    .map(|host| cluster.start_host(host)),
            );
            let calls = eventually("a call succeeds", || async {
                let reply = call.clone().try_send().await.ok()?;
                (reply.status < 500).then(|| reply.expect(200))
            });
            tokio::join!(cluster.start_gateway(0), hosts, calls);
        }
    });
}
