//! A cluster of an old release runs the workloads with components of that release's SDKs. It is
//! upgraded process by process, goes back, is upgraded again and finalised, and no call fails.
//! `scripts/upgrade-test` provides the release.

use std::path::Path;
use std::time::{Duration, Instant};

use futures::future::join_all;
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Class, Cluster, LoadBalancer, Party, Traffic, guests, oprc, root, run, seed, within,
};
use oprc_types::version::ClusterVersion;
use rand::rngs::StdRng;
use serde_json::json;
use tokio::time::sleep;

use super::clients::PATIENCE;
use super::incidents::{GATEWAYS, HOSTS, Operator};
use super::old_indexes::OldIndexes;
use super::sagas::{Order, Saga};
use super::sessions::{HOUR_MS, LONG_MS, OBJECTS_END_MS, Sessions};
use super::workloads::{Round, Workloads};
use super::{Output, plan};
use crate::maintenance::{
    LogSplit, check_replicas, drain_and_return, settled, stored_version, wait_until_upgradable,
};
use crate::snapshot_transfer::fill;

/// One gateway goes before the hosts and one after them, so each release calls the other.
const PROCESSES: [Party; HOSTS + GATEWAYS] = [
    Party::Gateway(1),
    Party::Host(0),
    Party::Host(1),
    Party::Host(2),
    Party::Gateway(0),
];

/// Together they are larger than the log between two checkpoints.
const FILLER_OBJECTS: usize = 500;

/// The time between the removal of a gateway from the balancer and its stop, as in the Helm chart.
/// A request that is still on its way would meet a connection that the gateway closes as idle.
const DRAIN_DELAY: Duration = Duration::from_secs(2);

/// A host is ready when its program has compiled all classes. The compiler has a low priority, so
/// the other processes of the test leave it little time.
const FIRST_START_PATIENCE: Duration = Duration::from_mins(15);

#[test]
#[ignore = "manual: `make upgrade-test` runs it"]
fn old_release_is_upgraded_without_a_failed_call() {
    let (old, new) = (guests::source().join("target/oprc"), oprc());
    assert_ne!(
        guests::source(),
        root(),
        "scripts/upgrade-test names the release"
    );

    run(Box::pin(async {
        let secrets = tempfile::tempdir().unwrap();
        let plan = plan(secrets.path()).await.program(old.clone());
        let cluster = plan.start().await;
        let _output = Output::create(&cluster, "upgrade-test");
        let old_version = stored_version(&cluster, 0);
        let workloads = Workloads::open(&cluster).await;
        let mut operator = Operator::new(&cluster);
        let mut upgrade = Upgrade {
            cluster: cluster.clone(),
            filler: Class::deploy(&cluster, "Filler", guests::kv(), "").await,
            indexes: OldIndexes::open(&cluster, old_version).await,
            sessions: Sessions::open(&cluster, secrets.path()).await,
            balancer: LoadBalancer::start(),
            rng: seed::rng("upgrade"),
            begin: Instant::now(),
            traffic: Traffic::default(),
        };

        let mut first = workloads.start(&mut upgrade.rng).await;
        let waiting = join_all(workloads.sagas.iter().map(Saga::waiting_order)).await;
        first.progress().await;
        let before = first.note_counts();
        operator.back_up().await;
        let archived = upgrade.filler.object("archived");
        archived.put(&json!({ "n": 1 })).send().await.ok();
        operator.archive().await;
        let after = first.note_counts();
        // The archiver has pinned the logs in memory, so no host would need a snapshot.
        for host in 0..HOSTS {
            upgrade.replace_host(host).await;
        }
        upgrade.check_step("the old release runs", &first).await;
        upgrade.replace_all(&new, &first).await;
        first.stop_and_check().await;

        // Old hosts must link a component of today's WIT that needs no new function.
        let counter = std::fs::read(root().join("target/guests/counter.wasm")).unwrap();
        let rebuilt = Class::deploy(&cluster, "Rebuilt", counter.into(), "").await;

        for program in [&old, &new] {
            let mut round = workloads.start(&mut upgrade.rng).await;
            upgrade.replace_all(program, &round).await;
            rebuilt
                .object("a")
                .invoke("increment", json!([1]))
                .await
                .ok();
            round.stop_and_check().await;
        }

        let mut round = workloads.start(&mut upgrade.rng).await;
        assert_eq!(stored_version(&cluster, 0), old_version);
        upgrade.finalize().await;
        upgrade.check_step("finalised", &round).await;
        round.stop_and_check().await;

        // The code of today's SDKs continues the workflows that the old ones have begun.
        let sagas = workloads.sagas.iter();
        join_all(sagas.map(|saga| saga.deploy_rebuilt(old_version))).await;
        join_all(waiting.iter().map(Order::ship)).await;
        // The following steps kill processes, so their requests do not count.
        upgrade.add_traffic();

        upgrade.let_sessions_end().await;

        if old_version < ClusterVersion::NEWEST {
            check_is_refused(&cluster, &old).await;
        }
        cluster.install(&new);
        for (options, status) in [(&["--backup", "latest"][..], 404), (&[], 200)] {
            operator.restore(options).await;
            assert_eq!(stored_version(&cluster, 0), old_version);
            archived.get().await.expect(status);
            first.check_restored(&before, &after).await;
            upgrade.finalize().await;
            join_all(waiting.iter().map(Order::ship)).await;
        }
        upgrade.let_sessions_end().await;
        println!("the new program has restored the backup and the archive of the old program");
        upgrade.check_traffic();
    }));
}

