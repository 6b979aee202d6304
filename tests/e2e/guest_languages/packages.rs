//! The packages of `make dist` work for a new user. `scripts/check-install` has the steps.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::LazyLock;

use oprc_tests::{oprc, require_program, root};

#[test]
#[ignore = "needs Node.js and Python"]
fn npm_packages_lead_to_a_first_call() {
    check_route("npm");
}

#[test]
#[ignore = "needs Node.js and Python"]
fn wheels_lead_to_a_first_call() {
    check_route("pip");
}

#[test]
#[ignore = "needs Node.js and Python"]
fn archive_and_crate_lead_to_a_first_call() {
    check_route("archive");
}

/// Installs the packages by one route of `scripts/check-install`.
fn check_route(route: &str) {
    static PACKAGES: LazyLock<PathBuf> = LazyLock::new(|| {
        let folder = root().join("target/test-packages");
        let _ = fs::remove_dir_all(&folder); // it exists after an earlier run
        fs::create_dir_all(&folder).unwrap();
        succeeds(Command::new(root().join("scripts/dist")).arg(&folder));
        folder
    });
    require_program("npm", &["--version"]);
    require_program("python3", &["-c", "import ensurepip, tomllib"]);
    let mut script = Command::new(root().join("scripts/check-install"));
    succeeds(script.arg(&*PACKAGES).arg(route));
}

fn succeeds(script: &mut Command) {
    let done = script.env("OPRC_BINARY", oprc()).output().unwrap();
    print!("{}", String::from_utf8_lossy(&done.stdout));
    let messages = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{script:?} failed:\n{messages}");
}
