//! Builds the test binaries, runs them, and reports the result and the time of each test. `scripts/test` starts it in the root
//! of the repository.
//!
//! The quick suite has every test outside the modules whose names end in `long_suite`. The long suite has the tests inside them, and fuzzing.
//! Tests with `#[ignore]` are in neither: they are measurements and soak tests.

mod report;
mod test_binary;
mod test_run;

use std::num::NonZero;
use std::process::{Command, ExitCode};
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use report::{Outcome, Report, TestResult};
use test_binary::TestBinary;

const USAGE: &str = "usage: scripts/test [--all] [--lib | --bins | --test NAME]... [FILTER]...";
/// The part of a test's name that puts it into the long suite.
const LONG_SUITE: &str = "long_suite::";
/// The arguments of libtest that select the quick suite.
const QUICK_SUITE: [&str; 2] = ["--skip", LONG_SUITE];
/// The module whose tests build components of up to 19 MB, and have hosts compile them.
///
/// A host compiles with low priority, so beside other work of normal priority a compilation takes 10 to 40 times as long. These tests
/// therefore run after the others, and with the lowest priority: then their build tools and the compilers get equal shares.
const LANGUAGE_TESTS: &str = "guest_languages";
/// The options of Cargo that select the tests of real processes.
const PROCESS_TESTS: [&str; 4] = ["--test", "cluster", "--test", "e2e"];
/// A test that takes longer is stopped, with the rest of its binary.
const TEST_TIME_MAX: Duration = Duration::from_mins(15);

/// The command line.
#[derive(Default)]
struct Options {
    /// Runs the long suite too, and fails the tests that lack a tool.
    all: bool,
    /// The options of Cargo that select test binaries. All their tests run, of both suites.
    targets: Vec<String>,
    /// Runs only the tests, of both suites, whose names contain one of these texts.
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
}

fn main() -> ExitCode {
    let mut report = Report::default();
    let ran = Options::parse(env::args().skip(1))
        .and_then(|options| run(&options, &mut report))
        .and_then(|()| fs::write(report::TIMES_FILE, report.times()));
    if let Err(error) = ran {
        report.add(TestResult::failed("the test run", error.to_string()));
    }
    print!("{report}");
    if report.is_success() {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

/// Runs the selected tests, and adds their results to `report`. Fails if the tests do not build, or if none is selected.
fn run(options: &Options, report: &mut Report) -> io::Result<()> {
    report.needs_all_tools = options.all;
    if !options.targets.is_empty() || !options.filters.is_empty() {
        let binaries = TestBinary::build(&options.targets)?;
        let filters: Vec<&str> = options.filters.iter().map(String::as_str).collect();
        run_binaries(&binaries, &filters, report)?;
        if report.is_empty() {
            return Err(io::Error::other("no test has such a name"));
        }
        return Ok(());
    }

    // The tests of real processes often wait. The other tests are compiled in that time.
    let of_processes = TestBinary::build(&PROCESS_TESTS.map(str::to_owned))?;
    let mut compiler = TestBinary::build_all_in_idle_time()?;
    let ran = run_binaries(&of_processes, &QUICK_SUITE, report);
    compiler.wait()?;
    ran?;
    let all = TestBinary::build(&[])?;
    let others = all.iter().filter(|binary| !of_processes.contains(binary));
    run_binaries(others, &QUICK_SUITE, report)?;
    let doc_tests = ["test", "--workspace", "--locked", "--doc"];
    report.add(run_command("doc tests", "cargo", &doc_tests)?);

    if options.all {
        report.add(run_command("fuzzing", "scripts/fuzz", &["1"])?);
        // .ci/run waits for this line
        println!("the long suite");
        run_binaries(&all, &[LONG_SUITE, "--skip", LANGUAGE_TESTS], report)?;
        run_binaries(&all, &[LANGUAGE_TESTS], report)?;
    }
    Ok(())
}

/// Runs the binaries one after another. `selection` has the arguments of libtest that select tests.
fn run_binaries<'b>(
    binaries: impl IntoIterator<Item = &'b TestBinary>,
    selection: &[&str],
    report: &mut Report,
) -> io::Result<()> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let niceness = match selection {
        [filter] if filter.contains(LANGUAGE_TESTS) => 19,
        _ => 0,
    };
    for binary in binaries {
        let mut command = binary.command(niceness);
        command.args(selection);
        command.arg(format!("--test-threads={}", binary.concurrent_tests(cores)));
        let start = Instant::now();
        let results = test_run::run(&binary.name, command, TEST_TIME_MAX)?;
        if !results.is_empty() {
            let seconds = start.elapsed().as_secs_f64();
            println!("{}: {} tests in {seconds:.1} s", binary.name, results.len());
        }
        for result in results {
            report.add(result);
        }
    }
    Ok(())
}

/// Runs a command that counts as one test.
fn run_command(name: &str, program: &str, args: &[&str]) -> io::Result<TestResult> {
    let start = Instant::now();
    let done = Command::new(program).args(args).output()?;
    let time = start.elapsed();
    println!("{name}: {:.1} s", time.as_secs_f64());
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
