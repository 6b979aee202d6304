//! Builds the test binaries, runs them, and reports the result and the time of each test.
//! `scripts/test` starts it in the root of the repository.
//!
//! The quick suite is what `cargo test` runs. The long suite adds fuzzing, and the tests that have
//! `#[ignore]` because they are slow or need more than the build tools: see [`Suite`].

mod priority;
mod report;
mod stopwatch;
mod suite;
mod test_binary;
mod test_run;

use std::num::NonZero;
use std::process::{Command, ExitCode};
use std::sync::LazyLock;
use std::time::Duration;
use std::{env, fs, io, panic, thread};

use priority::Priority;
use report::{Outcome, Report, TestResult};
use stopwatch::Stopwatch;
use suite::Suite;
use test_binary::TestBinary;
use test_run::Test;

const USAGE: &str = "usage: scripts/test [--all] [--lib | --bins | --test NAME]... [FILTER]...";
/// The module whose tests build components of up to 19 MB, and have hosts compile them.
///
/// A host compiles with low priority, so beside other work of normal priority a compilation takes
/// 10 to 40 times as long. These tests therefore run after the others, and with the lowest
/// priority: then their build tools and the compilers get equal shares.
const LANGUAGE_TESTS: &str = "guest_languages";
/// The options of Cargo that select the tests of real processes.
const PROCESS_TESTS: [&str; 4] = ["--test", "cluster", "--test", "e2e"];
/// The binary whose tests run in simulated time, so that they can wait for a processor.
const SIMULATOR: &str = "simulator/seeds";
/// A test that takes longer is stopped, with the rest of its binary.
const TEST_TIME_MAX: Duration = Duration::from_mins(15);

/// Whether this user may create networks. In a container, even root may lack the permission.
static HAS_NETWORK_NAMESPACES: LazyLock<bool> = LazyLock::new(|| {
    Command::new("unshare")
        .args(["--net", "ip", "link", "add", "type", "bridge"])
        .output()
        .is_ok_and(|done| done.status.success())
});

/// The passes over the test binaries, in their order. A test runs in at most one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pass {
    Quick,
    Long,
    /// See [`LANGUAGE_TESTS`].
    Languages,
}

/// The command line.
#[derive(Default)]
struct Options {
    /// Runs the long suite too.
    all: bool,
    /// The options of Cargo that select test binaries.
    targets: Vec<String>,
    /// Runs only the tests whose names contain one of these texts.
    filters: Vec<String>,
}

impl Options {
    fn parse(mut args: impl Iterator<Item = String>) -> io::Result<Self> {
        let mut options = Self::default();
        while let Some(arg) = args.next() {
            match arg.as_str() {
                "--all" => options.all = true,
                "--lib" | "--bins" => options.targets.push(arg),
                "--test" => options.targets.extend([arg].into_iter().chain(args.next())),
                _ if arg.starts_with('-') => {
                    return Err(io::Error::other(format!("unknown option {arg}\n{USAGE}")));
                }
                _ => options.filters.push(arg),
            }
        }
        Ok(options)
    }

    /// Whether the filters accept `test`.
    fn selects(&self, test: &Test) -> bool {
        self.filters.is_empty() || self.filters.iter().any(|text| test.name.contains(text))
    }

    /// The pass that runs `test`. `None` if it does not run.
    fn pass_of(&self, test: &Test) -> Option<Pass> {
        match test.suite() {
            Suite::Quick => Some(Pass::Quick),
            Suite::Manual => None,
            _ if !self.all => None,
            Suite::Root if !*HAS_NETWORK_NAMESPACES => None,
            _ if test.name.contains(LANGUAGE_TESTS) => Some(Pass::Languages),
            Suite::Long | Suite::Root => Some(Pass::Long),
        }
    }
}

