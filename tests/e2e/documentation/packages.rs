//! The packages of `make dist` work for a new user. `scripts/check-install` has the steps.

use std::process::Command;

use oprc_tests::{oprc, require_program, root};

#[test]
#[ignore = "needs Node.js and Python"]
fn installed_packages_lead_to_a_first_call() {
    require_program("npm", &["--version"]);
    require_program("python3", &["-c", "import ensurepip, tomllib"]);
    let packages = tempfile::tempdir().unwrap();
    for script in ["scripts/dist", "scripts/check-install"] {
        let done = Command::new(root().join(script))
            .arg(packages.path())
            .env("OPRC_BINARY", oprc())
            .output()
            .unwrap();
        print!("{}", String::from_utf8_lossy(&done.stdout));
        let messages = String::from_utf8_lossy(&done.stderr);
        assert!(done.status.success(), "{script} failed:\n{messages}");
    }
}
