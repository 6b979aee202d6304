//! Shows logs and states when a test fails.

/// Calls its function if the test fails.
pub(crate) struct ShowOnPanic<F: Fn()>(pub(crate) F);

impl<F: Fn()> Drop for ShowOnPanic<F> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            (self.0)();
        }
    }
}

/// The last lines of a log.
pub(crate) fn tail(log: &str) -> String {
    const LINES: usize = 40;
    let lines: Vec<_> = log.lines().collect();
    lines[lines.len().saturating_sub(LINES)..].join("\n")
}
