//! `oprc class each`, and the preconditions of calls that it relies on.

use std::fs;
use std::time::Duration;

use oprc_tests::scripted::{self, steps};
use oprc_tests::{Class, Cli, Kind, PATIENCE, Process, Server, eventually, guests, run};
use oprc_types::catalog::UPGRADE_METHOD;
use oprc_types::error::Code;
use serde_json::{Value, json};
use tempfile::TempDir;

const OPEN: &str = "status=open";

/// A class whose objects count their repairs in `fixes`, and a directory for the records of runs.
struct Orders {
    server: Server,
    class: Class,
    size: usize,
    state: TempDir,
}

impl Orders {
    async fn create(server: Server, size: usize) -> Self {
        Self::create_with(server, size, "readonly = [\"read\"]").await
    }

    async fn create_with(server: Server, size: usize, manifest: &str) -> Self {
        let class = Class::deploy(&server, "Order", guests::scripted(), manifest).await;
        let fields = json!({ "status": "open", "fixes": 0, "total": 1 });
        for number in 0..size {
            class.object(id(number)).put(&fields).send().await.ok();
        }
        let state = TempDir::new().unwrap();
        Self {
            server,
            class,
            size,
            state,
        }
    }

    /// The command that runs `steps` on the open orders.
    fn command(&self, steps: &[Value]) -> Vec<String> {
        let arguments = json!({ "steps": steps }).to_string();
        let selection = ["class", "each", &self.class.name, "--where", OPEN];
        let call = ["--call", "write", &arguments, "--output", "json"];
        let words = selection.into_iter().chain(call);
        words.map(str::to_owned).collect()
    }

    async fn each(&self, steps: &[Value], flags: &[&str]) -> Cli {
        self.each_with(steps, flags, &[]).await
    }

    async fn each_with(&self, steps: &[Value], flags: &[&str], env: &[(&str, &str)]) -> Cli {
        let command = self.command(steps);
        let mut args: Vec<_> = command.iter().map(String::as_str).collect();
        args.extend(flags);
        self.cli(&args, env).await
    }

    async fn cli(&self, args: &[&str], env: &[(&str, &str)]) -> Cli {
        let state = [("XDG_STATE_HOME", self.state.path().to_str().unwrap())];
        let env = [&state[..], env].concat();
        self.server.cli_with(args, &env, None).await
    }

    /// Starts the command, and waits until it has repaired the first order. It calls one order at
    /// a time.
    async fn begin(&self, steps: &[Value]) -> Process {
        let url = self.server.url();
        let env = [
            ("XDG_STATE_HOME", self.state.path().to_str().unwrap()),
            ("OPRC_SERVER", url.as_str()),
        ];
        let mut args = self.command(steps);
        args.push("--concurrency=1".to_owned());
        let process = Process::spawn_with(&env, "each", &args, &self.state.path().join("log"));
        eventually("the first order is repaired", || async {
            (self.class.object(id(0)).fields().await["fixes"] == 1).then_some(())
        })
        .await;
        process
    }

    async fn set(&self, number: usize, fields: Value) {
        let order = self.class.object(id(number));
        order.patch(&fields).send().await.ok();
    }

    /// The number of repairs of each order; -1 for an order that does not exist.
    async fn fixes(&self) -> Vec<i64> {
        let mut fixes = Vec::new();
        for number in 0..self.size {
            let reply = self.class.object(id(number)).get().await;
            fixes.push(match reply.status {
                404 => -1,
                _ => reply.ok().json()["fields"]["fixes"].as_i64().unwrap(),
            });
        }
        fixes
    }

    fn has_record(&self) -> bool {
        let files = fs::read_dir(self.state.path().join("oprc/each"));
        files.unwrap().next().is_some()
    }
}

fn id(number: usize) -> String {
    format!("o{number:02}")
}

fn fix() -> Value {
    steps::add("fixes", 1)
}

/// Steps that take some time, and fail on an order whose `total` is 0. Such an order keeps a run
/// from completing before a test has ended its process.
fn slow_fix() -> Vec<Value> {
    let check = [steps::field("total"), steps::require_at_least(1)];
    [&[fix(), steps::sleep(100)][..], &check[..]].concat()
}

/// The counts of called, skipped, failed and unknown objects.
fn counts(cli: &Cli) -> [u64; 4] {
    let document: Value = serde_json::from_str(&cli.out).unwrap_or_else(|_| panic!("{cli:#?}"));
    assert_eq!(document["complete"], cli.code == 0, "{cli:#?}");
    ["called", "skipped", "failed", "unknown"].map(|name| document[name].as_u64().unwrap())
}

