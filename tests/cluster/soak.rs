//! Everything that can go wrong, in random order and sometimes two at once, for
//! `OPRC_SOAK_SECONDS`: at least 5 minutes in `make soak`. Each round also splits a log during a
//! fault, and rebuilds a host from an empty disk. All that clients saw is linearizable, no write is
//! lost or doubled, transfers between accounts neither lose nor make money, every index agrees with
//! its objects, and all replicas are equal.

use std::time::{Duration, Instant};

use oprc_tests::{Bank, Consistency, Ledger, Plan, Registers, TransferKind, run, seed};
use rand::Rng as _;

use crate::fault_injection::{Fault, hold};
use crate::indexed_objects::IndexedObjects;
use crate::maintenance::{LogSplit, check_replicas, rebuild};

/// The history is checked after this many faults, so that a long run is checked in pieces.
const FAULTS_PER_ROUND: usize = 5;
const HOSTS: usize = 3;
const GATEWAYS: usize = 2;
/// Concurrent transfers of each kind.
const LANES: usize = 6;

/// The time after which no further round begins.
pub(crate) fn length() -> Duration {
    let seconds = std::env::var("OPRC_SOAK_SECONDS")
        .map_or(10, |text| text.parse().expect("a number of seconds"));
    Duration::from_secs(seconds)
}

#[test]
#[ignore = "manual: `make soak` runs it"]
fn soak() {
    run(async {
        let mut rng = seed::rng("soak");
        let end = Instant::now() + length();
        let cluster = Plan::of(HOSTS).gateways(GATEWAYS).cuttable().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let indexed = IndexedObjects::open(&cluster).await;
        let reads = [
            Consistency::Lease,
            Consistency::Linearizable,
            Consistency::Stale,
        ];
        for round in 0.. {
            let registers = Registers::open(&cluster, 6).await.reads(&reads);
            let mut loads = vec![registers.load(&cluster.gateways(), 12, &mut rng).await];
            loads.extend(cluster.gateways().iter().map(|http| ledger.load(http, 3)));
            loads.push(indexed.load(&mut rng));
            let mut banks = Vec::new();
            for kind in TransferKind::ALL {
                let bank = Bank::open(&cluster, kind).await;
                loads.push(bank.load(&cluster.gateways(), LANES, &mut rng).await);
                banks.push(bank);
            }
            let mut split = None;
            for number in 0..FAULTS_PER_ROUND {
                indexed.progress(50).await;
                registers.progress(100).await;
                ledger.progress(20).await;
                for bank in &banks {
                    bank.progress(20).await;
                }
                if number == 0 {
                    split = LogSplit::begin(&cluster, &mut rng).await;
                }
                let fault = Fault::any(&mut rng, HOSTS, GATEWAYS);
                let second = rng
                    .random_bool(0.25)
                    .then(|| Fault::any(&mut rng, HOSTS, GATEWAYS));
                println!("round {round}: {fault:?}, {second:?}");
                fault
                    .strike_with(second.as_ref(), &cluster, hold(&cluster, &mut rng))
                    .await;
            }
            if let Some(split) = split {
                split.ended(&cluster).await;
            }
            rebuild(&cluster, rng.random_range(0..HOSTS)).await;
            registers.progress(100).await;
            for load in loads {
                load.stop().await;
            }
            cluster.settled(HOSTS).await;
            registers.check().await;
            ledger.check().await;
            for bank in &banks {
                bank.check().await;
            }
            indexed.check().await;
            check_replicas(&cluster).await;
            println!(
                "round {round}: {} appends, {} unknown",
                ledger.acknowledged(),
                ledger.unknown()
            );
            if Instant::now() > end {
                break;
            }
        }
    });
}
