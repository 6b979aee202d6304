//! The test binaries of the workspace, as Cargo builds them.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde::Deserialize;

use crate::priority::Priority;
use crate::suite::Suite;
use crate::test_run::{self, ListedTest};

/// A program with the tests of one target.
pub(crate) struct TestBinary {
    /// The folder of its package, and the name of its target unless it has the unit tests: `odgm`,
    /// `tests/e2e`.
    pub(crate) name: String,
    /// All its tests, in the order of their names.
    pub(crate) tests: Vec<Test>,
    program: PathBuf,
    package_dir: PathBuf,
}

/// A test of a binary.
pub(crate) struct Test {
    /// Its path in the binary: `calls::turns::name`.
    pub(crate) name: String,
    /// With the name of the binary, as reports have it: `tests/e2e calls::turns::name`.
    pub(crate) full_name: String,
    pub(crate) suite: Suite,
    /// It runs only if the user may create network namespaces. Its reason is `needs root`.
    pub(crate) needs_root: bool,
}

/// A line of `cargo --message-format=json` with the reason `compiler-artifact`.
#[derive(Deserialize)]
struct Artifact {
    manifest_path: PathBuf,
    target: Target,
    profile: Profile,
    executable: PathBuf,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: Vec<String>,
}

#[derive(Deserialize)]
struct Profile {
    test: bool,
}

impl TestBinary {
    /// Builds the binaries that the options `targets` of Cargo select, or all. Fails if one does
    /// not compile, or cannot list its tests.
    pub(crate) fn build(targets: &[String], priority: Priority) -> io::Result<Vec<Self>> {
        let done = priority
            .command("cargo")
            .args(["test", "--workspace", "--locked", "--no-run"])
            .arg("--message-format=json-render-diagnostics")
            .args(targets)
            .stderr(Stdio::inherit())
            .output()?;
        if !done.status.success() {
            return Err(io::Error::other("the tests were not built: see above"));
        }
        let mut binaries: Vec<Self> = String::from_utf8_lossy(&done.stdout)
            .lines()
            .filter_map(|line| Self::of(serde_json::from_str(line).ok()?))
            .collect();
        binaries.sort_by(|one, other| one.name.cmp(&other.name));
        for binary in &mut binaries {
            binary.tests = binary.list()?;
        }
        Ok(binaries)
    }

    fn of(artifact: Artifact) -> Option<Self> {
        let package_dir = artifact.manifest_path.parent()?.to_owned();
        let mut name = package_dir.file_name()?.to_string_lossy().into_owned();
        if artifact.target.kind == ["test"] {
            name = format!("{name}/{}", artifact.target.name);
        }
        artifact.profile.test.then_some(Self {
            name,
            tests: Vec::new(),
            program: artifact.executable,
            package_dir,
        })
    }

    fn list(&self) -> io::Result<Vec<Test>> {
        let mut listed = test_run::list(self.command(Priority::Normal))?;
        listed.sort_by(|one, other| one.name.cmp(&other.name));
        let suites = Suite::of_each(&self.name, listed.iter().map(ListedTest::ignore_reason));
        let tests = listed.into_iter().zip(suites).map(|(test, suite)| Test {
            full_name: format!("{} {}", self.name, test.name),
            needs_root: test.ignore_reason() == Some("needs root"),
            name: test.name,
            suite,
        });
        Ok(tests.collect())
    }

    /// The command that starts the binary as `cargo test` does.
    pub(crate) fn command(&self, priority: Priority) -> Command {
        let mut command = priority.command(&self.program);
        command.current_dir(&self.package_dir);
        command.env("CARGO_MANIFEST_DIR", &self.package_dir);
        command
    }
}
