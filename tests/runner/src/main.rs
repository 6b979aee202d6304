//! Builds the test binaries, runs them, and reports the result and the time of each test.
//! `scripts/test` starts it in the root of the repository.
//!
//! The quick suite is what `cargo test` runs. The long suite adds fuzzing, and the tests that have
//! `#[ignore]` because they are slow or need more than the build tools: see [`Suite`].

mod report;
mod suite;
mod test_binary;
mod test_run;

use std::num::NonZero;
use std::process::{Command, ExitCode};
use std::sync::LazyLock;
use std::time::{Duration, Instant};
use std::{env, fs, io, thread};

use report::{Outcome, Report, TestResult};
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

/// Runs the selected tests, and adds their results to `report`. Fails if the tests do not build, or
/// if none is selected.
fn run(options: &Options, report: &mut Report) -> io::Result<()> {
    let binaries = if options.targets.is_empty() && options.filters.is_empty() {
        let binaries = run_whole_quick_suite(options, report)?;
        if options.all {
            report.add(run_command("fuzzing", "scripts/fuzz", &["1"])?);
        }
        binaries
    } else {
        let binaries = TestBinary::build(&options.targets)?;
        run_pass(Pass::Quick, &binaries, options, report)?;
        binaries
    };

    if options.all {
        // .ci/run waits for this line
        println!("the long suite");
        run_pass(Pass::Long, &binaries, options, report)?;
        run_pass(Pass::Languages, &binaries, options, report)?;
    }

    count_ignored(&binaries, options, report)?;
    if report.is_empty() {
        return Err(io::Error::other("no test has such a name"));
    }
    Ok(())
}

/// Runs the quick suite of all binaries, and the doc tests. Returns the binaries.
fn run_whole_quick_suite(options: &Options, report: &mut Report) -> io::Result<Vec<TestBinary>> {
    // The tests of real processes often wait. The other tests are compiled in that time.
    let of_processes = TestBinary::build(&PROCESS_TESTS.map(str::to_owned))?;
    let mut compiler = TestBinary::build_all_in_idle_time()?;
    let ran = run_pass(Pass::Quick, &of_processes, options, report);
    compiler.wait()?;
    ran?;

    let all = TestBinary::build(&[])?;
    let others = all.iter().filter(|binary| !of_processes.contains(binary));
    run_pass(Pass::Quick, others, options, report)?;

    let doc_tests = ["test", "--workspace", "--locked", "--doc"];
    report.add(run_command("doc tests", "cargo", &doc_tests)?);
    Ok(all)
}

/// Runs the selected tests of `pass`, one binary after another.
fn run_pass<'b>(
    pass: Pass,
    binaries: impl IntoIterator<Item = &'b TestBinary>,
    options: &Options,
    report: &mut Report,
) -> io::Result<()> {
    let cores = thread::available_parallelism().map_or(1, NonZero::get);
    let niceness = if pass == Pass::Languages { 19 } else { 0 };
    for binary in binaries {
        let mut tests = selected_tests(binary, options)?;
        tests.retain(|test| options.pass_of(test) == Some(pass));
        if tests.is_empty() {
            continue;
        }

        let mut command = binary.command(niceness);
        // More builds at once would only bring each closer to its time limit.
        let threads = match pass {
            Pass::Languages => 2 * cores,
            _ => binary.concurrent_tests(cores),
        };
        command.arg(format!("--test-threads={threads}"));
        if pass != Pass::Quick {
            command.arg("--ignored");
        }
        command.arg("--exact");
        command.args(tests.iter().map(|test| &test.name));

        let start = Instant::now();
        let results = test_run::run(&binary.name, command, TEST_TIME_MAX)?;
        let seconds = start.elapsed().as_secs_f64();
        println!("{}: {} tests in {seconds:.1} s", binary.name, results.len());
        for result in results {
            report.add(result);
        }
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
    let mut tests = test_run::list(binary.command(0))?;
    tests.retain(|test| options.selects(test) && test.suite() != Suite::Manual);
    Ok(tests)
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
