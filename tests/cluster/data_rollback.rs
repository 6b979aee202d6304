//! A host whose data directory was rolled back ends with an error that says what to do. Nothing
//! that was acknowledged is lost. With an empty directory it joins as a new host.

use std::fs;
use std::path::Path;

use oprc_tests::{Cluster, Ledger, Party, Plan, copy, eventually, run};

const HOST: usize = 1;
const PARTY: Party = Party::Host(HOST);
const REASON: &str = "old copy of its data directory";

/// Copies the directory as a snapshot of the disk would: at one moment, while the host runs.
async fn copy_while_running(cluster: &Cluster, to: &Path) {
    cluster.signal(PARTY, "STOP");
    let pid = cluster.with_process(PARTY, |host| host.pid()).unwrap();
    eventually("all threads of the host have stopped", || async {
        for thread in fs::read_dir(format!("/proc/{pid}/task")).ok()? {
            let status = fs::read_to_string(thread.ok()?.path().join("status")).ok()?;
            status.contains("State:\tT").then_some(())?;
        }
        Some(())
    })
    .await;
    copy(&cluster.data_dir(HOST), to).unwrap();
    cluster.signal(PARTY, "CONT");
}

/// Writes, and waits until all hosts have stored that.
async fn write(cluster: &Cluster, ledger: &Ledger) {
    let load = ledger.load(&cluster.gateways()[0], 6);
    ledger.progress(50).await;
    load.stop().await;
    cluster.caught_up(3).await;
}

fn restore(cluster: &Cluster, from: &Path) {
    cluster.wipe(HOST);
    copy(from, &cluster.data_dir(HOST)).unwrap();
}

async fn check_start_is_refused(cluster: &Cluster) {
    let before = cluster.log(PARTY).len();
    cluster.start_host(HOST).await;
    assert!(!cluster.ended(PARTY).await.success());
    let log = cluster.log(PARTY).split_off(before);
    assert!(log.contains(REASON), "{log}");
    assert!(log.contains("oprc cluster remove"), "{log}");
}

async fn check_refusal_is_named(cluster: &Cluster) {
    eventually("the status names the rollback", || async {
        let status = cluster.cli(&["status"]).await;
        (status.out.contains(REASON) && !status.out.contains("can be lost")).then_some(())
    })
    .await;
    eventually("the doctor names the rollback", || async {
        let found = cluster.cli(&["cluster", "doctor"]).await;
        (found.code == 1 && found.out.contains(REASON)).then_some(())
    })
    .await;
}

#[test]
#[ignore = "slow"]
fn restored_copies_are_refused_and_a_host_that_has_crashed_is_not() {
    run(async {
        let cluster = Plan::of(3).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let ledger = Ledger::open(&cluster).await;
        let copies = tempfile::tempdir().unwrap();
        let before_restart = copies.path().join("before-restart");
        let while_running = copies.path().join("while-running");

        let load = ledger.load(&cluster.gateways()[0], 6);
        ledger.progress(100).await;
        cluster.kill(PARTY);
        copy(&cluster.data_dir(HOST), &before_restart).unwrap();
        cluster.start_host(HOST).await;
        cluster.settled(3).await;
        copy_while_running(&cluster, &while_running).await;
        load.stop().await;
        // Before it gets the second writes, the host has sent a write count that the copy lacks.
        write(&cluster, &ledger).await;
        write(&cluster, &ledger).await;
        cluster.kill(PARTY);

        restore(&cluster, &while_running);
        check_start_is_refused(&cluster).await;
        // A service manager starts it again.
        check_start_is_refused(&cluster).await;
        check_refusal_is_named(&cluster).await;
        restore(&cluster, &before_restart);
        check_start_is_refused(&cluster).await;

        let load = ledger.load(&cluster.gateways()[0], 6);
        ledger.progress(100).await;
        cluster.wipe(HOST);
        cluster.start_host(HOST).await;
        cluster
            .wait_for_status("it has joined as a new host", |status| {
                status.alive().len() == 3
            })
            .await;
        load.stop().await;
        ledger.check().await;
    });
}
