//! The scripts of `make demo` work without the programs that only Linux has.

use std::fs::{self, File, TryLockError};
use std::io::{BufRead as _, BufReader};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::{env, ffi};

use oprc_tests::{copy, free_port, guests, oprc, require_program, root};
use tempfile::TempDir;

/// Programs of Linux that macOS does not have.
const MISSING: [&str; 6] = ["flock", "ldd", "nproc", "setsid", "sha256sum", "timeout"];

/// A copy of what the demo needs, and a folder `bin` with all programs of PATH but the [`MISSING`]
/// ones.
struct Checkout {
    dir: TempDir,
    address: String,
}

impl Checkout {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("guest-examples")).unwrap();
        for name in ["guest-examples/counter", "scripts", "wit"] {
            copy(&root().join(name), &dir.path().join(name)).unwrap();
        }
        guests::provide_wasm_targets(dir.path());

        let bin = dir.path().join("bin");
        fs::create_dir(&bin).unwrap();
        let path = env::var_os("PATH").unwrap();
        let folders = env::split_paths(&path).filter_map(|folder| fs::read_dir(folder).ok());
        for program in folders.flatten().flatten() {
            let name = program.file_name();
            let link = bin.join(&name);
            if !MISSING.iter().any(|missing| name == *missing) && !link.is_symlink() {
                symlink(program.path(), link).unwrap();
            }
        }
        let address = format!("127.0.0.1:{}", free_port());
        Self { dir, address }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// A shell in a process group of its own, like a job of a terminal.
    fn shell(&self, script: &str) -> Command {
        let is_inherited = |name: &ffi::OsStr| {
            let name = name.to_string_lossy();
            name == "CARGO_HOME" || !name.starts_with("CARGO_")
        };
        let mut shell = Command::new(self.path("bin/bash"));
        shell
            .args(["-c", script])
            .current_dir(self.dir.path())
            .process_group(0)
            .env_clear()
            .envs(env::vars_os().filter(|(name, _)| is_inherited(name)))
            .env("PATH", self.path("bin"))
            .env("OPRC_BINARY", oprc())
            .env("OPRC_LISTEN", &self.address)
            .env("OPRC_SERVER", format!("http://{}", self.address));
        shell
    }

    /// Returns all that the script prints.
    #[track_caller]
    fn run(&self, script: &str) -> String {
        let done = self.shell(script).output().unwrap();
        assert!(done.status.success(), "{script}: {done:?}");
        String::from_utf8([done.stdout, done.stderr].concat()).unwrap()
    }
}

impl Drop for Checkout {
    fn drop(&mut self) {
        // A test that has failed may have left its server running.
        let _ = self.shell("scripts/demo stop").output();
    }
}

#[test]
#[ignore = "merge: needs Perl"]
fn demo_server_survives_its_terminal_until_it_is_stopped() {
    require_program("perl", &["-v"]);
    let checkout = Checkout::new();
    // A terminal sends these signals to the process group of its job.
    checkout.run("scripts/demo && trap '' INT HUP && kill -INT 0 && kill -HUP 0");
    checkout.run("kill -HUP $(cat .oprc-demo/server.pid)");

    assert!(checkout.run("scripts/demo").contains("already running"));
    let value = checkout.run("target/oprc invoke Counter/alice value");
    assert_eq!(value.trim(), "10");

    let stopped = checkout.run("scripts/demo stop");
    assert!(stopped.contains("stopped the demo server"), "{stopped}");
    assert!(std::net::TcpStream::connect(&checkout.address).is_err());
}

#[test]
fn process_that_has_reused_the_id_of_the_server_is_not_stopped() {
    let checkout = Checkout::new();
    // The shell stands for the other process: SIGTERM would make it fail.
    let printed = checkout
        .run("mkdir .oprc-demo && echo $$ >.oprc-demo/server.pid && scripts/demo stop && true");
    assert!(printed.contains("is not running"), "{printed}");
}

/// The tests lock the build folder of guests with [`File::lock`], and the scripts with `lock_file`.
#[test]
#[ignore = "merge: needs Perl"]
fn lock_of_a_script_excludes_other_processes_until_the_script_exits() {
    require_program("perl", &["-v"]);
    let checkout = Checkout::new();
    let mut script = checkout
        .shell("source scripts/lib.sh; lock_file lock; echo locked; cat")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(script.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "locked");

    let file = File::open(checkout.path("lock")).unwrap();
    assert!(matches!(file.try_lock(), Err(TryLockError::WouldBlock)));
    // Waiting closes the standard input, which ends `cat`.
    assert!(script.wait().unwrap().success());
    file.try_lock().unwrap();
}
