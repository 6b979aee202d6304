//! The results of a test run, and their text.

use std::cmp::Reverse;
use std::fmt::{self, Write as _};
use std::time::Duration;

/// Has the time of each test of the last run. The path is relative to the repository.
pub(crate) const TIMES_FILE: &str = "target/test-times.tsv";
/// A test that cannot run panics with one of these texts and the reason: see `tests/src/requirements.rs`.
const UNSUPPORTED: &str = "cannot run here: ";
const MISSING_TOOL: &str = "missing tool: ";
const SLOWEST_SHOWN: usize = 20;
/// The output of a failed test is cut to this many lines from its start, where the panic is, and as many from its end.
const OUTPUT_LINES_SHOWN: usize = 80;

/// How a test ended.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    /// With the output of the test.
    Failed(String),
    /// The machine lacks something that the test needs. With the line of the test that says so.
    Skipped(String),
}

impl Outcome {
    /// The outcome of a test that panicked with this output.
    pub(crate) fn of_panic(output: String) -> Self {
        let is_reason =
            |line: &&str| line.starts_with(UNSUPPORTED) || line.starts_with(MISSING_TOOL);
        match output.lines().find(is_reason) {
            Some(reason) => Self::Skipped(reason.to_owned()),
            None => Self::Failed(output),
        }
    }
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

/// The results of a run. Its text ends with the line `N passed, N failed`, and `, N skipped` if there are any.
#[derive(Default)]
pub(crate) struct Report {
    /// Whether a test that lacks a tool counts as failed.
    pub(crate) needs_all_tools: bool,
    results: Vec<TestResult>,
}

impl Report {
    pub(crate) fn add(&mut self, mut result: TestResult) {
        if self.needs_all_tools
            && let Outcome::Skipped(reason) = &result.outcome
            && reason.starts_with(MISSING_TOOL)
        {
            result.outcome = Outcome::Failed(reason.clone());
        }
        self.results.push(result);
    }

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
            _ => None,
        })
    }

    /// The name and the reason of each skipped test.
    fn skips(&self) -> impl Iterator<Item = (&String, &String)> {
        self.results.iter().filter_map(|one| match &one.outcome {
            Outcome::Skipped(reason) => Some((&one.name, reason)),
            _ => None,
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
        for (name, reason) in self.skips() {
            writeln!(f, "skipped: {name}: {reason}")?;
        }
        for (name, _) in self.failures() {
            writeln!(f, "failed: {name}")?;
        }
        let failed = self.failures().count();
        let skipped = self.skips().count();
        let passed = self.results.len() - failed - skipped;
        write!(f, "{passed} passed, {failed} failed")?;
        if skipped > 0 {
            write!(f, ", {skipped} skipped")?;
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

    /// The report of a passed test, and of a slower one that panicked with `message`.
    fn report(message: &str, needs_all_tools: bool) -> Report {
        let mut report = Report {
            needs_all_tools,
            ..Report::default()
        };
        let skipped = Outcome::of_panic(format!("thread 'two' panicked:\n{message}\n"));
        for (name, seconds, outcome) in [("one", 1, Outcome::Passed), ("two", 2, skipped)] {
            report.add(TestResult {
                name: name.to_owned(),
                time: Duration::from_secs(seconds),
                outcome,
            });
        }
        report
    }

    #[test]
    fn skipped_test_is_named_and_not_counted_as_passed() {
        for (message, needs_all_tools) in [
            ("missing tool: zsh", false),
            ("cannot run here: no root", true),
        ] {
            let report = report(message, needs_all_tools);
            let end = format!("skipped: two: {message}\n1 passed, 0 failed, 1 skipped\n");
            assert!(report.to_string().ends_with(&end), "{report}");
            assert!(report.is_success());
        }
    }

    #[test]
    fn missing_tool_fails_where_all_are_needed() {
        let report = report("missing tool: zsh", true);
        let end = "failed: two\n1 passed, 1 failed\n";
        assert!(report.to_string().ends_with(end), "{report}");
        assert!(!report.is_success());
    }

    #[test]
    fn slowest_test_comes_first() {
        assert_eq!(report("", false).times(), "2.000\ttwo\n1.000\tone\n");
    }
}
