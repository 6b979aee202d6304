//! `tests/sdks/build-once` builds again exactly if the sources, the SDK or the tools have changed.

use std::fs;
use std::os::unix::fs::symlink;
use std::process::Command;

use oprc_tests::{require_program, root};
use tempfile::TempDir;

/// A folder `project`, and an empty cache beside it.
struct Project(TempDir);

impl Project {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn write(&self, path: &str, text: &str) {
        let path = self.0.path().join("project").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// Returns the component of `command`, or `None` if the script fails.
    fn build(&self, command: &[&str]) -> Option<String> {
        let folder = self.0.path().join("project");
        let done = Command::new(root().join("tests/sdks/build-once"))
            .arg("target/app.wasm")
            .args(command)
            .env("XDG_CACHE_HOME", self.0.path())
            .current_dir(&folder)
            .status();
        let component = fs::read_to_string(folder.join("target/app.wasm"));
        fs::remove_dir_all(folder.join("target")).unwrap();
        done.unwrap().success().then(|| component.unwrap())
    }

    /// Checks that a change of any of `inputs` causes one build. Each run of `command` must write
    /// other bytes.
    fn assert_depends_on(&self, command: &[&str], inputs: &[&str]) {
        let package = |version| format!("Name: tool\nVersion: {version}\n");
        for input in inputs {
            self.write(input, &package(1));
        }

        let mut previous = self.build(command).unwrap();
        for input in inputs {
            self.write(input, &package(2));
            let component = self.build(command).unwrap();
            assert_ne!(component, previous, "{input} has changed");

            self.write("target/other", input);
            assert_eq!(self.build(command).unwrap(), component, "after {input}");
            previous = component;
        }
    }
}

#[test]
#[ignore = "merge: needs Node.js"]
fn typescript_is_built_once_for_its_sources_sdk_and_packages() {
    require_program("node", &["--version"]);
    let project = Project::new();
    let inputs = [
        "src/index.ts",
        "node_modules/oprc-sdk/src/index.ts",
        "node_modules/.package-lock.json",
    ];
    let build = "fs.writeFileSync('target/app.wasm', crypto.randomUUID())";
    project.assert_depends_on(&["node", "-e", build], &inputs);

    let failing = format!("{build}; process.exit(1)");
    for _ in 0..2 {
        assert_eq!(project.build(&["node", "-e", &failing]), None);
    }
}

#[test]
#[ignore = "merge: needs Python"]
fn python_is_built_once_for_its_sources_sdk_and_packages() {
    require_program("python3", &["-c", "import venv"]);
    let project = Project::new();
    let venv = project.0.path().join("project/.venv");
    let create = "import sys, sysconfig, venv; venv.create(sys.argv[1]); \
                  print(sysconfig.get_path('purelib', 'venv', {'base': sys.argv[1]}))";
    let mut python = Command::new("python3");
    let created = python.args(["-c", create]).arg(&venv).output().unwrap();
    let packages = String::from_utf8(created.stdout).unwrap();
    symlink(packages.trim(), venv.join("packages")).unwrap();

    let inputs = [
        "app.py",
        "oprc_sdk/state.py",
        ".venv/packages/tool.dist-info/METADATA",
    ];
    let build = "import uuid; open('target/app.wasm', 'w').write(uuid.uuid4().hex)";
    project.assert_depends_on(&[".venv/bin/python", "-c", build], &inputs);
}
