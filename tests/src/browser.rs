//! A real browser without a window, for tests of what web pages can do.

use std::env;
use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::thread;

use tempfile::TempDir;

use crate::failure_output::tail;
use crate::process::{spawn, tied};
use crate::requirements::require;

/// Names of the program, in the order in which they are searched.
const NAMES: [&str; 4] = [
    "chromium",
    "chromium-browser",
    "google-chrome",
    "google-chrome-stable",
];

/// A running browser with an empty profile. Dropping it kills it, and shows what it printed if the
/// test fails.
pub struct Browser {
    child: Child,
    profile: TempDir,
}

impl Browser {
    /// Opens a page. `hosts` says where host names lead, in the syntax of Chromium's
    /// `--host-resolver-rules`. Fails the test if Chromium is not installed.
    ///
    /// # Panics
    /// If the browser cannot be started.
    pub fn open(url: &str, hosts: &str) -> Self {
        let mut command = tied(program());
        command.stdin(Stdio::null()).stdout(Stdio::null());
        Self::start(command, url, hosts)
    }

    /// Opens a page of a server on 127.0.0.1. The pipes are for commands of the `DevTools` protocol
    /// and their replies.
    pub(crate) fn open_controlled(url: &str) -> (Self, ChildStdin, ChildStdout) {
        // the browser expects the pipes as the file descriptors 3 and 4
        let mut command = tied("sh");
        command
            .args(["-c", "exec \"$0\" \"$@\" 3<&0 4>&1"])
            .arg(program())
            .arg("--remote-debugging-pipe");
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut browser = Self::start(command, url, "EXCLUDE 127.0.0.1, EXCLUDE *.localhost");
        let commands = browser.child.stdin.take().expect("it is piped");
        let replies = browser.child.stdout.take().expect("it is piped");
        (browser, commands, replies)
    }

    /// Starts the browser that `command` runs.
    fn start(mut command: Command, url: &str, hosts: &str) -> Self {
        let profile = tempfile::tempdir().expect("a folder can be created");
        let log = File::create(profile.path().join("log")).expect("the log can be created");
        command.args([
            "--headless",
            "--disable-gpu",
            "--disable-quic",
            "--disable-dev-shm-usage",
            "--no-first-run",
            // without these, it contacts servers of its maker at each start
            "--disable-background-networking",
            "--disable-component-update",
            "--disable-sync",
        ]);
        if fs::metadata("/proc/self").is_ok_and(|process| process.uid() == 0) {
            command.arg("--no-sandbox"); // it does not start as root otherwise
        }
        command.arg(format!(
            "--user-data-dir={}",
            profile.path().join("profile").display()
        ));
        command
            .arg(format!("--host-resolver-rules={hosts}, MAP * ~NOTFOUND"))
            .arg(url);
        command.stderr(log);
        let child = spawn(command).expect("the browser starts");
        Self { child, profile }
    }
}

impl Drop for Browser {
    fn drop(&mut self) {
        // an error means that it has exited
        let _ = self.child.kill();
        let _ = self.child.wait();
        if thread::panicking() {
            let log = fs::read_to_string(self.profile.path().join("log")).unwrap_or_default();
            println!("--- the browser\n{}", tail(&log));
        }
    }
}

/// The browser that the variable `CHROMIUM` names, or one in `PATH`. Fails the test if there is
/// none.
fn program() -> PathBuf {
    let named = env::var_os("CHROMIUM").map(PathBuf::from);
    require("Chromium", named.or_else(program_in_path))
}

fn program_in_path() -> Option<PathBuf> {
    let folders: Vec<PathBuf> = env::split_paths(&env::var_os("PATH")?).collect();
    let mut found = NAMES
        .iter()
        .flat_map(|name| folders.iter().map(move |folder| folder.join(name)));
    found.find(|path| path.is_file())
}
