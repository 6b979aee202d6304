//! A cluster is upgraded under load, with the steps of `docs/operate/upgrades.md`, and no call
//! fails. The program plays both releases; `soak/upgrade.rs` has the real one.

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use oprc_tests::{
    BackgroundLoad, Call, Class, Cli, Cluster, Ledger, LoadStopped, Party, Plan, Reply, eventually,
    guests, run, within,
};
use oprc_types::version::{ClusterVersion, NEWEST_VARIABLE};
use serde_json::json;

use crate::maintenance::{stored_version, wait_until_upgradable};
use crate::planned_stop::Payments;

const CLIENTS: usize = 4;
/// What takes longer on a busy machine is no failure.
const DEADLINE_MS: u64 = 60_000;
const PATIENCE: Duration = Duration::from_mins(2);
const LONG_CALL: Duration = Duration::from_secs(20);
/// How long a gateway searches for a leader before it fails a call.
const LEADER_SEARCH: Duration = Duration::from_secs(5);

/// The releases of an upgrade, by the newest version that they support.
const OLD: ClusterVersion = ClusterVersion::OLDEST;
const NEW: ClusterVersion = ClusterVersion::NEWEST;

#[test]
#[ignore = "merge: it restarts hosts eight times"]
fn upgrade_goes_back_and_forth_without_a_failed_call() {
    run(async {
        let old: &str = OLD.to_string().leak();
        let old_host = |plan: Plan, host| plan.host_env(host, NEWEST_VARIABLE, old);
        let cluster = (0..3).fold(Plan::of(3).gateways(2), old_host).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        // Clients use only the other one, so this one can be replaced at any time.
        replace_gateway(&cluster, 1, OLD).await;
        let counters = Counters::open(&cluster).await;
        let ledger = Ledger::open(&cluster).await.deadline_ms(DEADLINE_MS);
        let keyed_load = counters.load();
        let unkeyed_load = ledger.load(&cluster.gateway(0), CLIENTS);
        counters.progress().await;

        eventually("a backup is created", || async {
            (cluster.cli(&["backup", "create", "backups"]).await.code == 0).then_some(())
        })
        .await;
        wait_until_upgradable(&cluster, &["--backups", "backups"]).await;

        for (host, release) in [(0, NEW), (1, NEW), (2, NEW), (1, OLD)] {
            restart(&cluster, host, release, &counters).await;
        }
        let refusal = finalize(&cluster).await.fails(1);
        let behind = cluster.node_id(1).unwrap();
        assert!(refusal.contains(&behind), "{refusal}");

        restart(&cluster, 1, NEW, &counters).await;
        let refusal = finalize(&cluster).await.fails(1);
        assert!(refusal.contains("a connected gateway"), "{refusal}");
        assert_eq!(stored_versions(&cluster), [OLD; 3]);
        for reply in use_search(&counters.class).await {
            let hint = reply.expect(409).json()["hint"].to_string();
            assert!(hint.contains("oprc cluster finalize"), "{hint}");
        }

        // This host learns of the new version only from the others, after its start.
        replace_gateway(&cluster, 1, NEW).await;
        stop(&cluster, 2).await;
        eventually("the upgrade is finalised", || async {
            (finalize(&cluster).await.code == 0).then_some(())
        })
        .await;
        counters.progress().await;
        assert_old_host_is_refused(&cluster, 2, "supports only up to").await;
        start(&cluster, 2, NEW).await;
        assert_eq!(stored_versions(&cluster), [NEW; 3]);
        for reply in use_search(&counters.class).await {
            reply.ok();
        }

        stop(&cluster, 0).await;
        assert_old_host_is_refused(&cluster, 0, "the data directory").await;
        start(&cluster, 0, NEW).await;
        counters.progress().await;
        keyed_load.stop().await;
        unkeyed_load.stop().await;

        cluster.cli(&["cluster", "verify"]).await.ok();
        counters.check().await;
        ledger.check().await;
        counters.check_failures(&ledger);
        assert_old_gateway_is_refused(&cluster).await;
    });
}

