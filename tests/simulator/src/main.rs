//! Deterministic simulation of whole clusters: `docs/internals/simulator.md` describes it, and
//! `scenario.rs` is one run.
//!
//! This process prepares the guest, and starts itself once for each seed. So no static variable
//! carries anything from one run to the next.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a panic is how a run fails"
)]
#![cfg_attr(
    not(target_os = "linux"),
    allow(dead_code, unused_imports, reason = "the simulator runs only on Linux")
)]

mod client;
mod clock;
mod cluster;
mod disk;
mod faults;
mod grids;
mod guest;
mod host_process;
mod libc_overrides;
mod network;
mod scenario;
mod workflows;
mod workload;
mod world;

use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{env, fmt, thread};

use clap::Parser;
use parking_lot::Mutex;
use tracing_subscriber::fmt::format::Writer;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// The real time without a step after which a run counts as hung. A whole run can take any time on
/// a busy machine.
const STEP_TIME_MAX: Duration = Duration::from_mins(2);

/// Simulates clusters with faults, and checks their results. One seed always gives the same run.
#[derive(Parser)]
struct Options {
    /// The first seed
    #[arg(long, default_value_t = 0)]
    seed: u64,
    /// How many seeds to run
    #[arg(long, default_value_t = 1)]
    runs: u64,
    /// The size of the cluster [default: 3 to 5, by the seed]
    #[arg(long, value_parser = clap::value_parser!(u32).range(3..=100))]
    hosts: Option<u32>,
    /// Prints the log of all processes, with a filter such as `info` or
    /// `simulate=debug,oprc_odgm=debug`
    #[arg(long, value_name = "FILTER")]
    log: Option<String>,
    /// Goes on after a failed run
    #[arg(long)]
    keep_going: bool,
    /// Runs the seed in this process, with these folders for the data and the prepared guest
    #[arg(long, hide = true, num_args = 2)]
    within: Vec<PathBuf>,
}

#[derive(Default)]
struct Totals {
    started: u64,
    failed: u64,
    simulated_s: u64,
}

fn main() -> ExitCode {
    let options = Options::parse();
    if !cfg!(target_os = "linux") {
        eprintln!("the simulator runs only on Linux, whose system calls it replaces");
        return ExitCode::FAILURE;
    }
    if let [dir, guest_dir] = &options.within[..] {
        run_here(&options, dir, guest_dir);
    }
    // Not in /dev/shm, which may forbid executable mappings.
    let guest_dir = tempfile::tempdir().unwrap();
    guest::prepare(guest_dir.path());
    let processor_s_before = libc_overrides::processor_seconds_of_children();
    let totals = Mutex::new(Totals::default());
    thread::scope(|scope| {
        for _ in 0..oprc_system::processors() {
            scope.spawn(|| run_seeds(&options, guest_dir.path(), &totals));
        }
    });
    let Totals {
        started,
        failed,
        simulated_s,
    } = totals.into_inner();
    let processor_s = libc_overrides::processor_seconds_of_children() - processor_s_before;
    println!(
        "{failed} of {started} runs failed; {simulated_s} s simulated in {processor_s} s of processor time"
    );
    ExitCode::from(u8::from(failed > 0))
}

/// Runs seeds in child processes until none is left.
fn run_seeds(options: &Options, guest_dir: &Path, totals: &Mutex<Totals>) {
    let next_seed = || {
        let mut totals = totals.lock();
        let goes_on = totals.started < options.runs && (options.keep_going || totals.failed == 0);
        totals.started += u64::from(goes_on);
        goes_on.then(|| options.seed + totals.started - 1)
    };
    while let Some(seed) = next_seed() {
        let dir = tempfile::tempdir_in("/dev/shm").unwrap();
        let mut arguments = vec![format!("--seed={seed}")];
        arguments.extend(options.hosts.map(|hosts| format!("--hosts={hosts}")));
        let run = Command::new(env::current_exe().unwrap())
            .args(&arguments)
            .args(options.log.iter().map(|filter| format!("--log={filter}")))
            .arg("--within")
            .args([dir.path(), guest_dir])
            .env_clear()
            .stderr(Stdio::inherit())
            .output()
            .unwrap();
        let report = String::from_utf8_lossy(&run.stdout);
        let report = report.trim_end();
        if run.status.success() {
            println!("seed {seed}: {report}");
            totals.lock().simulated_s += report.split(' ').next().unwrap().parse::<u64>().unwrap();
        } else {
            let status = run.status;
            let arguments = arguments.join(" ");
            println!(
                "seed {seed} FAILED ({status}): {report}\n  repeat it with: scripts/simulate {arguments} --log=info"
            );
            totals.lock().failed += 1;
        }
    }
}

/// Runs one seed, prints the result, and ends the process. A panic of any task fails the run.
fn run_here(options: &Options, dir: &Path, guest_dir: &Path) -> ! {
    std::panic::set_hook(Box::new(|panic| {
        println!(
            "{} ({})",
            panic.payload_as_str().unwrap_or_default(),
            panic.location().unwrap()
        );
        libc_overrides::exit(1)
    }));
    if let Some(filter) = &options.log {
        let time: fn(&mut Writer<'_>) -> fmt::Result =
            |line| write!(line, "{:8.3}", clock::now().as_secs_f64());
        let log = tracing_subscriber::fmt().with_timer(time).with_ansi(false);
        log.with_env_filter(format!("error,{filter}"))
            .with_writer(std::io::stderr)
            .init();
    }
    let simulate = || {
        libc_overrides::seed_entropy(options.seed);
        clock::start();
        oprc_system::simulate(&disk::CurrentMachine);
        let scenario::Summary {
            trace,
            failover,
            idle_messages,
            situations,
        } = scenario::run(options.hosts, dir, guest_dir);
        let seconds = clock::now().as_secs();
        println!(
            "{seconds} s, trace {trace:016x}, failover {failover:?}, {idle_messages} idle messages/s of the busiest host, situations: {}",
            situations.join(" ")
        );
        libc_overrides::exit(0)
    };
    thread::scope(|scope| {
        // A new thread, because this one already has random keys for its hash maps.
        let builder = thread::Builder::new().stack_size(64 << 20);
        builder.spawn_scoped::<_, ()>(scope, simulate).unwrap();
        while world::HAS_STEPPED.swap(false, Ordering::Relaxed) {
            thread::sleep(STEP_TIME_MAX);
        }
        panic!("the run hangs: a task blocks the thread, or never waits");
    })
}