/// The objects in the problem documents on standard error, in the order of their ids.
fn failed_objects(cli: &Cli) -> Vec<String> {
    let parse = |line| serde_json::from_str::<Value>(line).unwrap();
    let object = |problem: Value| Some(problem["object"].as_str()?.to_owned());
    let mut objects: Vec<_> = cli.err.lines().map(parse).filter_map(object).collect();
    objects.sort();
    objects
}

#[test]
fn dry_run_lists_the_matches_and_checks_the_call() {
    run(async {
        let orders = Orders::create(Server::shared(Kind::Embedded).await, 4).await;
        orders.set(1, json!({ "status": "paid" })).await;
        orders.set(2, json!({ "total": 9 })).await;
        let filter = r#"--filter={"$not": {"total": 9}}"#;

        let listed = orders.each(&[fix()], &[filter, "--dry-run"]).await.json();
        assert_eq!(listed, json!({ "objects": ["o00", "o03"], "count": 2 }));
        for (call, code, expected) in [
            (&["write", "{\"stops\": []}"][..], 1, "stops"),
            (&["wrote"][..], 1, "wrote"),
            (&["read"][..], 2, "is read-only"),
        ] {
            let command = ["class", "each", &orders.class.name, "--dry-run", "--call"];
            let refused = orders.cli(&[&command[..], call].concat(), &[]).await;
            let error = refused.fails(code);
            assert!(error.contains(expected), "{error}");
        }
        assert_eq!(orders.fixes().await, [0; 4]);
        assert_eq!(orders.class.object("oprc-check").get().await.status, 404);
        assert!(!orders.has_record());

        assert_eq!(
            counts(&orders.each(&[fix()], &[filter]).await),
            [2, 0, 0, 0]
        );
        assert_eq!(orders.fixes().await, [1, 0, 0, 1]);
        assert!(!orders.has_record());
    });
}

#[test]
fn objects_that_change_before_their_call_are_checked_again() {
    run(async {
        let orders = Orders::create(Server::shared(Kind::Embedded).await, 4).await;
        let change = |number, step| steps::ask(&orders.class.object(id(number)), "write", &[step]);
        // The call of the first order changes the others, after the command has found them.
        let steps = [
            fix(),
            change(1, steps::set("status", "paid")),
            change(2, steps::delete()),
            change(3, steps::add("total", 1)),
        ];
        let ended = orders.each(&steps, &["--concurrency=1"]).await;
        assert_eq!(counts(&ended), [2, 2, 0, 0]);
        assert_eq!(orders.fixes().await, [1, 0, -1, 1]);
    });
}

#[test]
fn repeated_command_calls_only_the_failed_objects() {
    run(async {
        let orders = Orders::create(Server::shared(Kind::Embedded).await, 4).await;
        for number in [1, 3] {
            orders.set(number, json!({ "total": 0 })).await;
        }
        let first = orders.each(&slow_fix(), &[]).await;
        assert_eq!((first.code, counts(&first)), (1, [2, 0, 2, 0]));
        assert_eq!(failed_objects(&first), ["o01", "o03"]);
        let remaining = orders.each(&slow_fix(), &["--dry-run"]).await.json();
        assert_eq!(remaining["count"], 2);

        // Another command has a run of its own.
        let other = orders.each(&[steps::add("others", 1)], &[]).await;
        assert_eq!(counts(&other), [4, 0, 0, 0]);

        orders.set(1, json!({ "total": 1 })).await;
        let second = orders.each(&slow_fix(), &[]).await;
        assert_eq!(counts(&second), [3, 0, 1, 0]);
        assert_eq!(failed_objects(&second), ["o03"]);
        orders.set(3, json!({ "total": 1 })).await;
        assert_eq!(counts(&orders.each(&slow_fix(), &[]).await), [4, 0, 0, 0]);
        assert_eq!(orders.fixes().await, [1; 4]);
        assert!(!orders.has_record());
    });
}

#[test]
fn failed_call_with_a_committed_nested_call_is_not_repeated() {
    run(async {
        let orders = Orders::create(Server::shared(Kind::Embedded).await, 1).await;
        let log = orders.class.object("log");
        let steps = [steps::call(&log, &[fix()]), steps::fail()];
        for _ in 0..2 {
            let ended = orders.each(&steps, &[]).await;
            assert_eq!((ended.code, counts(&ended)), (1, [0, 0, 0, 1]));
            assert_eq!(failed_objects(&ended), ["o00"]);
        }
        assert_eq!(log.fields().await["fixes"], 1);

        let forgotten = orders.each(&steps, &["--forget"]).await.json();
        assert_eq!(forgotten, json!({ "forgotten": true }));
        assert!(!orders.has_record());
    });
}