fn main() -> ExitCode {
    let stopwatch = Stopwatch::start();
    let mut report = Report::default();
    let ran = Options::parse(env::args().skip(1))
        .and_then(|options| run(&options, &mut report))
        .and_then(|()| fs::write(report::TIMES_FILE, report.times()));
    if let Err(error) = ran {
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

/// Runs the selected tests, and adds their results to `report`. Fails if the tests do not build, or
/// if none is selected.
fn run(options: &Options, report: &mut Report) -> io::Result<()> {
    let binaries = if options.targets.is_empty() && options.filters.is_empty() {
        run_whole_suites(options, report)?
    } else {
        let binaries = TestBinary::build(&options.targets, Priority::Normal)?;
        run_suites(&binaries, options, report)?;
        binaries
    };
    for binary in &binaries {
        run_pass(Pass::Languages, binary, options, report)?;
    }

    count_ignored(&binaries, options, report)?;
    if report.is_empty() {
        return Err(io::Error::other("no test has such a name"));
    }
    Ok(())
}

/// Runs everything but [`Pass::Languages`], and returns the binaries.
///
/// Most tests often wait, but have deadlines, so more of them at once would make them fail. Work
/// that only computes runs beside them instead, with a lower priority.
fn run_whole_suites(options: &Options, report: &mut Report) -> io::Result<Vec<TestBinary>> {
    let of_processes = TestBinary::build(&PROCESS_TESTS.map(str::to_owned), Priority::Normal)?;
    let all = side_by_side(
        report,
        |report| run_suites(&of_processes, options, report),
        |report| run_cargo_steps(options, report),
    )?;

    let (simulator, others): (Vec<_>, Vec<_>) = all
        .iter()
        .filter(|binary| !of_processes.contains(binary))
        .partition(|binary| binary.name == SIMULATOR);
    side_by_side(
        report,
        |report| run_suites(others, options, report),
        |report| run_suites(simulator, options, report),
    )?;
    Ok(all)
}

/// Runs both functions to their ends, and returns the value of `background`. Fails if either does.
fn side_by_side<T: Send>(
    report: &mut Report,
    foreground: impl FnOnce(&mut Report) -> io::Result<()>,
    background: impl FnOnce(&mut Report) -> io::Result<T> + Send,
) -> io::Result<T> {
    let mut of_background = Report::default();
    let result = thread::scope(|scope| {
        let thread = scope.spawn(|| background(&mut of_background));
        let ran = foreground(report);
        let joined = thread.join();
        ran.and(joined.unwrap_or_else(|cause| panic::resume_unwind(cause)))
    });
    report.merge(of_background);
    result
}

/// Does all that locks the build directory: builds the remaining binaries, and runs the doc tests
/// and the fuzzer. Returns all binaries.
fn run_cargo_steps(options: &Options, report: &mut Report) -> io::Result<Vec<TestBinary>> {
    let all = TestBinary::build(&[], Priority::Idle)?;

    let mut cargo = Priority::Idle.command("cargo");
    cargo.args(["test", "--workspace", "--locked", "--doc"]);
    report.add(run_command("doc tests", &mut cargo)?);
    if options.all {
        // Each input has a time limit, so the fuzzer must not starve.
        let mut fuzzer = Priority::Low.command("scripts/fuzz");
        report.add(run_command("fuzzing", fuzzer.arg("1"))?);
    }

    // .ci/run waits for this line
    println!("the build directory is free");
    Ok(all)
}

/// Runs [`Pass::Quick`] and [`Pass::Long`], one binary after another.
fn run_suites<'b>(
    binaries: impl IntoIterator<Item = &'b TestBinary>,
    options: &Options,
    report: &mut Report,
) -> io::Result<()> {
    for binary in binaries {
        run_pass(Pass::Quick, binary, options, report)?;
        run_pass(Pass::Long, binary, options, report)?;
    }
    Ok(())
}

/// Runs the selected tests that `binary` has in `pass`.
fn run_pass(
    pass: Pass,
    binary: &TestBinary,
    options: &Options,
    report: &mut Report,
) -> io::Result<()> {
    let mut tests = selected_tests(binary, options)?;
    tests.retain(|test| options.pass_of(test) == Some(pass));
    if tests.is_empty() {
        return Ok(());
    }

    let priority = if pass == Pass::Languages || binary.name == SIMULATOR {
        Priority::Lowest
    } else {
        Priority::Normal
    };
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    // More builds at once would only bring each closer to its time limit.
    let threads = match pass {
        Pass::Languages => 2 * cores,
        _ => binary.concurrent_tests(cores),
    };
    let mut command = binary.command(priority);
    command.arg(format!("--test-threads={threads}"));
    if pass != Pass::Quick {
        command.arg("--ignored");
    }
    command.arg("--exact");
    command.args(tests.iter().map(|test| &test.name));

    let stopwatch = Stopwatch::start();
    let results = test_run::run(&binary.name, command, TEST_TIME_MAX)?;
    println!("{}: {} tests in {stopwatch}", binary.name, results.len());
    for result in results {
        report.add(result);
    }
    Ok(())
}

/// Adds the selected tests that no pass has run to `report`.
fn count_ignored(
    binaries: &[TestBinary],
    options: &Options,
    report: &mut Report,
) -> io::Result<()> {
    for binary in binaries {
        let tests = selected_tests(binary, options)?;
        let left_out = tests.iter().filter(|test| options.pass_of(test).is_none());
        for reason in left_out.filter_map(Test::ignore_reason) {
            report.add_ignored(reason);
        }
    }
    Ok(())
}

/// The tests of `binary` that the filters accept, without the manual ones.
fn selected_tests(binary: &TestBinary, options: &Options) -> io::Result<Vec<Test>> {
    let mut tests = test_run::list(binary.command(Priority::Normal))?;
    tests.retain(|test| options.selects(test) && test.suite() != Suite::Manual);
    Ok(tests)
}

/// Runs a command that counts as one test.
fn run_command(name: &str, command: &mut Command) -> io::Result<TestResult> {
    let stopwatch = Stopwatch::start();
    let done = command.output()?;
    let time = stopwatch.elapsed();
    println!("{name}: {stopwatch}");
    let outcome = if done.status.success() {
        Outcome::Passed
    } else {
        let output = [done.stderr, done.stdout].concat();
        Outcome::Failed(String::from_utf8_lossy(&output).into_owned())
    };
    Ok(TestResult {
        name: name.to_owned(),
        time,
        outcome,
    })
}
