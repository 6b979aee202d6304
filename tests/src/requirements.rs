//! What a test needs of the machine. A test that cannot run never passes.
//!
//! These functions panic with a message that the test runner recognises. For plain `cargo test`, the test has failed.

use std::fmt::Display;
use std::process::{Command, Stdio};

/// Ends a test that needs what no installation provides, such as root or a newer kernel. Both suites report it as skipped.
///
/// # Panics
/// Always.
pub fn skip(reason: impl Display) -> ! {
    panic!("cannot run here: {reason}")
}

/// Calls [`skip_without`] unless `program` succeeds with `args`.
pub fn require_program(program: &str, args: &[&str]) {
    let done = Command::new(program)
        .args(args)
        .stdin(Stdio::null())
        .output();
    if !done.is_ok_and(|done| done.status.success()) {
        skip_without(program);
    }
}

/// Ends a test whose tool is missing. `make test` reports it as skipped. In `make test-all`, which installs all tools, it has failed.
///
/// # Panics
/// Always.
pub fn skip_without(tool: &str) -> ! {
    panic!("missing tool: {tool}; `scripts/setup --all` installs the tools on Debian")
}
