//! Under random kills, pauses and partitions, no acknowledged write is lost or duplicated. A write
//! that was reported as not run has no effect. `Ledger` describes the comparison.

use oprc_tests::{Ledger, Plan, run, seed};

use crate::fault_injection::{Fault, hold};

#[test]
#[ignore = "merge: a cluster"]
fn writes_survive_random_faults() {
    run(async {
        let mut rng = seed::rng("writes_survive_random_faults");
        let cluster = Plan::of(3).gateways(2).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let loads: Vec<_> = cluster
            .gateways()
            .iter()
            .map(|http| ledger.load(http, 6))
            .collect();
        for _ in 0..6 {
            ledger.progress(100).await;
            let fault = Fault::any(&mut rng, 3, 2);
            println!("{fault:?}");
            fault.strike(&cluster, hold(&cluster, &mut rng)).await;
        }
        ledger.progress(100).await;
        for load in loads {
            load.stop().await;
        }
        cluster.settled(3).await;
        println!(
            "{} acknowledged, {} of unknown outcome",
            ledger.acknowledged(),
            ledger.unknown()
        );
        ledger.check().await;
    });
}
