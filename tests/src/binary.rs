//! The programs under test, and the path of the repository.
//!
//! Cargo builds only the programs of a test's own package for it. So the first test that needs one
//! of another package runs `cargo build`, and no test sees a program that is older than its source.

use std::env;
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::LazyLock;

use serde_json::Value;

/// The `oprc` binary that `OPRC_BINARY` names, or else that of the current source.
///
/// # Panics
/// If the named file does not exist, or the build fails.
pub fn oprc() -> PathBuf {
    let binary = env::var_os("OPRC_BINARY").map_or_else(|| built_program("oprc"), PathBuf::from);
    assert!(binary.is_file(), "{} does not exist", binary.display());
    binary
}

/// The program `oprc` or `oprc-bench`, built from the current source with the profile of this test.
///
/// # Panics
/// If the build fails.
pub fn built_program(name: &str) -> PathBuf {
    static FOLDER: LazyLock<PathBuf> = LazyLock::new(|| {
        // scripts/test has built everything. It runs Cargo beside the tests, so a build would wait.
        if let Some(folder) = env::var_os("OPRC_TEST_PROGRAMS") {
            return folder.into();
        }
        build_guests();
        build_programs()
    });
    FOLDER.join(name)
}

/// Builds the common guests before the first server starts. Otherwise a test could wait for the
/// compiler while one of its deadlines runs.
fn build_guests() {
    let mut script = as_user(root().join("scripts/guests"));
    let status = script.arg("--quick-suite").status().expect("bash starts");
    assert!(status.success(), "the guests were not built: see above");
}

/// Returns the folder that has the programs.
fn build_programs() -> PathBuf {
    let mut cargo = Command::new(env!("CARGO"));
    cargo
        .args(["build", "--workspace", "--bin=oprc", "--bin=oprc-bench"])
        .args(["--locked", "--profile", profile()])
        .arg("--message-format=json-render-diagnostics")
        .current_dir(root())
        .stderr(Stdio::inherit());

    // Cargo describes this test's package in variables. Build scripts of dependencies watch the
    // same names, so Cargo would compile those again.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo.env_remove("OUT_DIR");

    let done = cargo.output().expect("cargo starts");
    assert!(done.status.success(), "oprc was not built: see above");
    String::from_utf8_lossy(&done.stdout)
        .lines()
        .find_map(folder_of_executable)
        .expect("cargo reports the programs")
}

/// The folder of the program that a JSON message of Cargo reports, if it reports one.
fn folder_of_executable(message: &str) -> Option<PathBuf> {
    let message: Value = serde_json::from_str(message).ok()?;
    let program = Path::new(message["executable"].as_str()?);
    program.parent().map(Path::to_owned)
}

/// The Cargo profile of this test.
fn profile() -> &'static str {
    let folder = profile_dir().file_name().and_then(OsStr::to_str);
    match folder.expect("the folder of a profile has a name") {
        "debug" => "dev",
        other => other,
    }
}

/// The folder in which Cargo has built this test, such as `target/release`.
pub(crate) fn profile_dir() -> &'static Path {
    let profile_dir = Path::new(env!("OUT_DIR")).ancestors().nth(4);
    profile_dir.expect("OUT_DIR is <profile>/build/<package>/<hash>/out")
}

/// `program` as a user would run it: without the variables that Cargo and the test runner set for
/// this test.
pub(crate) fn as_user(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new(program);
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        let outer =
            text.starts_with("CARGO_") && !matches!(&*text, "CARGO_HOME" | "CARGO_NET_OFFLINE");
        if outer || matches!(&*text, "RUSTFLAGS" | "RUSTC_BOOTSTRAP") {
            command.env_remove(name);
        }
    }
    command
}

/// The root of the repository.
pub fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .parent()
        .expect("tests/ is a folder of the repository")
}
