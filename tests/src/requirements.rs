//! What a test needs beyond the build tools.
//!
//! Such a test has `#[ignore = "needs ..."]`, so that `cargo test` passes on every machine. If it
//! runs and its tool is missing, it fails.

use std::env;
use std::process::{Command, Stdio};

/// Returns what the caller has `found` of `tool`, such as its path.
///
/// # Panics
/// If it has found nothing, or if the test lacks `#[ignore]`. The second check finds a forgotten
/// attribute also on a machine that has the tool.
pub fn require<T>(tool: &str, found: Option<T>) -> T {
    let runs_ignored_tests =
        env::args().any(|arg| arg == "--ignored" || arg == "--include-ignored");
    assert!(
        runs_ignored_tests,
        r#"this test must have #[ignore = "needs {tool}"]"#
    );

    found.unwrap_or_else(|| {
        panic!("this test needs {tool}; `scripts/setup --all` installs the tools on Debian")
    })
}

/// Checks that `program` succeeds with `args`.
///
/// # Panics
/// As [`require`] does.
pub fn require_program(program: &str, args: &[&str]) {
    let done = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output();
    require(program, done.ok().filter(|done| done.status.success()));
}
