//! The components under test. They are built once per run, in a target folder that outlives the clone.

use std::collections::HashMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::SystemTime;

use bytes::Bytes;

use crate::binary::{oprc, root};

/// From `guest-examples`: the typed methods `increment` and `value`.
pub fn counter() -> Bytes {
    built("guest-examples/counter", "counter")
}

/// From `guest-examples`: typed methods that return `result<_, error>`.
pub fn account() -> Bytes {
    built("guest-examples/account", "account")
}

/// From `guest-examples`: a generic handler.
pub fn kv() -> Bytes {
    built("guest-examples/kv", "kv")
}

/// From `guest-examples`: uses a timer, and a trigger in its manifest.
pub fn order() -> Bytes {
    built("guest-examples/order", "order")
}

/// Of `guest-examples`: records the messages of triggers.
pub fn audit() -> Bytes {
    built("guest-examples/audit", "audit")
}

/// From `guest-examples`: functions without an object.
pub fn echo() -> Bytes {
    built("guest-examples/echo", "echo")
}

/// Of `tests/guests`: traps, exceeds limits and misuses imports on request.
pub fn prober() -> Bytes {
    built("tests/guests/prober", "prober")
}

/// From `tests/guests`: calls other objects.
pub fn caller() -> Bytes {
    built("tests/guests/caller", "caller")
}

/// Of `tests/guests`: stores everything with `wasi:keyvalue`.
pub fn keeper() -> Bytes {
    built("tests/guests/keeper", "keeper")
}

/// From `tests/guests`: sends messages, and records those that it receives.
pub fn mailer() -> Bytes {
    built("tests/guests/mailer", "mailer")
}

/// From `tests/guests`: exports resources, and functions of the same name in two interfaces.
pub fn purse() -> Bytes {
    built("tests/guests/purse", "purse")
}

/// From `tests/guests`: an HTTP handler that is built with the SDK of Spin.
pub fn spin_handler() -> Bytes {
    built("tests/guests/spin_handler", "spin_handler")
}

/// From `tests/guests`: an HTTP handler that is built with the SDK of wasmCloud.
pub fn wasmcloud_handler() -> Bytes {
    built("tests/guests/wasmcloud_handler", "wasmcloud_handler")
}

/// From `tests/guests`: async methods and an HTTP handler for WASI 0.3.
pub fn waiter() -> Bytes {
    built("tests/guests/waiter", "waiter")
}

/// From `tests/guests`: sends and serves HTTP requests.
pub fn web() -> Bytes {
    built("tests/guests/web", "web")
}

/// Of `guest-examples`: an HTTP handler that writes requests into objects.
pub fn webhook() -> Bytes {
    built("guest-examples/webhook", "webhook")
}

/// Of `tests/guests`: returns its argument, for every type.
pub fn types() -> Bytes {
    built("tests/guests/types", "types")
}

/// A variant of the prober whose `generation` ends in `number`.
///
/// # Panics
/// If the prober does not contain the marker exactly once.
pub fn prober_generation(number: u32) -> Bytes {
    const MARK: &[u8] = b"test-generation-000000";
    let mut component = prober().to_vec();
    let places: Vec<_> = component
        .windows(MARK.len())
        .enumerate()
        .filter(|(_, window)| *window == MARK)
        .collect();
    assert_eq!(places.len(), 1, "the prober holds its mark once");
    let place = places[0].0;
    component[place..place + MARK.len()].copy_from_slice(generation(number).as_bytes());
    component.into()
}

/// The result of `generation` in that code.
pub fn generation(number: u32) -> String {
    format!("test-generation-{number:06}")
}

/// Builds the project in `folder` (relative to the repository), unless this run did, and returns `<name>.wasm`.
///
/// A build can take minutes. Running tests get the other guests meanwhile.
fn built(folder: &str, name: &str) -> Bytes {
    type Guest = Arc<OnceLock<Bytes>>;
    static GUESTS: LazyLock<Mutex<HashMap<String, Guest>>> = LazyLock::new(Mutex::default);
    let guest = {
        let mut guests = GUESTS.lock().expect("no holder panics");
        guests.entry(folder.to_owned()).or_default().clone()
    };
    let make = || {
        build(
            &["build", "--target", "wasm32-wasip2"],
            folder,
            &format!("wasm32-wasip2/release/{name}.wasm"),
        )
    };
    guest.get_or_init(make).clone()
}