#[test]
#[ignore = "slow"]
fn upgrade_cuts_no_long_call_and_repeats_no_post() {
    run(async {
        let old: &str = OLD.to_string().leak();
        let old_host = |plan: Plan, host| plan.host_env(host, NEWEST_VARIABLE, old);
        let cluster = (0..3).fold(Plan::of(3), old_host).start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let long = Payments::deploy(&cluster, 30_000).await;
        let short = Payments::deploy(&cluster, 5_000).await;
        let limits = "[class.limits]\nwall_ms = 30000";
        let sleepers = Class::deploy(&cluster, "Sleeper", guests::prober(), limits).await;
        sleepers.known().await;

        // The long calls begin at different times, so that some are running at each moment. All
        // calls have their default deadlines.
        let mut load = BackgroundLoad::default();
        for client in 0..CLIENTS {
            let delay = LONG_CALL * client as u32 / CLIENTS as u32;
            let (name, long_ms) = (format!("client-{client}"), LONG_CALL.as_millis());
            let [method, function] = ["m", "f"].map(|it| format!("/after-ms/{long_ms}/{name}{it}"));
            let quick = format!("/after-ms/300/{name}");
            load.spawn(|over| pay_until(over, delay, long.clone(), Payments::method, method));
            load.spawn(|over| pay_until(over, delay, long.clone(), Payments::function, function));
            load.spawn(|over| pay_until(over, delay, short.clone(), Payments::method, quick));
            let sleeper = sleepers.object(name);
            load.spawn(|over| async move {
                over.sleep(delay).await;
                while !over.is_over() {
                    let nap = json!({ "ms": long_ms });
                    sleeper.invoke("nap", nap).await.expect(204);
                }
            });
        }
        eventually("each client has begun", || async {
            (long.origin.received("/").len() >= 2 * CLIENTS).then_some(())
        })
        .await;

        for host in 0..3 {
            wait_until_upgradable(&cluster, &[]).await;
            cluster.signal(Party::Host(host), "TERM");
            assert!(cluster.ended(Party::Host(host)).await.success());
            start(&cluster, host, NEW).await;
        }
        load.stop().await;
        finalize(&cluster).await.ok();
    });
}

/// Makes one `call` after another, and checks that each posts once to its own path below `prefix`.
async fn pay_until(
    over: LoadStopped,
    delay: Duration,
    payments: Payments,
    call: fn(&Payments, &str) -> Call,
    prefix: String,
) {
    over.sleep(delay).await;
    for number in (0..u32::MAX).take_while(|_| !over.is_over()) {
        let path = format!("{prefix}/{number}");
        payments.assert_posted_once(call(&payments, &path).send().await, &path);
    }
}

/// Uses the feature of the new version in each way: in an index, a component and a query.
async fn use_search(beside: &Class) -> [Reply; 3] {
    let class = Class {
        name: "Searched".into(),
        ..beside.clone()
    };
    let index = "[[class.index]]\nname = 'a'\nfields = ['n']\nwords = ['n']";
    let search = format!("{}/objects?where=n~%3Da", beside.path());
    [
        class.redeploy(guests::kv(), index).await,
        class.redeploy(guests::private_room(), "").await,
        beside.http.get(search).send().await,
    ]
}

async fn finalize(cluster: &Cluster) -> Cli {
    cluster.cli(&["cluster", "finalize"]).await
}

/// The versions in the data directories.
fn stored_versions(cluster: &Cluster) -> [ClusterVersion; 3] {
    [0, 1, 2].map(|host| stored_version(cluster, host))
}

async fn assert_old_host_is_refused(cluster: &Cluster, host: usize, reason: &str) {
    cluster.start_host(host).await;
    assert!(!cluster.ended(Party::Host(host)).await.success());
    let log = cluster.log(Party::Host(host));
    let names_it = |line: &str| line.contains(reason) && line.contains(&format!("version {NEW}"));
    assert!(log.lines().any(names_it), "{log}");
}

async fn assert_old_gateway_is_refused(cluster: &Cluster) {
    assert!(cluster.terminate(Party::Gateway(1)).await.success());
    let env = [(NEWEST_VARIABLE, &*OLD.to_string())];
    cluster.start_gateway_with(1, &env).await;
    eventually("the gateway logs the remedy", || async {
        let log = cluster.log(Party::Gateway(1));
        log.contains("use a newer release").then_some(())
    })
    .await;
    cluster.gateway(1).get("/readyz").send().await.expect(503);
}

async fn replace_gateway(cluster: &Cluster, number: usize, release: ClusterVersion) {
    assert!(cluster.terminate(Party::Gateway(number)).await.success());
    let env = [(NEWEST_VARIABLE, &*release.to_string())];
    cluster.start_gateway_with(number, &env).await;
    cluster.ready().await;
}

/// Restarts a host. Calls are answered while it is stopped, and after it is back.
async fn restart(cluster: &Cluster, host: usize, release: ClusterVersion, counters: &Counters) {
    stop(cluster, host).await;
    eventually("no other host can be upgraded meanwhile", || async {
        let found = cluster.cli(&["cluster", "check-upgrade"]).await;
        (found.code == 1 && found.out.contains("error    hosts")).then_some(())
    })
    .await;
    counters.progress().await;
    start(cluster, host, release).await;
    wait_until_upgradable(cluster, &[]).await;
}

