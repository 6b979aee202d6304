//! Runs one test binary, and reads the events of libtest.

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

/// Runs the test binary of `command`, and returns a result for each test that began. `binary` is the start of their names.
///
/// The binary is killed if a test takes longer than `time_max`. If it ends early for any reason, its running tests have failed,
/// and one more failure stands for the tests that did not begin.
pub(crate) fn run(
    binary: &str,
    mut command: Command,
    time_max: Duration,
) -> io::Result<Vec<TestResult>> {
    // libtest reports times and events only with unstable options, which any value of this variable permits. The value names the crates
    // that rustc would treat as unstable, so guests that tests build are not affected.
    command.env("RUSTC_BOOTSTRAP", "no_crate");
    command.args(["-Zunstable-options", "--format=json", "--report-time"]);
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
            // If the binary has ended and a process of a test keeps the pipe open, the time limit ends this loop.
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

/// Reads events in a thread, until the pipe closes. Other text comes from processes that tests started, and is printed.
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
                    Change::Failed => self.end(&name, time, Outcome::of_panic(stdout + &message)),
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
        #[test]
        #[ignore = "a sample"]
        fn a_passes() {}

        #[test]
        #[ignore = "a sample"]
        fn b_fails() {
            panic!("the reason");
        }

        #[test]
        #[ignore = "a sample"]
        fn c_lacks_a_tool() {
            panic!("missing tool: zsh");
        }

        #[test]
        #[ignore = "a sample"]
        fn d_exits() {
            // `cargo test -- --ignored` must not end here
            if std::env::var_os("OPRC_TEST_SAMPLES").is_some() {
                std::process::exit(0);
            }
        }

        #[test]
        #[ignore = "a sample"]
        fn e_hangs() {
            while std::env::var_os("OPRC_TEST_SAMPLES").is_some() {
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
    fn test_that_lacks_a_tool_is_skipped_with_its_reason() {
        let [passed, failed, skipped] = &outcomes("abc", Duration::MAX)[..] else {
            panic!("three tests ran");
        };
        assert_eq!(*passed, Outcome::Passed);
        assert!(failed_with(failed, "the reason"), "{failed:?}");
        assert_eq!(*skipped, Outcome::Skipped("missing tool: zsh".to_owned()));
    }

    #[test]
    fn binary_that_exits_with_success_before_its_last_test_fails() {
        let [passed, exited, rest] = &outcomes("ade", Duration::MAX)[..] else {
            panic!("two tests began");
        };
        assert_eq!(*passed, Outcome::Passed);
        assert!(failed_with(exited, "ended early"), "{exited:?}");
        assert!(failed_with(rest, "1 tests did not begin"), "{rest:?}");
    }

    #[test]
    fn test_that_hangs_is_stopped() {
        let outcomes = outcomes("e", Duration::ZERO);
        assert!(
            failed_with(&outcomes[0], "e_hangs took over"),
            "{outcomes:?}"
        );
    }
}
