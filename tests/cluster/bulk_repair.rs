//! `oprc class each` takes effect exactly once although the command and the leader are killed, and
//! neither a walk nor a repair needs more memory for a larger class.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader, BufWriter, Write as _};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::time::{Duration, Instant};

use oprc_tests::metrics::Metrics;
use oprc_tests::scripted::{self, steps};
use oprc_tests::{Class, Cluster, Party, Plan, Process, Resources, guests, run, within};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::time::sleep;

use crate::indexed_objects::attempt;

/// The variable with the number of objects of the manual test, a multiple of 100.
const SIZE_VARIABLE: &str = "OPRC_TEST_OBJECTS";
/// The objects take turns among these groups, and a repair calls those of group 0.
const GROUPS: usize = 10;
/// Each `amount` is below this, except in an object whose repair must fail.
const AMOUNT_LIMIT: usize = 997;
const MEMORY_PERCENT_MAX: usize = 150;
const SAMPLE_INTERVAL: Duration = Duration::from_millis(20);
const PATIENCE: Duration = Duration::from_mins(30);

#[test]
#[ignore = "merge: a cluster"]
fn repair_takes_effect_once_although_the_command_and_the_leader_are_killed() {
    run(async {
        let items = Items::deploy().await;
        let _logs_on_panic = items.cluster.show_logs_on_panic();
        items.grow_and_check(0..300).await;
    });
}

#[test]
#[ignore = "manual: it creates a million objects"]
fn large_class_is_summed_and_repaired_in_constant_memory() {
    run(async {
        let size = std::env::var(SIZE_VARIABLE).map_or(1_000_000, |text| text.parse().unwrap());
        let items = Items::deploy().await;
        let _logs_on_panic = items.cluster.show_logs_on_panic();
        let small = items.grow_and_check(0..size / 10).await;
        let large = items.grow_and_check(size / 10..size).await;
        let command = large.command_kib * 100 / small.command_kib;
        let server = large.server_kib * 100 / small.server_kib;
        println!("with ten times the objects, the command needs {command}% of the memory");
        println!("beside its block cache, a server needs {server}%");
        assert!(command <= MEMORY_PERCENT_MAX && server <= MEMORY_PERCENT_MAX);
    });
}

/// The highest samples of the memory that no file backs.
struct Peaks {
    command_kib: usize,
    /// Without the block cache. It keeps what calls have read, up to a limit that the data of the
    /// smaller class does not reach.
    server_kib: usize,
}

/// A class of tiny objects in a cluster with default settings.
struct Items {
    cluster: Cluster,
    class: Class,
    dir: TempDir,
    commands: AtomicUsize,
    command_peak_kib: AtomicUsize,
}

impl Items {
    async fn deploy() -> Self {
        let cluster = Plan::of(3).start().await;
        let class = Class::deploy(
            &cluster,
            "Item",
            guests::scripted(),
            "readonly = [\"read\"]",
        )
        .await;
        class.known().await;
        Self {
            cluster,
            class,
            dir: TempDir::new().unwrap(),
            commands: AtomicUsize::default(),
            command_peak_kib: AtomicUsize::default(),
        }
    }

    /// Adds objects. Then sums, repairs and exports all objects, and measures the memory meanwhile.
    async fn grow_and_check(&self, added: Range<usize>) -> Peaks {
        let size = added.end;
        timed("import", self.import(added)).await;
        self.command_peak_kib.store(0, SeqCst);
        let counter = format!("fixes{size}");
        let work = async {
            let sums = timed("sum", self.grouped_sums()).await;
            timed("repair", self.repair(size, &counter)).await;
            let exported = timed("export", self.exported_sums(size, &counter)).await;
            assert_eq!(sums, exported);
        };
        let mut server_kib = 0;
        let sampling = async {
            loop {
                for party in self.cluster.parties() {
                    let pid = self.cluster.with_process(party, |process| process.pid());
                    server_kib = server_kib.max(pid.map_or(0, memory_kib));
                }
                sleep(SAMPLE_INTERVAL * 5).await;
            }
        };
        tokio::select! {
            () = Box::pin(work) => {}
            () = sampling => {}
        }

        let command_kib = self.command_peak_kib.load(SeqCst);
        println!(
            "{size} objects: peak of the command {command_kib} KiB, of a server {server_kib} KiB"
        );
        let mut block_cache_kib = 0;
        for host in self.cluster.hosts() {
            let metrics = Metrics::of(&self.cluster.health(host)).await;
            let kib = |cache| metrics.sum(&format!("oprc_odgm_{cache}_cache_bytes"), &[]) / 1024;
            let (blocks, objects) = (kib("block"), kib("object"));
            println!("host {host}: block cache {blocks} KiB, object cache {objects} KiB");
            block_cache_kib = block_cache_kib.max(usize::try_from(blocks).unwrap());
        }
        Peaks {
            command_kib,
            server_kib: server_kib.saturating_sub(block_cache_kib),
        }
    }

