//! Lists and runs the tests of one binary, and reads the events of libtest.

use std::collections::BTreeMap;
use std::io::{self, BufRead as _, BufReader};
use std::process::{ChildStdout, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use serde::Deserialize;

use crate::report::{Outcome, TestResult};

/// How often a long run prints its progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(30);
/// How often the time limit is checked while no test ends.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);

/// A line of `--format=json`.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Event {
    /// The first event, which has the number of tests, and the last one.
    Suite { test_count: Option<usize> },
    Test {
        event: Change,
        name: String,
        /// In seconds.
        #[serde(default)]
        exec_time: f64,
        #[serde(default)]
        stdout: String,
        #[serde(default)]
        message: String,
    },
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Change {
    Started,
    Ok,
    Failed,
    Ignored,
}

/// A test, as a line of `--list --format=json` describes it.
#[derive(Deserialize)]
pub(crate) struct ListedTest {
    pub(crate) name: String,
    ignore: bool,
    ignore_message: String,
}

impl ListedTest {
    /// The text of its `#[ignore]`, if it has this attribute.
    pub(crate) fn ignore_reason(&self) -> Option<&str> {
        self.ignore.then_some(&self.ignore_message)
    }
}

/// A line of `--list --format=json`.
#[derive(Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
enum Listed {
    Suite,
    Test(ListedTest),
}

/// Returns the tests of the binary of `command`. Fails if the binary does, or if a line of its list
/// has an unknown format.
pub(crate) fn list(mut command: Command) -> io::Result<Vec<ListedTest>> {
    request_json(&mut command);
    let done = command.arg("--list").stderr(Stdio::inherit()).output()?;
    if !done.status.success() {
        return Err(io::Error::other(format!("{command:?}: {}", done.status)));
    }

    let mut tests = Vec::new();
    for line in done.stdout.lines() {
        if let Listed::Test(test) = serde_json::from_str(&line?)? {
            tests.push(test);
        }
    }
    Ok(tests)
}

/// Makes a test binary print JSON.
///
/// That is an unstable option of libtest, which any value of `RUSTC_BOOTSTRAP` permits. The value
/// names the crates that rustc would treat as unstable, so guests that tests build are not
/// affected.
fn request_json(command: &mut Command) {
    command.env("RUSTC_BOOTSTRAP", "no_crate");
    command.args(["-Zunstable-options", "--format=json"]);
}

/// Runs the test binary of `command`, and returns a result for each test that began. `binary` is
/// the start of their names.
///
/// The binary is killed if a test takes longer than `time_max`. If it ends early for any reason,
/// its running tests have failed, and one more failure stands for the tests that did not begin.
pub(crate) fn run(
    binary: &str,
    mut command: Command,
    time_max: Duration,
) -> io::Result<Vec<TestResult>> {
    request_json(&mut command);
    command.arg("--report-time");
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()?;
    let events = read_events(child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);

    let mut run = Run::new(binary);
    let mut progress_shown = Instant::now();
    let mut cause = None;
    while !run.is_complete {
        match events.recv_timeout(CHECK_INTERVAL) {
            Ok(event) => run.record(event),
            Err(RecvTimeoutError::Disconnected) => break,
            // If the binary has ended and a process of a test keeps the pipe open, the time limit
            // ends this loop.
            Err(RecvTimeoutError::Timeout) => {}
        }
        if let Some(name) = run.running_longer_than(time_max) {
            cause = Some(format!("{name} took over {time_max:?}"));
            child.kill()?;
            break;
        }
        if progress_shown.elapsed() > PROGRESS_INTERVAL {
            progress_shown = Instant::now();
            println!("{binary}: {} of {} tests", run.results.len(), run.expected);
        }
    }
    let status = child.wait()?;
    let has_failure = run.results.iter().any(|one| one.outcome != Outcome::Passed);
    let has_all_results = run.is_complete && run.results.len() == run.expected;
    if !has_all_results || (!status.success() && !has_failure) {
        run.abort(&cause.unwrap_or_else(|| status.to_string()));
    }
    Ok(run.results)
}

/// Reads events in a thread, until the pipe closes. Other text comes from processes that tests
/// started, and is printed.
fn read_events(pipe: ChildStdout) -> Receiver<Event> {
    let (sender, receiver) = mpsc::channel();
    thread::spawn(move || {
        for line in BufReader::new(pipe).split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line);
            let Some(start) = line.find(r#"{ "type": "#) else {
                println!("{line}");
                continue;
            };
            // Events of other kinds, such as the notice of a slow test, are not needed.
            if let Ok(event) = serde_json::from_str(&line[start..])
                && sender.send(event).is_err()
            {
                return;
            }
        }
    });
    receiver
}

/// The state of a test binary, by its events so far.
struct Run<'b> {
    binary: &'b str,
    /// The number of selected tests, less the ignored ones so far.
    expected: usize,
    /// The start of each running test, by its name.
    running: BTreeMap<String, Instant>,
    results: Vec<TestResult>,
    is_complete: bool,
}

