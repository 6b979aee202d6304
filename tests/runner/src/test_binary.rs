//! The test binaries of the workspace, as Cargo builds them.

use std::io;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde::Deserialize;

use crate::priority::Priority;

/// A program with the tests of one target.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct TestBinary {
    /// The folder of its package, and the name of its target unless it has the unit tests: `odgm`,
    /// `tests/e2e`.
    pub(crate) name: String,
    program: PathBuf,
    package_dir: PathBuf,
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
    /// not compile.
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
        binaries.sort();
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
            program: artifact.executable,
            package_dir,
        })
    }

    /// How many of its tests run at a time. Most tests wait for much of their time, but one of a
    /// cluster has five processes under load.
    pub(crate) fn concurrent_tests(&self, cores: usize) -> usize {
        match self.name.as_str() {
            "tests/cluster" => cores,
            "tests/e2e" | "odgm" => 3 * cores,
            _ => 2 * cores,
        }
    }

    /// The command that starts the binary as `cargo test` does.
    pub(crate) fn command(&self, priority: Priority) -> Command {
        let mut command = priority.command(&self.program);
        command.current_dir(&self.package_dir);
        command.env("CARGO_MANIFEST_DIR", &self.package_dir);
        command
    }
}
