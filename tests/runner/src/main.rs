//! Builds the test binaries, runs them, and reports the result and the time of each test.
//! `scripts/test` starts it in the root of the repository.
//!
//! The [`Suite`] of a test decides whether it runs, and its [`Lane`] decides when.

mod lane;
mod options;
mod priority;
mod report;
mod stopwatch;
mod suite;
mod test_binary;
mod test_run;

use std::num::NonZero;
use std::process::{Command, ExitCode};
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::{env, fs, io, thread};

use lane::Lane;
use options::Options;
use priority::Priority;
use report::{Outcome, Report, TestResult};
use stopwatch::Stopwatch;
use suite::{Share, Suite};
use test_binary::{Test, TestBinary};

/// The options of Cargo that select the tests of real processes.
const PROCESS_TESTS: [&str; 4] = ["--test", "cluster", "--test", "e2e"];
/// Fuzzing counts as one long test.
const FUZZING_SUITE: Suite = Suite::Long(Share::in_turn(0));

/// Whether this user may create networks. In a container, even root may lack the permission.
static HAS_NETWORK_NAMESPACES: LazyLock<bool> = LazyLock::new(|| {
    Command::new("unshare")
        .args(["--net", "ip", "link", "add", "type", "bridge"])
        .output()
        .is_ok_and(|done| done.status.success())
});

fn main() -> ExitCode {
    let stopwatch = Stopwatch::start();
    let report = Mutex::default();
    let ran = Options::parse(env::args().skip(1)).and_then(|options| {
        let runner = Runner {
            options,
            report: &report,
        };
        runner.run()
    });

    let mut report: Report = report.into_inner().unwrap_or_else(PoisonError::into_inner);
    if let Err(error) = ran.and_then(|()| fs::write(report::TIMES_FILE, report.times())) {
        report.add(TestResult::failed("the test run", error.to_string()));
    }
    println!("all tests: {stopwatch}");
    print!("{report}");
    if report.is_success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs the tests that `options` select, and adds their results to `report`.
struct Runner<'r> {
    options: Options,
    report: &'r Mutex<Report>,
}

