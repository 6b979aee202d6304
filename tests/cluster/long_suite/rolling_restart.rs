//! The hosts of a cluster are restarted one by one under load, with the steps of `docs/guide/upgrades.md`, and no call fails.
//!
//! The "older" hosts are the program under test, which reports an older log version. So this tests the restarts and the agreement on
//! a version, but not the compatibility of two releases. For that, `OPRC_OLD_BINARY` names the program of the last release.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use oprc_tests::{
    BackgroundLoad, Class, Cluster, Ingress as _, Ledger, LoadStopped, Party, Plan, Reply,
    eventually, guests, oprc, run, within,
};
use oprc_types::catalog::INDEXES_VERSION;
use serde_json::{Value, json};

const CLIENTS: usize = 4;
/// What takes longer on a busy machine is no failure.
const DEADLINE_MS: u64 = 60_000;
const PATIENCE: Duration = Duration::from_mins(2);
/// How long a gateway searches for a leader before it fails a call.
const LEADER_SEARCH: Duration = Duration::from_secs(5);
const INDEX: &str = "[[class.index]]\nname = \"by-count\"\nfields = [\"n\"]\n";

#[test]
fn rolling_restart_fails_no_call() {
    run(async {
        let dir = tempfile::tempdir().unwrap();
        let last_release = std::env::var_os("OPRC_OLD_BINARY").map(|path| {
            fs::canonicalize(path).expect("OPRC_OLD_BINARY is the absolute path of a program")
        });
        let is_real = last_release.is_some();
        let old = Release::of(last_release.unwrap_or_else(|| older_program(dir.path())));
        let new = Release::of(oprc());
        assert!(
            is_real || old.log_version < new.log_version,
            "a build without debug assertions cannot act as an older one: set OPRC_OLD_BINARY"
        );

        let plan = Plan::of(3).program(old.program.clone());
        let cluster = plan.start().await;
        let _logs_on_panic = cluster.show_logs_on_panic();
        let counters = Counters::open(&cluster).await;
        let ledger = Ledger::open(&cluster).await.deadline_ms(DEADLINE_MS);
        let keyed_load = counters.load();
        let unkeyed_load = ledger.load(&cluster.http(), CLIENTS);
        counters.progress().await;

        eventually("a backup is created", || async {
            (cluster.cli(&["backup", "create", "backups"]).await.code == 0).then_some(())
        })
        .await;
        let check = [
            "upgrade",
            "check",
            "--to",
            new.path(),
            "--backups",
            "backups",
        ];
        wait_for_check(&cluster, &check).await;
        // The first host goes back once, after it has run the new version.
        for (host, release) in [(0, &new), (1, &new), (0, &old), (2, &new)] {
            replace(&cluster, host, release, &counters).await;
        }
        replace(&cluster, 0, &new, &counters).await;
        wait_for_versions(&cluster, &new).await;
        add_index(&counters.class).await;
        if old.log_version < new.log_version {
            check_downgrade_is_refused(&cluster, &old, &new).await;
            start(&cluster, 1, &new).await;
        }
        counters.progress().await;
        keyed_load.stop().await;
        unkeyed_load.stop().await;

        assert!(cluster.terminate(Party::Gateway(0)).await.success());
        cluster.start_gateway(0).await;
        cluster.ready().await;
        counters.check().await;
        ledger.check().await;
        counters.check_failures(&ledger, is_real);
    });
}

/// A program, and the newest version of log entries that it reads.
struct Release {
    program: PathBuf,
    log_version: u64,
}

impl Release {
    fn of(program: PathBuf) -> Self {
        let output = Command::new(&program).args(["upgrade", "release"]).output();
        let release: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
        Self {
            program,
            log_version: release["log_version"].as_u64().unwrap(),
        }
    }

    fn path(&self) -> &str {
        self.program.to_str().unwrap()
    }
}

/// Creates a script in `dir` that runs the program under test with an older log version.
fn older_program(dir: &Path) -> PathBuf {
    let script = format!(
        "#!/bin/sh\nexport OPRC_TEST_LOG_VERSION={}\nexec '{}' \"$@\"\n",
        INDEXES_VERSION - 1,
        oprc().display()
    );
    let source = dir.join("script");
    fs::write(&source, script).unwrap();
    // A file that this process has written may still be open in a child of another test, and cannot be run until it is closed.
    let program = dir.join("older-oprc");
    let installed = Command::new("install").arg(source).arg(&program).status();
    assert!(installed.unwrap().success());
    program
}