impl<'b> Run<'b> {
    fn new(binary: &'b str) -> Self {
        Self {
            binary,
            expected: 0,
            running: BTreeMap::new(),
            results: Vec::new(),
            is_complete: false,
        }
    }

    fn record(&mut self, event: Event) {
        match event {
            Event::Suite {
                test_count: Some(count),
            } => self.expected = count,
            Event::Suite { test_count: None } => self.is_complete = true,
            Event::Test {
                event,
                name,
                exec_time,
                stdout,
                message,
            } => {
                let time = Duration::from_secs_f64(exec_time);
                match event {
                    Change::Started => drop(self.running.insert(name, Instant::now())),
                    Change::Ok => self.end(&name, time, Outcome::Passed),
                    Change::Failed => self.end(&name, time, Outcome::Failed(stdout + &message)),
                    Change::Ignored => {
                        self.running.remove(&name);
                        self.expected -= 1;
                    }
                }
            }
        }
    }

    fn end(&mut self, test: &str, time: Duration, outcome: Outcome) {
        self.running.remove(test);
        let name = format!("{} {test}", self.binary);
        if matches!(outcome, Outcome::Failed(_)) {
            println!("failed: {name}");
        }
        self.results.push(TestResult {
            name,
            time,
            outcome,
        });
    }

    fn running_longer_than(&self, time: Duration) -> Option<&String> {
        let mut running = self.running.iter();
        running.find_map(|(name, start)| (start.elapsed() > time).then_some(name))
    }

    /// Fails what the early end of the binary has left.
    fn abort(&mut self, cause: &str) {
        let reason = format!("the test binary ended early ({cause})");
        for (name, start) in std::mem::take(&mut self.running) {
            self.end(&name, start.elapsed(), Outcome::Failed(reason.clone()));
        }
        let missing = self.expected.saturating_sub(self.results.len());
        let output = format!("{reason}, and {missing} tests did not begin");
        self.results.push(TestResult::failed(self.binary, output));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Tests that the tests below run in a child process.
    mod samples {
        /// Otherwise `cargo test -- --ignored` runs the samples, and they must pass.
        fn is_child_process() -> bool {
            std::env::var_os("OPRC_TEST_SAMPLES").is_some()
        }

        #[test]
        #[ignore = "manual: a sample"]
        fn a_passes() {}

        #[test]
        #[ignore = "manual: a sample"]
        fn b_fails() {
            assert!(!is_child_process(), "the reason");
        }

        #[test]
        #[ignore = "manual: a sample"]
        fn c_exits() {
            if is_child_process() {
                std::process::exit(0);
            }
        }

        #[test]
        #[ignore = "manual: a sample"]
        fn d_hangs() {
            while is_child_process() {
                std::thread::park();
            }
        }
    }

    /// Runs the samples whose names begin with these letters, in order.
    fn outcomes(letters: &str, time_max: Duration) -> Vec<Outcome> {
        let mut command = Command::new(std::env::current_exe().unwrap());
        command.env("OPRC_TEST_SAMPLES", "");
        command.args(["--ignored", "--test-threads=1"]);
        command.args(letters.chars().map(|letter| format!("samples::{letter}_")));
        let results = run("sample", command, time_max).unwrap();
        results.into_iter().map(|result| result.outcome).collect()
    }

    fn failed_with(outcome: &Outcome, text: &str) -> bool {
        matches!(outcome, Outcome::Failed(output) if output.contains(text))
    }

    #[test]
    fn list_has_the_reasons_of_ignored_tests() {
        let tests = list(Command::new(std::env::current_exe().unwrap())).unwrap();
        let reason_of = |name| {
            let test = tests.iter().find(|test| test.name.ends_with(name));
            test.unwrap().ignore_reason()
        };
        assert_eq!(reason_of("a_passes"), Some("manual: a sample"));
        assert_eq!(reason_of("test_that_hangs_is_stopped"), None);
    }

    #[test]
    fn failed_test_has_its_output() {
        let [passed, failed] = &outcomes("ab", Duration::MAX)[..] else {
            panic!("two tests ran");
        };
        assert_eq!(*passed, Outcome::Passed);
        assert!(failed_with(failed, "the reason"), "{failed:?}");
    }

    #[test]
    fn binary_that_exits_with_success_before_its_last_test_fails() {
        let [passed, exited, rest] = &outcomes("acd", Duration::MAX)[..] else {
            panic!("two tests began");
        };
        assert_eq!(*passed, Outcome::Passed);
        assert!(failed_with(exited, "ended early"), "{exited:?}");
        assert!(failed_with(rest, "1 tests did not begin"), "{rest:?}");
    }

    #[test]
    fn test_that_hangs_is_stopped() {
        let outcomes = outcomes("d", Duration::ZERO);
        assert!(
            failed_with(&outcomes[0], "d_hangs took over"),
            "{outcomes:?}"
        );
    }
}