    async fn import(&self, numbers: Range<usize>) {
        let path = self.file("import.jsonl");
        let mut file = BufWriter::new(File::create(&path).unwrap());
        for number in numbers {
            let (id, group, amount) = (id(number), number % GROUPS, number % AMOUNT_LIMIT);
            let fields = format!(r#"{{"group":{group},"amount":{amount}}}"#);
            writeln!(file, r#"{{"id":"{id}","fields":{fields}}}"#).unwrap();
        }
        file.flush().unwrap();
        self.complete(&["class", "import", &self.class.name, &path])
            .await;
    }

    /// Sums by a walk, and prints how that changes the latency of calls.
    async fn grouped_sums(&self) -> BTreeMap<u64, u64> {
        let idle = self.latencies(|calls| calls >= 300).await;
        let is_over = AtomicBool::new(false);
        let walk = async {
            let flags = ["--group-by=group", "--sum=amount", "--output=json"];
            let command = [&["ls", &self.class.name][..], &flags[..]].concat();
            let printed = self.complete(&command).await;
            is_over.store(true, SeqCst);
            printed
        };
        let (printed, beside) = tokio::join!(walk, self.latencies(|_| is_over.load(SeqCst)));
        println!("a light call without a walk: {idle}\na light call beside a walk: {beside}");

        let result: Value = serde_json::from_str(&printed).unwrap();
        let total = |group: &Value| {
            (
                number(&group["key"]["group"]),
                number(&group["sum"]["amount"]),
            )
        };
        result["groups"]
            .as_array()
            .unwrap()
            .iter()
            .map(total)
            .collect()
    }

    /// Makes read-only calls until `is_enough` accepts their number, and describes their times.
    async fn latencies(&self, is_enough: impl Fn(usize) -> bool) -> String {
        let object = self.class.object(id(1));
        let mut times = Vec::new();
        while times.is_empty() || !is_enough(times.len()) {
            let began = Instant::now();
            scripted::results(scripted::read(&object, &[steps::field("amount")])).await;
            times.push(began.elapsed());
            sleep(Duration::from_millis(2)).await;
        }
        times.sort_unstable();
        let calls = times.len();
        let (median, slow) = (times[calls / 2], times[calls * 99 / 100]);
        format!("median {median:.1?}, 99th percentile {slow:.1?}, of {calls} calls")
    }

    /// Increments `counter` in a tenth of the objects. Kills the command after a third of them, and
    /// the leader after two thirds.
    async fn repair(&self, size: usize, counter: &str) {
        let matches = size / GROUPS;
        // The call of the last match fails until both kills are over. So the run cannot complete
        // early, after which the same command would begin a new run.
        let last = size - GROUPS;
        self.set_amount(last, AMOUNT_LIMIT).await;
        let mut steps = vec![
            steps::add(counter, 1),
            steps::field("amount"),
            steps::require_below(AMOUNT_LIMIT as u64),
        ];
        // A small repair takes about two seconds too, so that the kills meet calls in flight.
        let pause_ms = 16_000 / matches as u64;
        steps.extend((pause_ms > 1).then(|| steps::sleep(pause_ms)));
        let arguments = json!({ "steps": steps }).to_string();
        let flags = [
            "--where=group=0",
            "--call=write",
            &arguments,
            "--output=json",
        ];
        let command = [&["class", "each", &self.class.name][..], &flags[..]].concat();
        let has_reached = async |nth: usize| {
            let object = self.class.object(id(nth * GROUPS));
            within(PATIENCE, "the repair advances", || async {
                let reply = attempt(self.class.http.get(object.path())).await?;
                (reply.json()["fields"][counter] == 1).then_some(())
            })
            .await;
        };

        let mut first = self.spawn(&command);
        tokio::select! {
            () = has_reached(matches / 3) => {}
            _ = self.watch(&mut first) => {}
        }
        first.kill();

        let mut second = self.spawn(&command);
        let fail_over = async {
            has_reached(matches * 2 / 3).await;
            let leader = self.cluster.leader_of(&self.class.name, &id(0)).await;
            self.cluster.kill(Party::Host(leader));
            self.cluster.start_host(leader).await;
        };
        let second_pass = async {
            self.watch(&mut second).await;
            assert!(second.log().contains("1 call failed"), "{}", second.log());
        };
        tokio::join!(fail_over, second_pass);

        self.set_amount(last, last % AMOUNT_LIMIT).await;
        let counts: Value = serde_json::from_str(&self.complete(&command).await).unwrap();
        assert_eq!(counts["called"], matches, "{counts}");
    }

    async fn set_amount(&self, number: usize, amount: usize) {
        let (object, fields) = (self.class.object(id(number)), json!({ "amount": amount }));
        within(PATIENCE, "an amount is set", || {
            attempt(object.patch(&fields))
        })
        .await;
    }

    /// Sums over an export, and checks that exactly the objects of group 0 were repaired, once.
    async fn exported_sums(&self, size: usize, counter: &str) -> BTreeMap<u64, u64> {
        let path = self.file(&format!("export{size}.jsonl"));
        self.complete(&["class", "export", &self.class.name, &path])
            .await;
        let mut sums = BTreeMap::new();
        let mut objects = 0;
        for line in BufReader::new(File::open(path).unwrap()).lines() {
            let object: Value = serde_json::from_str(&line.unwrap()).unwrap();
            let fields = &object["fields"];
            let group = number(&fields["group"]);
            assert_eq!(
                fields[counter].as_u64(),
                (group == 0).then_some(1),
                "{object}"
            );
            *sums.entry(group).or_default() += number(&fields["amount"]);
            objects += 1;
        }
        assert_eq!(objects, size);
        sums
    }

    /// Runs a command that must succeed, and returns what it has printed.
    async fn complete(&self, args: &[&str]) -> String {
        let mut process = self.spawn(args);
        assert!(self.watch(&mut process).await, "{}", process.log());
        process.log()
    }

    fn spawn(&self, args: &[&str]) -> Process {
        let url = format!("http://{}", self.cluster.gateway(0).address());
        let state = self.file("state");
        let env = [
            ("OPRC_SERVER", url.as_str()),
            ("XDG_STATE_HOME", state.as_str()),
        ];
        let args: Vec<_> = args.iter().map(|&arg| arg.to_owned()).collect();
        let log = format!("{}.log", self.commands.fetch_add(1, SeqCst));
        Process::spawn_with(&env, "command", &args, &self.dir.path().join(log))
    }

    /// Samples the memory of a command until it ends. Returns whether it has succeeded.
    async fn watch(&self, process: &mut Process) -> bool {
        loop {
            if let Some(status) = process.status() {
                return status.success();
            }
            (self.command_peak_kib).fetch_max(memory_kib(process.pid()), SeqCst);
            sleep(SAMPLE_INTERVAL).await;
        }
    }

    fn file(&self, name: &str) -> String {
        self.dir.path().join(name).to_str().unwrap().to_owned()
    }
}

fn id(number: usize) -> String {
    format!("{number:08}")
}

fn number(value: &Value) -> u64 {
    value
        .as_u64()
        .unwrap_or_else(|| panic!("{value} is no number"))
}

fn memory_kib(pid: u32) -> usize {
    Resources::of(pid).map_or(0, |resources| resources.anonymous_kib)
}

async fn timed<T>(what: &str, work: impl Future<Output = T>) -> T {
    let began = Instant::now();
    let result = Box::pin(work).await;
    println!("the {what} took {:.1?}", began.elapsed());
    result
}
