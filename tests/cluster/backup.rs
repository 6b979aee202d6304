//! A backup of a busy cluster is one state, and a new cluster continues with it: no money is lost
//! or made, although accounts in different partitions pay each other all the time. The same holds
//! for a restore point of the archive.

use oprc_tests::{Bank, Class, Cluster, Party, Plan, TransferKind, eventually, guests, run, seed};
use oprc_types::id::Digest;

const HOSTS: usize = 3;

#[test]
#[ignore = "merge: a cluster"]
fn new_cluster_continues_with_a_backup() {
    run(continue_with_a_backup(Plan::of(HOSTS)));
}

#[test]
#[ignore = "slow"]
fn new_cluster_continues_with_a_backup_of_several_logs() {
    run(continue_with_a_backup(Plan::of(HOSTS).groups("3")));
}

async fn continue_with_a_backup(plan: Plan) {
    let mut rng = seed::rng("new_cluster_continues_with_a_backup");
    let cluster = plan.own_compiled_code().start().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    // This creates a backup without the banks, so all of them are replayed for the restore point.
    archive(&cluster).await;
    let mut banks = Vec::new();
    let mut loads = Vec::new();
    for kind in TransferKind::ALL {
        let bank = Bank::open(&cluster, kind).await;
        loads.push(
            bank.load(&cluster.gateways(), Bank::LANES / 2, &mut rng)
                .await,
        );
        banks.push(bank);
    }
    for bank in &banks {
        bank.progress(100).await;
    }
    let restore_point = archive(&cluster).await;
    cluster.cli(&["backup", "create", "backups"]).await.ok();
    for load in loads {
        load.stop().await;
    }

    (1..HOSTS).for_each(|host| cluster.kill(Party::Host(host)));
    (1..HOSTS).for_each(|host| cluster.wipe(host));
    restore_first_host(&cluster, &["--at", &restore_point], &banks).await;
    restore_first_host(&cluster, &[], &banks).await;
    for host in 1..HOSTS {
        cluster.start_host(host).await;
    }
    cluster.settled(HOSTS).await;
    for bank in &banks {
        bank.check_money().await;
    }
}

#[test]
#[ignore = "merge: a cluster"]
fn new_host_and_backup_get_the_component_of_an_earlier_version() {
    run(async {
        let cluster = Plan::of(HOSTS).own_compiled_code().start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let class = Class::deploy(&cluster, "Replaced", guests::echo(), "").await;
        class.redeploy(guests::counter(), "").await.expect(201);
        let file = format!("components/{}", Digest::of(&guests::echo()));
        let earlier = |host| cluster.data_dir(host).join(&file);

        cluster.add_host().await;
        cluster.settled(HOSTS + 1).await;
        for host in cluster.hosts() {
            let fetched = || async { earlier(host).exists().then_some(()) };
            eventually("each host has the component", fetched).await;
        }

        let damaged = earlier(cluster.catalog_leader().await);
        std::fs::write(&damaged, "damaged").unwrap();
        // A backup can fail while replicas move to the new host.
        eventually("a backup is created", || async {
            let created = cluster.cli(&["backup", "create", "backups"]).await;
            assert!(
                !created.err.contains("no live host provides")
                    && !created.err.contains("another content"),
                "{created:?}"
            );
            (created.code == 0).then_some(())
        })
        .await;

        // A change of the catalog lets the hosts look for missing components at once.
        Class::deploy(&cluster, "Other", guests::counter(), "").await;
        // The backup has not read the damaged file if another host has become the leader.
        eventually("a removed file is fetched again", || async {
            damaged.exists().then_some(())
        })
        .await;
    });
}

/// Adds a restore point to the archive, and returns its time.
async fn archive(cluster: &Cluster) -> String {
    eventually("a restore point is archived", || async {
        let out = cluster.cli(&["backup", "archive", "backups"]).await.out;
        Some(out.trim().rsplit_once("archived up to ")?.1.to_owned())
    })
    .await
}

/// Replaces the only running host by one that is restored with these flags, and checks the banks.
async fn restore_first_host(cluster: &Cluster, flags: &[&str], banks: &[Bank]) {
    cluster.kill(Party::Host(0));
    cluster.wipe(0);
    let dir = cluster.data_dir(0);
    let restore = [
        "backup",
        "restore",
        "backups",
        "--data-dir",
        dir.to_str().unwrap(),
    ];
    cluster.cli(&[&restore, flags].concat()).await.ok();
    cluster.start_host(0).await;
    cluster.kill(Party::Gateway(0));
    cluster.start_gateway(0).await;
    cluster.ready().await;
    cluster.settled(1).await;
    let status = cluster.cli(&["status"]).await;
    assert!(status.err.contains("have one copy"), "{status:?}");
    for bank in banks {
        let accounts = bank.check_money().await;
        assert!(
            accounts.iter().any(|[_, transfers]| *transfers > 1),
            "{accounts:?}"
        );
    }
}