struct Upgrade {
    cluster: Cluster,
    balancer: LoadBalancer,
    /// Its writes make the hosts purge their logs.
    filler: Class,
    indexes: OldIndexes,
    sessions: Sessions,
    rng: StdRng,
    begin: Instant,
    /// That of the steps so far.
    traffic: Traffic,
}

impl Upgrade {
    /// Replaces each process by `program`, as `docs/operate/upgrades.md` describes.
    async fn replace_all(&mut self, program: &Path, round: &Round) {
        let cluster = &self.cluster.clone();
        cluster.install(program);
        for party in PROCESSES {
            match party {
                Party::Host(host) => self.replace_host(host).await,
                Party::Gateway(gateway) => self.replace_gateway(gateway).await,
                Party::Router => unreachable!("the cluster has none"),
            }
            let step = format!("{} runs {}", party.name(), program.display());
            self.check_step(&step, round).await;

            // While the hosts differ, one gets snapshots from the other release.
            if party == Party::Host(0) {
                self.rebuild_from_snapshots(0).await;
                let split = LogSplit::begin(cluster, &mut self.rng).await;
                split.expect("partitions share a log").ended(cluster).await;
                self.check_step("snapshots and a split", round).await;
            }
        }
    }

    /// Takes the replicas of a host away, and gives them back. While a log is complete, the host
    /// gets that instead of a snapshot.
    async fn rebuild_from_snapshots(&self, host: usize) {
        let cluster = &self.cluster;
        let installed = || async {
            let metrics = Metrics::of(&cluster.health(host)).await;
            metrics.sum("oprc_odgm_snapshots_total", &[("step", "installed")])
        };
        let before = installed().await;
        within(PATIENCE, "the host has installed a snapshot", || async {
            fill(&self.filler, 0..FILLER_OBJECTS).await;
            drain_and_return(cluster, host).await;
            (installed().await > before).then_some(())
        })
        .await;
    }

    async fn replace_host(&self, host: usize) {
        let cluster = &self.cluster;
        wait_until_upgradable(cluster, &[]).await;
        self.let_deployments_end().await;
        assert!(cluster.terminate(Party::Host(host)).await.success());
        cluster.start_host(host).await;
        let health = cluster.health(host);
        within(FIRST_START_PATIENCE, "the host is ready", || async {
            let reply = health.get("/readyz").try_send().await.ok()?;
            (reply.status == 200).then_some(())
        })
        .await;
        settled(cluster).await;
    }

