//! A host whose memory flips a bit stores another value than the others. The hosts find its
//! replicas, rebuild them, and lose no acknowledged write meanwhile. Replicas that were only killed
//! and restarted do not differ.

use std::time::Duration;

use oprc_tests::{Class, Cluster, Ledger, Party, Plan, guests, run, within};

/// The host with the faulty memory, and the value that it damages.
const FAULTY: usize = 1;
const VALUE: &str = "healthy";
/// Enough for partitions that this host leads, and for others.
const OBJECTS: usize = 24;
/// Time to rebuild the replicas of a few objects, with elections.
const PATIENCE: Duration = Duration::from_mins(2);

/// Waits until a verification finds that all replicas have the same state.
async fn equal_replicas(cluster: &Cluster) {
    within(PATIENCE, "all replicas have the same state", || async {
        let verified = cluster.cli(&["cluster", "verify"]).await;
        (verified.code == 0).then_some(())
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn damaged_replicas_are_found_and_rebuilt_under_load() {
    run(async {
        let cluster = Plan::of(3)
            .groups("3")
            .host_env(FAULTY, "OPRC_TEST_DAMAGED_VALUE", VALUE)
            .start()
            .await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        // A majority decides only after all replicas were equal once.
        equal_replicas(&cluster).await;
        let class = Class::deploy(&cluster, "Damaged", guests::prober(), "").await;
        for number in 0..OBJECTS {
            class
                .object(format!("o{number}"))
                .field("PUT", "k")
                .octets(VALUE)
                .send()
                .await
                .expect(201);
        }
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 4);
        ledger.progress(100).await;

        let found = cluster.cli(&["cluster", "verify"]).await;
        let node = cluster.node_id(FAULTY).unwrap();
        let differing: Vec<&str> = found
            .out
            .lines()
            .filter(|line| line.contains("differs"))
            .collect();
        assert!(found.code == 1 && differing.len() > 4, "{found:#?}");
        assert!(
            differing.iter().all(|line| line.ends_with(&node)),
            "only one host differs: {found:#?}"
        );
        let log = cluster.log(Party::Host(FAULTY));
        assert!(log.contains("differs from that of most others"), "{log}");

        equal_replicas(&cluster).await;
        for number in 0..OBJECTS {
            let read = class
                .object(format!("o{number}"))
                .field("GET", "k")
                .send()
                .await
                .expect(200);
            assert_eq!(read.body, VALUE, "o{number}");
        }
        ledger.progress(100).await;
        load.stop().await;
        ledger.check().await;
    });
}

#[test]
#[ignore = "slow"]
fn replicas_have_the_same_state_after_kills() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let load = ledger.load(&cluster.gateways()[0], 6);
        for host in 0..3 {
            ledger.progress(200).await;
            cluster.kill(Party::Host(host));
            ledger.progress(100).await;
            cluster.start_host(host).await;
            cluster.settled(3).await;
        }
        let verified = cluster.cli(&["cluster", "verify"]).await;
        assert!(
            !verified.out.contains("differs") && !verified.out.contains("undecided"),
            "{verified:#?}"
        );
        equal_replicas(&cluster).await;
        load.stop().await;
        ledger.check().await;
    });
}
