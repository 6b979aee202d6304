//! Indexes from cluster version 32 get their rules through a deployment, and meanwhile no query
//! fails or misses a row.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures::{StreamExt as _, stream};
use oprc_tests::{
    BackgroundLoad, Class, Cluster, LoadStopped, Party, Plan, encode, eventually, guests, run,
    seed, within,
};
use oprc_types::version::{ClusterVersion, NEWEST_VARIABLE};
use serde_json::{Value, json};

use crate::indexed_objects::attempt;
use crate::maintenance::{LogSplit, check_replicas, settled};

const INDEXES: &str = r#"
[[class.index]]
name = "by-stage"
fields = ["stage"]

[[class.index]]
name = "by-tag"
fields = ["tags"]

[[class.index]]
name = "by-title"
fields = ["title"]
words = ["title"]
"#;
/// The number of bills that share a tag and a word. The size of a test is a multiple of it.
const BATCH: usize = 50;
/// Every tenth bill lacks the field `stage`, so only an index with rules finds it as `open`.
const STAGES: [Option<&str>; 10] = {
    let (open, paid) = (Some("open"), Some("paid"));
    [None, open, open, open, open, paid, paid, paid, paid, paid]
};
const WRITERS: usize = 2;
const PAUSE: Duration = Duration::from_millis(20);
/// What takes longer on a busy machine is no failure.
const DEADLINE_MS: u64 = 60_000;
const PATIENCE: Duration = Duration::from_mins(10);

#[test]
#[ignore = "slow"]
fn index_gets_its_rules_during_writes_and_a_failover() {
    run(rebuild_with_a_failover(5_000));
}

#[test]
#[ignore = "manual: it creates 100,000 objects"]
fn large_index_gets_its_rules_during_writes_and_a_failover() {
    run(rebuild_with_a_failover(100_000));
}

async fn rebuild_with_a_failover(size: usize) {
    let cluster = old_cluster().await;
    let _logs_on_panic = cluster.show_logs_on_panic();
    let bills = Bills::create(&cluster, size).await;
    finalize(&cluster, &bills).await;

    let plan = bills
        .class
        .redeploy_with("dry_run=true", guests::bill(1), INDEXES);
    let plan = plan.await.ok().json().to_string();
    assert!(plan.contains("stage; is rebuilt with new rules"), "{plan}");

    let load = bills.load();
    bills.progress().await;
    // All partitions share one log, so any object has the same leader.
    let leader = cluster.leader_of(&bills.class.name, "b0").await;
    let began = Instant::now();
    let fail_over = async { cluster.kill(Party::Host(leader)) };
    during(&cluster, bills.deploy(), fail_over).await;
    println!("{size} objects were indexed in {:?}", began.elapsed());
    bills.progress().await;
    start_new_release(&cluster, leader).await;

    load.stop().await;
    bills.check(&cluster, true).await;
    check_replicas(&cluster).await;
}

#[test]
#[ignore = "slow"]
fn rebuild_survives_a_rollback_and_a_split() {
    run(async {
        let mut rng = seed::rng("rebuild_survives_a_rollback_and_a_split");
        let cluster = old_cluster().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let bills = Bills::create(&cluster, 1_000).await;
        let class = &bills.class;
        let other_settings = format!("config.UNIT = 'kg'\n{INDEXES}");
        class.redeploy(guests::bill(1), &other_settings).await.ok();
        finalize(&cluster, &bills).await;
        let load = bills.load();

        // The rollback replaces the deployment, or follows it.
        let overtaken = async {
            let reply = class.redeploy_carefully(guests::bill(1), INDEXES).await;
            assert!(matches!(reply.status, 201 | 409), "{reply:?}");
        };
        let roll_back = async { drop(class.roll_back(Some(1)).await.ok()) };
        during(&cluster, overtaken, roll_back).await;
        bills.progress().await;

        let split = async {
            let split = LogSplit::begin(&cluster, &mut rng).await;
            split.expect("the partitions share a log")
        };
        let ((), split) = tokio::join!(bills.deploy(), split);
        split.ended(&cluster).await;
        bills.progress().await;
        load.stop().await;
        bills.check(&cluster, true).await;

        // An earlier version has the rules with which it was deployed.
        let load = bills.load();
        class.roll_back(Some(2)).await.ok();
        bills.progress().await;
        load.stop().await;
        bills.check(&cluster, false).await;
        check_replicas(&cluster).await;
    });
}