/// The counter built by `cargo component`, if that is installed.
pub fn counter_by_cargo_component() -> Option<Bytes> {
    let installed = clean_cargo().args(["component", "--version"]).output();
    let is_installed = installed.is_ok_and(|done| done.status.success());
    is_installed.then(|| {
        build(
            &["component", "build"],
            "guest-examples/counter",
            "wasm32-wasip1/release/counter.wasm",
        )
    })
}

/// A project elsewhere that uses the `target` folder of all guests, so its dependencies are built once. No other guest
/// is built while this value lives.
pub struct Project<'f> {
    folder: &'f Path,
    _lock: File,
}

impl<'f> Project<'f> {
    /// # Panics
    /// If the folder cannot be prepared.
    pub fn at(folder: &'f Path) -> Self {
        let (target, lock) = locked_target();
        symlink(target, folder.join("target")).expect("the project has no target folder yet");
        Self {
            folder,
            _lock: lock,
        }
    }

    /// Runs `cargo` as a user would, without any setting of its own, and returns its output.
    ///
    /// # Panics
    /// If it fails.
    pub fn cargo(&self, command: &[&str]) -> String {
        let mut cargo = clean_cargo();
        // tests of projects start a server
        cargo
            .args(command)
            .current_dir(self.folder)
            .env("OPRC_BINARY", oprc());
        let done = cargo.output().expect("cargo runs");
        let [out, err] =
            [&done.stdout, &done.stderr].map(|text| String::from_utf8_lossy(text).into_owned());
        assert!(
            done.status.success(),
            "cargo {} fails:\n{out}{err}",
            command.join(" ")
        );
        out + &err
    }
}

/// The target folder of all guests, and a lock on it: another clone may build its own counter.wasm at the same path.
/// The caller holds the lock from the build until the read, as scripts/guests does.
fn locked_target() -> (PathBuf, File) {
    let home = std::env::var_os("HOME").expect("HOME is set");
    let target = Path::new(&home).join(".cache/oprc/guests");
    fs::create_dir_all(&target).expect("the guests' target folder can be made");
    let lock = File::create(target.join(".oprc-tests.lock")).expect("the lock file opens");
    lock.lock().expect("the lock can be waited for");
    (target, lock)
}

/// Copies the target folder of all guests, for a test that builds guests in another place. Their dependencies are then compiled.
///
/// # Panics
/// If the copy fails.
pub fn copy_target(to: &Path) {
    account();
    let (target, _lock) = locked_target();
    fs::create_dir_all(to).expect("the copy's folder can be created");
    let parts = [".rustc_info.json", "release", "wasm32-wasip2"].map(|part| target.join(part));
    let copied = Command::new("cp")
        .arg("--archive")
        .args(parts)
        .arg(to)
        .status();
    assert!(
        copied.is_ok_and(|status| status.success()),
        "{} can be copied",
        target.display()
    );
}

/// Runs `cargo` with `command` in `folder`, and reads the built `file`.
fn build(command: &[&str], folder: &str, file: &str) -> Bytes {
    let (target, _lock) = locked_target();
    // Cargo does not distinguish the equal projects of several clones in one target folder. It would reuse what another
    // clone has built from other sources after this clone's last change.
    let source = File::options()
        .append(true)
        .open(root().join(folder).join("src/lib.rs"));
    source
        .and_then(|source| source.set_modified(SystemTime::now()))
        .expect("the source can be touched");
    let mut cargo = clean_cargo();
    cargo.args(command).args(["--release", "--locked"]);
    cargo
        .current_dir(root().join(folder))
        .env("CARGO_TARGET_DIR", &target)
        .env("CARGO_BUILD_BUILD_DIR", &target);
    let done = cargo.output().expect("cargo runs");
    assert!(
        done.status.success(),
        "{folder} does not build:\n{}",
        String::from_utf8_lossy(&done.stderr)
    );
    let file = target.join(file);
    fs::read(&file)
        .unwrap_or_else(|error| panic!("{}: {error}", file.display()))
        .into()
}

/// `cargo` as a user would run it: without the variables that the outer cargo set for this test.
fn clean_cargo() -> Command {
    let mut cargo = Command::new("cargo");
    for (name, _) in std::env::vars_os() {
        let text = name.to_string_lossy();
        let outer =
            text.starts_with("CARGO_") && !matches!(&*text, "CARGO_HOME" | "CARGO_NET_OFFLINE");
        if outer || text == "RUSTFLAGS" || text == "__CARGO_FIX_YOLO" {
            cargo.env_remove(name);
        }
    }
    cargo
}