#[test]
fn call_that_commits_after_its_timeout_is_not_repeated() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let logs = Class::deploy(&server, "Log", guests::scripted(), "").await;
        let log = logs.object("log");
        let orders = Orders::create_with(server, 1, "limits.wall_ms = 1000").await;
        let nested = steps::call(&log, &[fix(), steps::sleep(600)]);
        let steps = [fix(), nested, steps::sleep(600)];

        let ended = counts(&orders.each(&steps, &[]).await);
        if ended == [1, 0, 0, 0] {
            assert_eq!(orders.fixes().await, [1]);
            assert_eq!(log.fields().await["fixes"], 1);
        } else {
            // On a busy machine, the replays can time out too.
            assert_eq!(ended, [0, 0, 0, 1]);
            assert_eq!(counts(&orders.each(&steps, &[]).await), ended);
            assert!(orders.fixes().await[0] <= 1);
        }
    });
}

#[test]
fn run_continues_after_ctrl_c_and_sigkill() {
    run(async {
        for signal in ["INT", "KILL"] {
            let orders = Orders::create(Server::shared(Kind::Embedded).await, 12).await;
            orders.set(11, json!({ "total": 0 })).await;
            // A repaired order no longer matches, and still counts as called.
            let steps = [slow_fix(), vec![steps::set("status", "fixed")]].concat();
            let mut process = orders.begin(&steps).await;
            process.signal(signal);
            assert!(!process.ended(PATIENCE).await.success());

            orders.set(11, json!({ "total": 1 })).await;
            let [called, skipped, ..] = counts(&orders.each(&steps, &[]).await);
            assert_eq!((called, skipped), (12, 0), "{signal}");
            assert_eq!(orders.fixes().await, [1; 12]);
        }
    });
}

#[test]
fn calls_whose_outcomes_have_expired_are_reported_and_not_repeated() {
    run(async {
        let orders = Orders::create(Server::start(Kind::Embedded).await, 30).await;
        orders.set(29, json!({ "total": 0 })).await;
        orders.begin(&slow_fix()).await.kill();

        let later = Duration::from_hours(25);
        orders.server.restart_ahead(later).await;
        let before = orders.fixes().await;
        let offset = later.as_millis().to_string();
        let clock = [("OPRC_TEST_CLOCK_OFFSET_MS", offset.as_str())];
        let ended = orders.each_with(&slow_fix(), &[], &clock).await;
        // The host can keep an outcome for longer than it must, and that call counts as called.
        let [called, .., unknown] = counts(&ended);
        assert_eq!((ended.code, called + unknown), (1, 30));
        assert!(called <= before.iter().sum::<i64>().unsigned_abs());
        assert_eq!(failed_objects(&ended).len() as u64, unknown);
        assert_eq!(orders.fixes().await, before);
    });
}

#[test]
fn stored_outcome_precedes_the_precondition_of_a_call() {
    run(async {
        let orders = Orders::create(Server::shared(Kind::Embedded).await, 1).await;
        let order = orders.class.object(id(0));
        let call = |key: &str, etag: &str| {
            let call = scripted::write(&order, &[fix()]).header("if-match", etag);
            call.header("idempotency-key", key).send()
        };
        let etag = order.get().await.etag();
        call("first", &etag).await.ok();
        call("first", &etag).await.ok();
        call("second", &etag).await.problem(Code::VersionMismatch);
        let read = scripted::read(&order, &[]).header("if-match", &etag);
        read.send().await.problem(Code::VersionMismatch);
        assert_eq!(orders.fixes().await, [1]);

        // The refusal has not used up its key.
        call("second", "*").await.ok();
        assert_eq!(orders.fixes().await, [2]);
        order.delete().send().await.ok();
        call("third", "*").await.problem(Code::VersionMismatch);
        assert_eq!(orders.fixes().await, [-1]);
    });
}

#[test]
fn upgrade_does_not_create_a_deleted_object() {
    run(async {
        let server = Server::shared(Kind::Embedded).await;
        let class = Class::deploy(&server, "Bill", guests::bill(3), "").await;
        let bill = class.object("deleted");
        let upgrade = bill.method(UPGRADE_METHOD).send().await;
        upgrade.problem(Code::VersionMismatch);
        assert_eq!(bill.get().await.status, 404);
    });
}
