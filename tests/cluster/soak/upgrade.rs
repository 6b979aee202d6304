//! A cluster of the last release runs the workloads with components of that release's SDKs. It is
//! upgraded process by process, goes back, is upgraded again and finalised, and no call fails.
//! `scripts/upgrade-test` provides the release.

use std::env;
use std::path::{Path, PathBuf};
use std::time::Instant;

use futures::future::join_all;
use oprc_tests::metrics::Metrics;
use oprc_tests::{
    Class, Cluster, LoadBalancer, Party, Reply, Traffic, encode, guests, oprc, root, run, seed,
    within,
};
use oprc_types::version::ClusterVersion;
use rand::rngs::StdRng;
use serde_json::json;

use super::clients::PATIENCE;
use super::incidents::{GATEWAYS, HOSTS, Operator};
use super::sagas::{Order, Saga};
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
const SEARCH_INDEX: &str = "[[class.index]]\nname = 'a'\nfields = ['name']\nwords = ['name']";

#[test]
#[ignore = "manual: `make upgrade-test` runs it"]
fn last_release_is_upgraded_without_a_failed_call() {
    let old = env::var_os("OPRC_PREVIOUS_BINARY").expect("scripts/upgrade-test names it");
    let (old, new) = (PathBuf::from(old), oprc());

    run(Box::pin(async {
        let secrets = tempfile::tempdir().unwrap();
        let plan = plan(secrets.path()).await.program(old.clone());
        let cluster = plan.start().await;
        let _output = Output::create(&cluster, "upgrade-test");
        let old_version = stored_version(&cluster, 0);
        let workloads = Workloads::open(&cluster).await;
        let people = People::open(&cluster).await;
        let mut operator = Operator::new(&cluster);
        let mut upgrade = Upgrade {
            cluster: cluster.clone(),
            filler: Class::deploy(&cluster, "Filler", guests::kv(), "").await,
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
        let after = first.note_counts();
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
        people.finalize_and_search(&cluster).await;
        upgrade.check_step("finalised", &round).await;
        round.stop_and_check().await;

        // The code of today's SDKs continues the workflows that the old ones have begun.
        join_all(workloads.sagas.iter().map(Saga::deploy_rebuilt)).await;
        join_all(waiting.iter().map(Order::ship)).await;
        upgrade.check_traffic();

        if old_version < ClusterVersion::NEWEST {
            check_is_refused(&cluster, &old).await;
        }
        cluster.install(&new);
        operator.restore().await;
        assert_eq!(stored_version(&cluster, 0), old_version);
        first.check_restored(&before, &after).await;
        people.finalize_and_search(&cluster).await;
        join_all(waiting.iter().map(Order::ship)).await;
        println!("the new program has restored the backup of the old one");
    }));
}

struct Upgrade {
    cluster: Cluster,
    balancer: LoadBalancer,
    /// Its writes make the hosts purge their logs.
    filler: Class,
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
                Party::Host(host) => replace_host(cluster, host).await,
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

    async fn replace_gateway(&self, number: usize) {
        let cluster = &self.cluster;
        let gateway = cluster.gateway(number).address();
        let other = cluster.gateway((number + 1) % GATEWAYS).address();
        self.balancer.divert(gateway, Some(other));
        assert!(cluster.terminate(Party::Gateway(number)).await.success());
        cluster.start_gateway(number).await;
        cluster.ready().await;
        self.balancer.divert(gateway, None);
    }

    /// Checks that all workloads advance, and that the replicas have equal checksums.
    async fn check_step(&mut self, step: &str, round: &Round) {
        round.progress().await;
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

    fn check_traffic(&mut self) {
        self.add_traffic();
        let Traffic { requests, failures } = &self.traffic;
        assert_eq!(failures.len(), 0, "failures among {requests} requests");
        println!("none of {requests} requests has failed");
    }
}

async fn replace_host(cluster: &Cluster, host: usize) {
    wait_until_upgradable(cluster, &[]).await;
    assert!(cluster.terminate(Party::Host(host)).await.success());
    cluster.start_host(host).await;
    let health = cluster.health(host);
    within(PATIENCE, "the host is ready", || async {
        let reply = health.get("/readyz").try_send().await.ok()?;
        (reply.status == 200).then_some(())
    })
    .await;
    settled(cluster).await;
}

async fn check_is_refused(cluster: &Cluster, old: &Path) {
    assert!(cluster.terminate(Party::Host(0)).await.success());
    cluster.install(old);
    cluster.start_host(0).await;
    assert!(!cluster.ended(Party::Host(0)).await.success());
    assert!(cluster.log(Party::Host(0)).contains("use a newer release"));
}

/// Objects of the old release, for an index of their words.
struct People(Class);

impl People {
    async fn open(cluster: &Cluster) -> Self {
        let class = Class::deploy(cluster, "Person", guests::kv(), "").await;
        for (id, name) in [("a", "Lee, Benjamín"), ("b", "Ben Li")] {
            let object = class.object(id);
            object.put(&json!({ "name": name })).send().await.ok();
        }
        Self(class)
    }

    /// The first release lacks the search, so both requests are refused until it is finalised.
    async fn finalize_and_search(&self, cluster: &Cluster) {
        if stored_version(cluster, 0) == ClusterVersion::OLDEST {
            for refusal in [self.add_index().await, self.search().await] {
                let hint = refusal.expect(409).json()["hint"].to_string();
                assert!(hint.contains("oprc cluster finalize"), "{hint}");
            }
        }

        within(PATIENCE, "the upgrade is finalised", || async {
            (cluster.cli(&["cluster", "finalize"]).await.code == 0).then_some(())
        })
        .await;
        self.add_index().await.ok();
        let found = self.search().await.ok().json();
        assert_eq!(found["items"], json!([{ "id": "a", "version": 1 }]));
    }

    async fn add_index(&self) -> Reply {
        self.0.redeploy(guests::kv(), SEARCH_INDEX).await
    }

    async fn search(&self) -> Reply {
        let path = format!("{}/objects?where={}", self.0.path(), encode("name~=ben le"));
        self.0.http.get(path).send().await
    }
}