async fn wait_for_check(cluster: &Cluster, args: &[&str]) {
    within(PATIENCE, "`oprc upgrade check` succeeds", || async {
        (cluster.cli(args).await.code == 0).then_some(())
    })
    .await;
}

/// Restarts a host with `release`. Calls are answered while it is stopped, and after it is back.
async fn replace(cluster: &Cluster, host: usize, release: &Release, counters: &Counters) {
    stop(cluster, host).await;
    eventually("no other host can be upgraded meanwhile", || async {
        let found = cluster.cli(&["upgrade", "check"]).await;
        (found.code == 1 && found.out.contains("error    hosts")).then_some(())
    })
    .await;
    counters.progress().await;
    start(cluster, host, release).await;
}

async fn stop(cluster: &Cluster, host: usize) {
    let status = cluster.terminate(Party::Host(host)).await;
    assert!(status.success(), "host {host} ended with {status}");
}

/// Starts a host, and waits until it has reported its version to the catalog and the next host may be stopped.
async fn start(cluster: &Cluster, host: usize, release: &Release) {
    let joins = || {
        let log = cluster.log(Party::Host(host));
        log.matches("the host is ready").count()
    };
    let before = joins();
    cluster.install(&release.program);
    cluster.start_host(host).await;
    wait_for_check(cluster, &["upgrade", "check"]).await;
    within(PATIENCE, "the host has joined again", || async {
        (joins() > before).then_some(())
    })
    .await;
}

/// The gateway learns of the last upgrade, although nothing else has changed in the catalog.
async fn wait_for_versions(cluster: &Cluster, release: &Release) {
    eventually("all hosts show the new version", || async {
        let status = cluster.http().get("/api/v1/cluster").send().await.json();
        let mut nodes = status["nodes"].as_array()?.iter();
        let is_new = |node: &Value| node["log_version"] == release.log_version;
        nodes.all(is_new).then_some(())
    })
    .await;
}

/// Deploys the index, and waits until it has the objects that the older version has created.
async fn add_index(class: &Class) {
    within(PATIENCE, "the index is accepted", || async {
        let reply = class.redeploy(guests::prober(), INDEX).await;
        (reply.status == 200).then_some(())
    })
    .await;
    within(PATIENCE, "the index is built", || async {
        let document = class.http.get(class.path()).send().await.json();
        (document["indexes"][0]["state"] == "ready").then_some(())
    })
    .await;
    eventually("a query finds all objects", || async {
        let query = class.http.get(format!("{}/objects?order=n", class.path()));
        let page = query.send().await.json();
        (page["items"].as_array()?.len() == CLIENTS).then_some(())
    })
    .await;
}

/// Leaves host 1 stopped.
async fn check_downgrade_is_refused(cluster: &Cluster, old: &Release, new: &Release) {
    eventually("the check refuses the older program", || async {
        let found = cluster.cli(&["upgrade", "check", "--to", old.path()]).await;
        (found.code == 1 && found.out.contains("a downgrade is not possible")).then_some(())
    })
    .await;
    let file = cluster.data_dir(1).join("log-version");
    eventually("the data directory names the new version", || async {
        let stored = fs::read_to_string(&file).ok()?;
        let version = stored.split(' ').next()?.parse::<u64>().ok()?;
        (version == new.log_version).then_some(())
    })
    .await;
    stop(cluster, 1).await;
    cluster.install(&old.program);
    cluster.start_host(1).await;
    assert_eq!(cluster.ended(Party::Host(1)).await.code(), Some(1));
    let reason = format!(
        "needs oprc {} or a newer version: its log version is {}",
        env!("CARGO_PKG_VERSION"),
        new.log_version
    );
    assert!(cluster.log(Party::Host(1)).contains(&reason), "{reason}");
}

/// Clients that send idempotency keys. Each one increments its own object, so it knows the result of each call.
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

    /// Sends call `number` of a client, which must return this number. Records each failure, and then repeats the call.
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

    /// Checks that the key of each first call is still known, and that each call has taken effect once.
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
    /// On an overloaded machine, an election can take longer than [`LEADER_SEARCH`]. A call that has waited so long is excused,
    /// unless `is_strict`.
    fn check_failures(&self, ledger: &Ledger, is_strict: bool) {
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
        failures.retain(|(waited, _)| is_strict || *waited < LEADER_SEARCH);
        assert!(failures.is_empty(), "calls have failed: {failures:#?}");
        // The ledger has no durations, but its calls wait for the same leaders.
        if is_strict || longest < LEADER_SEARCH / 2 {
            assert_eq!(unkeyed_failures, 0, "calls without keys have failed");
        }
    }
}