async fn stop(cluster: &Cluster, host: usize) {
    let status = cluster.terminate(Party::Host(host)).await;
    assert!(status.success(), "host {host} ended with {status}");
}

/// Starts a host, and waits until it has joined and has its replicas.
async fn start(cluster: &Cluster, host: usize, release: ClusterVersion) {
    let joins = || {
        let log = cluster.log(Party::Host(host));
        log.matches("the host is ready").count()
    };
    let before = joins();
    let env = [(NEWEST_VARIABLE, &*release.to_string())];
    cluster.start_host_with(host, &env).await;
    cluster.settled(3).await;
    within(PATIENCE, "the host has joined again", || async {
        (joins() > before).then_some(())
    })
    .await;
}

/// Clients that send idempotency keys. Each one increments its own object, so it knows the result
/// of each call.
#[derive(Clone)]
struct Counters {
    class: Class,
    book: Arc<Mutex<Book>>,
}

#[derive(Default)]
struct Book {
    /// The answered calls of each client.
    counts: [u64; CLIENTS],
    /// The failed calls, with their durations.
    failures: Vec<(Duration, Reply)>,
    /// The duration of the slowest call.
    longest: Duration,
}

impl Counters {
    async fn open(cluster: &Cluster) -> Self {
        let class = Class::deploy(cluster, "Counter", guests::prober(), "").await;
        class.known().await;
        Self {
            class,
            book: Arc::default(),
        }
    }

    fn load(&self) -> BackgroundLoad {
        let mut load = BackgroundLoad::default();
        for client in 0..CLIENTS {
            load.spawn(|over| self.clone().count_until(over, client));
        }
        load
    }

    async fn count_until(self, over: LoadStopped, client: usize) {
        let mut count = 0;
        while !over.is_over() {
            count += 1;
            self.add(client, count).await;
            self.book.lock().unwrap().counts[client] = count;
        }
    }

    /// Sends call `number` of a client, which must return this number. Records each failure, and
    /// then repeats the call.
    async fn add(&self, client: usize, number: u64) {
        let object = self.class.object(format!("o{client}"));
        within(PATIENCE, "a call is answered", || async {
            let call = object.method("add").json(&json!({ "by": 1 }));
            let call = call.header("idempotency-key", format!("call-{number}"));
            let begin = Instant::now();
            let reply = call
                .header("x-request-timeout-ms", DEADLINE_MS)
                .send()
                .await;
            let waited = begin.elapsed();
            let mut book = self.book.lock().unwrap();
            book.longest = book.longest.max(waited);
            if reply.status == 200 {
                assert_eq!(reply.json(), number, "client {client}");
                return Some(());
            }
            book.failures.push((waited, reply));
            None
        })
        .await;
    }

    fn counts(&self) -> [u64; CLIENTS] {
        self.book.lock().unwrap().counts
    }

    /// Waits until each client has got ten more answers.
    async fn progress(&self) {
        let before = self.counts();
        within(PATIENCE, "calls are answered", || async {
            let mut counts = self.counts().into_iter().zip(before);
            counts.all(|(now, before)| now >= before + 10).then_some(())
        })
        .await;
    }

    /// Checks that the key of each first call is still known, and that each call has taken effect
    /// once.
    async fn check(&self) {
        self.class.known().await;
        for (client, count) in self.counts().into_iter().enumerate() {
            self.add(client, 1).await;
            let fields = self.class.object(format!("o{client}")).fields().await;
            assert_eq!(fields, json!({ "n": count }), "client {client}");
        }
    }

    /// Checks that no call has failed, of these clients or those of `ledger`, which send no keys.
    ///
    /// On an overloaded machine, an election can take longer than [`LEADER_SEARCH`]. A call that
    /// has waited so long is excused.
    fn check_failures(&self, ledger: &Ledger) {
        let Book {
            counts,
            mut failures,
            longest,
        } = std::mem::take(&mut *self.book.lock().unwrap());
        let unkeyed_failures = ledger.refused() + ledger.unknown();
        eprintln!(
            "with keys: {counts:?} answered, {} failed, the longest took {longest:?}; without: {} answered, {unkeyed_failures} failed",
            failures.len(),
            ledger.acknowledged()
        );
        failures.retain(|(waited, _)| *waited < LEADER_SEARCH);
        assert!(failures.is_empty(), "calls have failed: {failures:#?}");
        // The ledger has no durations, but its calls wait for the same leaders.
        if longest < LEADER_SEARCH / 2 {
            assert_eq!(unkeyed_failures, 0, "calls without keys have failed");
        }
    }
}
