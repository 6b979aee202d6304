//! Without two of three hosts, writes are rejected before their deadline with a reason, and none is
//! falsely acknowledged. The cluster recovers when the hosts return.

use futures::future::join_all;
use oprc_tests::{Cluster, Ledger, PATIENCE, Party, Plan, run};
use oprc_types::error::Code;
use oprc_types::limits::DEADLINE_MS_MAX;
use serde_json::json;
use tokio::time::timeout;

/// Checks that every write is rejected before its deadline, which outlasts the patience of the
/// test, and that the error says whether it ran.
async fn writes_are_refused(ledger: &Ledger) {
    let writes = (0..12).map(async |number| {
        let object = ledger.class.object(format!("refused{number}"));
        let call = object.method("append").json(&json!({ "token": "never" }));
        let call = call.header("x-request-timeout-ms", DEADLINE_MS_MAX);
        let reply = timeout(PATIENCE, call.send())
            .await
            .expect("the write is rejected without waiting for its deadline");
        let code = reply.json()["code"].as_str().unwrap_or_default().to_owned();
        let code = [Code::NoQuorum, Code::Unavailable]
            .into_iter()
            .find(|known| known.as_str() == code);
        reply.problem(code.unwrap_or(Code::NoQuorum));
    });
    join_all(writes).await;
}

async fn without_quorum(cluster: &Cluster, away: impl Fn(&Cluster), back: impl AsyncFn(&Cluster)) {
    let ledger = Ledger::open(cluster).await;
    let load = ledger.load(&cluster.gateways()[0], 6);
    ledger.progress(100).await;
    away(cluster);
    writes_are_refused(&ledger).await;
    let before = ledger.acknowledged();
    writes_are_refused(&ledger).await;
    assert_eq!(
        ledger.acknowledged(),
        before,
        "nothing is acknowledged without a quorum"
    );
    back(cluster).await;
    ledger.progress(100).await;
    load.stop().await;
    cluster.settled(3).await;
    ledger.check().await;
    // a write that was refused as `not-run` never comes to be, and an unknown one at most once
    for number in 0..12 {
        let reply = ledger.class.object(format!("refused{number}")).get().await;
        if reply.status != 404 {
            let document = reply.expect(200).json();
            assert!(
                document["fields"]["n"].as_u64().is_some_and(|n| n <= 2),
                "{document}"
            );
        }
    }
}

#[test]
#[ignore = "slow"]
fn two_of_three_killed() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let away = |cluster: &Cluster| {
            cluster.kill(Party::Host(0));
            cluster.kill(Party::Host(2));
        };
        without_quorum(&cluster, away, async |cluster: &Cluster| {
            cluster.start_host(0).await;
            cluster.start_host(2).await;
        })
        .await;
    });
}

/// All three hosts run, but are partitioned from each other. No host has a quorum, not even a
/// former leader.
#[test]
#[ignore = "slow"]
fn all_three_partitioned() {
    run(async {
        let cluster = Plan::of(3).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let hosts = [0, 1, 2].map(Party::Host);
        let away = |cluster: &Cluster| cluster.part(&hosts, &hosts);
        without_quorum(&cluster, away, async |cluster: &Cluster| cluster.heal()).await;
    });
}