/// Three hosts of the release with cluster version 32.
async fn old_cluster() -> Cluster {
    let old_host = |plan: Plan, host| plan.host_env(host, NEWEST_VARIABLE, "32");
    (0..3).fold(Plan::of(3), old_host).start().await
}

async fn start_new_release(cluster: &Cluster, host: usize) {
    let newest = ClusterVersion::NEWEST.to_string();
    let env = [(NEWEST_VARIABLE, newest.as_str())];
    cluster.start_host_with(host, &env).await;
    settled(cluster).await;
}

/// Upgrades the cluster. Only then `oprc status` names the class.
async fn finalize(cluster: &Cluster, bills: &Bills) {
    assert!(!bills.is_named_by_status(cluster).await);
    for host in 0..3 {
        assert!(cluster.terminate(Party::Host(host)).await.success());
        start_new_release(cluster, host).await;
    }
    eventually("the upgrade is finalised", || async {
        (cluster.cli(&["cluster", "finalize"]).await.code == 0).then_some(())
    })
    .await;
    bills.check(cluster, false).await;
}

/// Runs `incident` as soon as `deployment` has asked for its standby indexes.
async fn during(
    cluster: &Cluster,
    deployment: impl Future<Output = ()>,
    incident: impl Future<Output = ()>,
) {
    let revision = async || {
        let status = cluster.gateway(0).get("/api/v1/cluster").send().await;
        status.ok().json()["revision"].as_u64().unwrap()
    };
    let before = revision().await;
    let later = async {
        eventually("the build has begun", || async {
            (revision().await > before).then_some(())
        })
        .await;
        incident.await;
    };
    tokio::join!(deployment, later);
}

/// A class whose writers add a tag and a word to its objects, and whose reader checks each answer.
#[derive(Clone)]
struct Bills {
    class: Class,
    size: usize,
    /// The bills that a writer has changed.
    touched: Arc<Mutex<BTreeSet<usize>>>,
    writes: Arc<AtomicUsize>,
    checks: Arc<AtomicUsize>,
}

impl Bills {
    async fn create(cluster: &Cluster, size: usize) -> Self {
        let class = Class::deploy(cluster, "Bill", guests::bill(1), INDEXES).await;
        class.known().await;
        let bills = Self {
            class,
            size,
            touched: Arc::default(),
            writes: Arc::default(),
            checks: Arc::default(),
        };
        stream::iter(0..size)
            .for_each_concurrent(64, |number| bills.write(number, "new"))
            .await;
        bills
    }

    /// Stores a bill, with `mark` as its second tag and word.
    async fn write(&self, number: usize, mark: &str) {
        let batch = batch_name(number / BATCH);
        let mut fields = json!({ "tags": [batch, mark], "title": format!("{batch} {mark}") });
        if let Some(stage) = STAGES[number % STAGES.len()] {
            fields["stage"] = stage.into();
        }
        let bill = self.class.object(format!("b{number}"));
        within(PATIENCE, "a bill is written", || attempt(bill.put(&fields))).await;
    }

    /// Deploys the unchanged class, and again if a failover has interrupted that.
    async fn deploy(&self) {
        within(PATIENCE, "the class is deployed", || async {
            let reply = self
                .class
                .redeploy_carefully(guests::bill(1), INDEXES)
                .await;
            (reply.status < 500).then(|| drop(reply.ok()))
        })
        .await;
    }

