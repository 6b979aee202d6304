//! The results of a test run, and their text.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::time::Duration;

/// Has the time of each test of the last run. The path is relative to the repository.
pub(crate) const TIMES_FILE: &str = "target/test-times.tsv";
const SLOWEST_SHOWN: usize = 10;
/// The output of a failed test is cut to this many lines from its start, where the panic is, and as
/// many from its end.
const OUTPUT_LINES_SHOWN: usize = 80;

/// How a test ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    /// With the output of the test.
    Failed(String),
}

/// A test that has ended.
pub(crate) struct TestResult {
    pub(crate) name: String,
    /// Wall time.
    pub(crate) time: Duration,
    pub(crate) outcome: Outcome,
}

impl TestResult {
    /// A failure outside any test.
    pub(crate) fn failed(name: &str, output: String) -> Self {
        Self {
            name: name.to_owned(),
            time: Duration::ZERO,
            outcome: Outcome::Failed(output),
        }
    }
}

/// The results of a run. Its text ends with the line `N passed, N failed`, and `, N ignored` if
/// there are any.
#[derive(Default)]
pub(crate) struct Report {
    results: Vec<TestResult>,
    /// How many tests did not run, by the reason.
    ignored: BTreeMap<String, usize>,
    /// Lines that say how to run other tests.
    advice: Vec<String>,
}

impl Report {
    pub(crate) fn add(&mut self, result: TestResult) {
        self.results.push(result);
    }

    pub(crate) fn set_advice(&mut self, lines: Vec<String>) {
        self.advice = lines;
    }

    /// Counts a test that did not run.
    pub(crate) fn add_ignored(&mut self, reason: &str) {
        *self.ignored.entry(reason.to_owned()).or_default() += 1;
    }

    /// Whether no test has run.
    pub(crate) fn is_empty(&self) -> bool {
        self.results.is_empty()
    }

    pub(crate) fn is_success(&self) -> bool {
        self.failures().next().is_none()
    }

    /// A line for each test, the slowest first: its seconds, a tab, and its name.
    pub(crate) fn times(&self) -> String {
        let mut results: Vec<&TestResult> = self.results.iter().collect();
        results.sort_by_key(|result| Reverse(result.time));
        results.iter().fold(String::new(), |mut text, result| {
            // writing to a string cannot fail
            let _ = writeln!(text, "{:.3}\t{}", result.time.as_secs_f64(), result.name);
            text
        })
    }

    /// The name and the output of each failed test.
    fn failures(&self) -> impl Iterator<Item = (&String, &String)> {
        self.results.iter().filter_map(|one| match &one.outcome {
            Outcome::Failed(output) => Some((&one.name, output)),
            Outcome::Passed => None,
        })
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\nThe slowest tests in seconds; {TIMES_FILE} has all:")?;
        for line in self.times().lines().take(SLOWEST_SHOWN) {
            writeln!(f, "{line}")?;
        }
        for (name, output) in self.failures() {
            writeln!(f, "\n---- {name} ----\n{}", shortened(output))?;
        }
        writeln!(f)?;
        for line in &self.advice {
            writeln!(f, "{line}")?;
        }
        for (reason, count) in &self.ignored {
            writeln!(f, "ignored: {reason} ({count})")?;
        }
        if let Some((name, _)) = self.failures().next() {
            writeln!(f, "to repeat a failed test: scripts/test --all '{name}'")?;
        }
        for (name, _) in self.failures() {
            writeln!(f, "failed: {name}")?;
        }
        let failed = self.failures().count();
        let ignored: usize = self.ignored.values().sum();
        let passed = self.results.len() - failed;
        write!(f, "{passed} passed, {failed} failed")?;
        if ignored > 0 {
            write!(f, ", {ignored} ignored")?;
        }
        writeln!(f)
    }
}

/// The first and the last lines of `output`.
fn shortened(output: &str) -> String {
    let mut lines: Vec<&str> = output.trim().lines().collect();
    if lines.len() > 2 * OUTPUT_LINES_SHOWN {
        let middle = OUTPUT_LINES_SHOWN..lines.len() - OUTPUT_LINES_SHOWN;
        lines.splice(middle, ["[...]"]);
    }
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The report of a passed test, and of a slower one with this outcome.
    fn report(second: Outcome) -> Report {
        let mut report = Report::default();
        for (name, seconds, outcome) in [("one", 1, Outcome::Passed), ("two", 2, second)] {
            report.add(TestResult {
                name: name.to_owned(),
                time: Duration::from_secs(seconds),
                outcome,
            });
        }
        report
    }

    #[test]
    fn ignored_tests_are_counted_by_their_reasons() {
        let mut report = report(Outcome::Passed);
        for reason in ["slow", "needs zsh", "slow"] {
            report.add_ignored(reason);
        }
        let end = "ignored: needs zsh (1)\nignored: slow (2)\n2 passed, 0 failed, 3 ignored\n";
        assert!(report.to_string().ends_with(end), "{report}");
        assert!(report.is_success());
    }

    #[test]
    fn failed_test_is_named_and_fails_the_run() {
        let report = report(Outcome::Failed("the reason".to_owned()));
        let end = "scripts/test --all 'two'\nfailed: two\n1 passed, 1 failed\n";
        assert!(report.to_string().ends_with(end), "{report}");
        assert!(!report.is_success());
    }

    #[test]
    fn slowest_test_comes_first() {
        assert_eq!(report(Outcome::Passed).times(), "2.000\ttwo\n1.000\tone\n");
    }
}