impl Runner<'_> {
    /// Fails if the first tests do not build, or if no test has the requested name.
    fn run(&self) -> io::Result<()> {
        // Without targets, the tests of processes begin while the other binaries are built.
        let is_whole = self.options.targets.is_empty();
        let first = if is_whole {
            TestBinary::build(&PROCESS_TESTS.map(str::to_owned), Priority::Normal)?
        } else {
            TestBinary::build(&self.options.targets, Priority::Normal)?
        };
        let rest = LazyLock::new(|| {
            if is_whole {
                self.build_all_except(&first)
            } else {
                Vec::new()
            }
        });
        // Its iterator waits for the second build when it has passed the binaries of the first.
        let all = || first.iter().chain([&rest].into_iter().flat_map(|it| &**it));

        thread::scope(|scope| {
            scope.spawn(|| self.run_lane(Lane::Waiting, &first));
            scope.spawn(|| self.run_lane(Lane::Waiting, &*rest));
            scope.spawn(|| {
                if !rest.is_empty() {
                    self.run_cargo_steps();
                }
                self.run_lane(Lane::Computing, all());
            });

            self.run_lane(Lane::Cluster, &first);
            thread::scope(|scope| {
                scope.spawn(|| self.run_lane(Lane::Crates, all()));
                self.run_lane(Lane::EndToEnd, all());
            });
            self.run_lane(Lane::Languages, &first);
        });

        self.count_left_out(all());
        let mut report = self.report();
        report.set_advice(self.options.advice());
        if report.is_empty() {
            let reason = "no test of these suites has such a name; --all selects every suite";
            return Err(io::Error::other(reason));
        }
        Ok(())
    }

    /// Builds the binaries that `built` lacks. A failed build counts as a failed test.
    fn build_all_except(&self, built: &[TestBinary]) -> Vec<TestBinary> {
        let mut binaries = TestBinary::build(&[], Priority::Idle).unwrap_or_else(|error| {
            let failure = TestResult::failed("the build", error.to_string());
            self.report().add(failure);
            Vec::new()
        });
        binaries.retain(|binary| built.iter().all(|other| other.name != binary.name));
        binaries
    }

    /// Runs the doc tests and the fuzzer, if they are selected. Each counts as one test.
    fn run_cargo_steps(&self) {
        let mut cargo = Priority::Idle.command("cargo");
        cargo.args(["test", "--workspace", "--locked", "--doc"]);
        // Each input has a time limit, so the fuzzer must not starve.
        let mut fuzzer = Priority::Low.command("scripts/fuzz");
        fuzzer.arg("1");

        for (name, suite, command) in [
            ("doc tests", Suite::Merge, cargo),
            ("fuzzing", FUZZING_SUITE, fuzzer),
        ] {
            if self.options.runs(suite) && self.options.accepts(name) {
                let result = run_command(name, command);
                self.report().add(result);
            }
        }
    }

    /// Runs the selected tests that `binaries` have in `lane`.
    fn run_lane<'b>(&self, lane: Lane, binaries: impl IntoIterator<Item = &'b TestBinary>) {
        for binary in binaries {
            let tests = binary.tests.iter();
            let tests = tests.filter(|test| Lane::of(&test.full_name) == lane && self.runs(test));
            // The quick tests run without `--ignored`, by which `oprc_tests::require` knows them.
            let (quick, ignored): (Vec<_>, Vec<_>) =
                tests.partition(|test| test.suite == Suite::Quick);
            self.run_tests(lane, binary, &quick, &[]);
            self.run_tests(lane, binary, &ignored, &["--ignored"]);
        }
    }

    /// Starts `binary` with the options `flags`, unless `tests` is empty.
    fn run_tests(&self, lane: Lane, binary: &TestBinary, tests: &[&Test], flags: &[&str]) {
        if tests.is_empty() {
            return;
        }
        let cores = thread::available_parallelism().map_or(1, NonZero::get);
        let mut command = binary.command(lane.priority());
        command.arg(format!("--test-threads={}", cores * lane.tests_per_core()));
        command.args(flags).arg("--exact");
        command.args(tests.iter().map(|test| &test.name));

        let stopwatch = Stopwatch::start();
        let results = test_run::run(&binary.name, command, lane.test_time_max())
            .unwrap_or_else(|error| vec![TestResult::failed(&binary.name, error.to_string())]);
        println!("{}: {} tests in {stopwatch}", binary.name, results.len());
        let mut report = self.report();
        for result in results {
            report.add(result);
        }
    }

    fn runs(&self, test: &Test) -> bool {
        self.options.accepts(&test.full_name)
            && self.options.runs(test.suite)
            && (!test.needs_root || *HAS_NETWORK_NAMESPACES)
    }

    /// Counts the tests that the filters accept, but that have not run.
    fn count_left_out<'b>(&self, binaries: impl Iterator<Item = &'b TestBinary>) {
        for test in binaries.flat_map(|binary| &binary.tests) {
            if self.runs(test) || !self.options.accepts(&test.full_name) {
                continue;
            }
            let reason = match test.suite {
                suite if self.options.runs(suite) => "needs root",
                Suite::Quick => "in the quick suite",
                Suite::Merge => "in the merge suite",
                Suite::Long(_) => "in the long suite",
                Suite::Manual => continue,
            };
            self.report().add_ignored(reason);
        }
    }

    fn report(&self) -> MutexGuard<'_, Report> {
        self.report.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Runs a command that counts as one test.
fn run_command(name: &str, mut command: Command) -> TestResult {
    let stopwatch = Stopwatch::start();
    let outcome = match command.output() {
        Ok(done) if done.status.success() => Outcome::Passed,
        Ok(done) => {
            let output = [done.stderr, done.stdout].concat();
            Outcome::Failed(String::from_utf8_lossy(&output).into_owned())
        }
        Err(error) => Outcome::Failed(error.to_string()),
    };
    println!("{name}: {stopwatch}");
    TestResult {
        name: name.to_owned(),
        time: stopwatch.elapsed(),
        outcome,
    }
}