    fn load(&self) -> BackgroundLoad {
        let mut load = BackgroundLoad::default();
        for _ in 0..WRITERS {
            load.spawn(|over| self.clone().write_until(over));
        }
        load.spawn(|over| self.clone().query_until(over));
        load
    }

    async fn write_until(self, over: LoadStopped) {
        while !over.is_over() {
            // A prime step reaches bills before and behind the position of the build.
            let number = self.writes.fetch_add(1, SeqCst) * 7_919 % self.size;
            self.write(number, "touched").await;
            self.touched.lock().unwrap().insert(number);
            over.sleep(PAUSE).await;
        }
    }

    async fn query_until(self, over: LoadStopped) {
        while !over.is_over() {
            let batch = self.checks.load(SeqCst) * 7_919 % (self.size / BATCH);
            self.check_batch(batch).await;
            let open = self.count("stage=open").await;
            assert!(
                open == self.open(false) || open == self.open(true),
                "{open}"
            );
            self.checks.fetch_add(1, SeqCst);
            over.sleep(PAUSE).await;
        }
    }

    /// Waits for further writes and queries.
    async fn progress(&self) {
        let now = || [self.writes.load(SeqCst), self.checks.load(SeqCst)];
        let [writes, checks] = now();
        within(Duration::from_mins(2), "the load goes on", || async {
            (now()[0] >= writes + 20 && now()[1] >= checks + 3).then_some(())
        })
        .await;
    }

    /// The number of open bills in an index with or without rules.
    fn open(&self, has_rules: bool) -> usize {
        let are_open = STAGES.map(|stage| stage.map_or(has_rules, |stage| stage == "open"));
        self.size / STAGES.len() * are_open.iter().filter(|is_open| **is_open).count()
    }

    async fn query(&self, route: &str, condition: &str) -> Value {
        let path = format!("{}/{route}where={}", self.class.path(), encode(condition));
        let call = self.class.http.get(path);
        let reply = call
            .header("x-request-timeout-ms", DEADLINE_MS)
            .send()
            .await;
        reply.expect(200).json()
    }

    async fn count(&self, condition: &str) -> usize {
        let counted = self.query("object-count?", condition).await;
        counted["count"].as_u64().unwrap() as usize
    }

    /// Checks that the tag and the word of a batch find exactly its bills.
    async fn check_batch(&self, batch: usize) {
        let numbers = batch * BATCH..(batch + 1) * BATCH;
        let expected: BTreeSet<_> = numbers.map(|number| format!("b{number}")).collect();
        let name = batch_name(batch);
        for condition in [format!("tags@={name}"), format!("title~={name}")] {
            let page = self.query("objects?limit=100&", &condition).await;
            let items = page["items"].as_array().unwrap();
            let ids = items.iter().map(|it| it["id"].as_str().unwrap().to_owned());
            assert_eq!(ids.collect::<BTreeSet<_>>(), expected, "{condition}");
            assert_eq!(items.len(), BATCH, "{condition}");
        }
    }

    /// Checks the status and the size of each index, while nothing is written.
    async fn check(&self, cluster: &Cluster, has_rules: bool) {
        assert_eq!(self.is_named_by_status(cluster).await, !has_rules);
        assert_eq!(self.count("stage=open").await, self.open(has_rules));
        assert_eq!(self.count("stage=paid").await, self.size / 2);
        let touched = self.touched.lock().unwrap().len();
        for operator in ["tags@=", "title~="] {
            assert_eq!(self.count(&format!("{operator}touched")).await, touched);
            let untouched = self.count(&format!("{operator}new")).await;
            assert_eq!(untouched, self.size - touched);
        }
    }

    async fn is_named_by_status(&self, cluster: &Cluster) -> bool {
        let status = cluster.cli(&["status"]).await;
        assert_eq!(status.code, 0, "{}", status.err);
        let warning = format!(
            "the indexes of class {} have the old rules",
            self.class.name
        );
        status.err.contains(&warning)
    }
}

/// A tag or word that is no prefix of another one.
fn batch_name(batch: usize) -> String {
    format!("batch{batch:05}")
}