    /// A process that stops waits for its calls, but can interrupt a long deployment.
    async fn let_deployments_end(&self) {
        within(PATIENCE, "no deployment runs", || async {
            (!self.balancer.has_deployments()).then_some(())
        })
        .await;
    }

    async fn replace_gateway(&self, number: usize) {
        let cluster = &self.cluster;
        let gateway = cluster.gateway(number).address();
        let other = cluster.gateway((number + 1) % GATEWAYS).address();
        self.balancer.divert(gateway, Some(other));
        sleep(DRAIN_DELAY).await;
        self.let_deployments_end().await;
        assert!(cluster.terminate(Party::Gateway(number)).await.success());
        cluster.start_gateway(number).await;
        cluster.ready().await;
        self.balancer.divert(gateway, None);
    }

    async fn finalize(&self) {
        let cluster = &self.cluster;
        self.indexes.check_before_finalization().await;
        within(PATIENCE, "the upgrade is finalised", || async {
            (cluster.cli(&["cluster", "finalize"]).await.code == 0).then_some(())
        })
        .await;
        self.indexes.check_after_finalization().await;
        self.sessions.check(0).await;
        self.sessions.check_exports(cluster).await;
    }

    /// Sets all clocks forward: to before and after the end of the long sessions, and to before and
    /// after the end of the objects' lifetime.
    async fn let_sessions_end(&self) {
        for ahead_ms in [LONG_MS - HOUR_MS, LONG_MS, 23 * HOUR_MS] {
            restart_ahead(&self.cluster, ahead_ms).await;
            self.sessions.check(ahead_ms).await;
        }
        restart_ahead(&self.cluster, OBJECTS_END_MS).await;
        self.sessions.are_deleted().await;
        println!("{:.0?}: all sessions have ended", self.begin.elapsed());
    }

    /// Checks that all workloads advance, that the old data is right, and that the replicas have
    /// equal checksums.
    async fn check_step(&mut self, step: &str, round: &Round) {
        tokio::join!(
            round.progress(),
            self.indexes.check(),
            self.sessions.check(0)
        );
        check_replicas(&self.cluster).await;
        let (requests, failures) = self.add_traffic();
        assert!(requests > 0, "the balancer sees no requests");
        let time = self.begin.elapsed();
        println!("{time:.0?}: {step}: {failures} of {requests} requests failed");
    }

    /// Returns the numbers of requests and of failures since the last call.
    fn add_traffic(&mut self) -> (usize, usize) {
        let Traffic { requests, failures } = self.balancer.take_traffic();
        let counts = (requests, failures.len());
        for failure in &failures {
            println!("failed: {failure}");
        }
        self.traffic.requests += requests;
        self.traffic.failures.extend(failures);
        counts
    }

    fn check_traffic(&self) {
        let Traffic { requests, failures } = &self.traffic;
        assert_eq!(failures.len(), 0, "failures among {requests} requests");
        println!("none of {requests} requests has failed");
    }
}

async fn check_is_refused(cluster: &Cluster, old: &Path) {
    assert!(cluster.terminate(Party::Host(0)).await.success());
    cluster.install(old);
    cluster.start_host(0).await;
    assert!(!cluster.ended(Party::Host(0)).await.success());
    assert!(cluster.log(Party::Host(0)).contains("use a newer release"));
}

/// Kills all processes, and starts them with clocks that are `ahead_ms` ahead.
async fn restart_ahead(cluster: &Cluster, ahead_ms: u64) {
    let offset = ahead_ms.to_string();
    let env = [("OPRC_TEST_CLOCK_OFFSET_MS", offset.as_str())];
    for party in PROCESSES {
        cluster.kill(party);
    }
    for host in 0..HOSTS {
        cluster.start_host_with(host, &env).await;
    }
    for gateway in 0..GATEWAYS {
        cluster.start_gateway_with(gateway, &env).await;
    }
    cluster.ready().await;
    settled(cluster).await;
}
