//! If two of three disks are lost for good, the cluster says that it has no leader, and
//! `oprc cluster recover` continues with the last host.

use oprc_tests::{Cluster, Ledger, Party, Plan, run};

async fn write(cluster: &Cluster, ledger: &Ledger) {
    let load = ledger.load(&cluster.gateways()[0], 6);
    ledger.progress(200).await;
    load.stop().await;
}

#[test]
#[ignore = "slow"]
fn last_host_continues_the_cluster() {
    run(async {
        let cluster = Plan::of(3).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let mut ledger = Ledger::open(&cluster).await;
        write(&cluster, &ledger).await;
        cluster.caught_up(3).await;
        let lost = cluster.node_id(0).unwrap();
        for host in [0, 2] {
            cluster.kill(Party::Host(host));
        }
        let removal = cluster.cli(&["cluster", "remove", &lost]).await;
        assert!(
            removal.code == 1 && removal.err.contains("the catalog has no leader"),
            "{removal:?}"
        );

        cluster.kill(Party::Host(1));
        let dir = cluster.data_dir(1);
        let recover = ["cluster", "recover", "--data-dir", dir.to_str().unwrap()];
        let plan = cluster.cli(&recover).await;
        assert!(
            plan.out.contains(&lost) && plan.err.contains("--discard-other-hosts"),
            "{plan:?}"
        );
        assert!(plan.out.contains("last entry\n(catalog) "), "{plan:?}");
        cluster
            .cli(&[&recover[..], &["--discard-other-hosts"]].concat())
            .await
            .ok();
        cluster.start_host(1).await;
        cluster.kill(Party::Gateway(0));
        cluster.start_gateway(0).await;
        cluster.ready().await;
        cluster.settled(1).await;
        ledger.accept_recovered_cluster().await;
        ledger.check().await;

        // with its old data, a host could overrule the last one
        cluster.start_host(0).await;
        assert!(!cluster.ended(Party::Host(0)).await.success());
        let log = cluster.log(Party::Host(0));
        assert!(log.contains("belongs to the cluster"), "{log}");
        for host in [0, 2] {
            cluster.wipe(host);
            cluster.start_host(host).await;
        }
        cluster.settled(3).await;
        write(&cluster, &ledger).await;
        ledger.check().await;
    });
}
