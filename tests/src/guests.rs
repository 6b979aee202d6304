//! The components under test. `scripts/guests` builds them from source, in a target folder that
//! outlives the clone.

use std::collections::HashMap;
use std::env;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, LazyLock, Mutex, OnceLock};
use std::time::SystemTime;

use bytes::Bytes;

use crate::binary::{as_user, oprc, root};
use crate::files::tool_dir;
use crate::requirements::require_program;

/// From `guest-examples`: the typed methods `increment` and `value`.
pub fn counter() -> Bytes {
    built("guest-examples/counter")
}

/// From `guest-examples`: typed methods that return `result<_, error>`.
pub fn account() -> Bytes {
    built("guest-examples/account")
}

/// From `guest-examples`: a generic handler.
pub fn kv() -> Bytes {
    built("guest-examples/kv")
}

/// From `guest-examples`: uses a timer, and a trigger in its manifest.
pub fn order() -> Bytes {
    built("guest-examples/order")
}

/// Of `guest-examples`: records the messages of triggers.
pub fn audit() -> Bytes {
    built("guest-examples/audit")
}

/// From `guest-examples`: functions without an object.
pub fn echo() -> Bytes {
    built("guest-examples/echo")
}

/// Of `tests/guests`: traps, exceeds limits and misuses imports on request.
pub fn prober() -> Bytes {
    built("tests/guests/prober")
}

/// From `tests/guests`: a private object with a task, a workflow and a socket, with the Rust SDK.
pub fn diary() -> Bytes {
    built("tests/guests/diary")
}

/// From `tests/guests`: calls other objects.
pub fn caller() -> Bytes {
    built("tests/guests/caller")
}

/// Of `tests/guests`: stores everything with `wasi:keyvalue`.
pub fn keeper() -> Bytes {
    built("tests/guests/keeper")
}

/// From `tests/guests`: sends messages, and records those that it receives.
pub fn mailer() -> Bytes {
    built("tests/guests/mailer")
}

/// From `tests/guests`: the class of the simulator.
pub fn ledger() -> Bytes {
    built("tests/guests/ledger")
}

/// The same in the edition `v2`.
pub fn ledger_v2() -> Bytes {
    replace_mark(&ledger(), "ledger-edition-v1", "ledger-edition-v2")
}

/// From `tests/guests`: has members, and an `authorize` that admits only them.
pub fn private_room() -> Bytes {
    built("tests/guests/private_room")
}

/// From `tests/guests`: exports resources, and functions of the same name in two interfaces.
pub fn purse() -> Bytes {
    built("tests/guests/purse")
}

/// From `tests/guests`: two interfaces with functions of the same names, an `authorize` and an HTTP
/// handler.
pub fn departments() -> Bytes {
    built("tests/guests/departments")
}

/// From `tests/guests`: runs programs that query and write several objects.
pub fn shelf() -> Bytes {
    built("tests/guests/shelf")
}

/// From `tests/guests`: declares a field of each type, and runs queries after its own writes.
pub fn product() -> Bytes {
    built("tests/guests/product")
}

/// From `tests/guests`: runs the steps of [`crate::scripted`].
pub fn scripted() -> Bytes {
    built("tests/guests/scripted")
}

/// From `tests/guests`: the four classes of [`crate::box_office`].
pub fn box_office() -> Bytes {
    built("tests/guests/box_office")
}

/// From `tests/guests`: tasks, requests and workflows with the Rust SDK, in the edition `v1`.
pub fn saga() -> Bytes {
    built("tests/guests/saga")
}

/// The same in the edition `v2`.
pub fn saga_v2() -> Bytes {
    replace_mark(&saga(), "saga-edition-v1", "saga-edition-v2")
}

/// From `tests/guests`: an HTTP handler that is built with the SDK of Spin.
pub fn spin_handler() -> Bytes {
    built("tests/guests/spin_handler")
}

/// From `tests/guests`: the same for WASI 0.3.
pub fn spin_async_handler() -> Bytes {
    built("tests/guests/spin_async_handler")
}

/// From `tests/guests`: an HTTP handler that is built with the SDK of wasmCloud.
pub fn wasmcloud_handler() -> Bytes {
    built("tests/guests/wasmcloud_handler")
}

/// From `tests/guests`: async methods and an HTTP handler for WASI 0.3.
pub fn waiter() -> Bytes {
    built("tests/guests/waiter")
}

/// From `tests/guests`: uses the crates `postgres` and `redis`.
pub fn drivers() -> Bytes {
    built("tests/guests/drivers")
}

/// From `tests/guests`: sends and serves HTTP requests.
pub fn web() -> Bytes {
    built("tests/guests/web")
}

/// Of `guest-examples`: an HTTP handler that writes requests into objects.
pub fn webhook() -> Bytes {
    built("guest-examples/webhook")
}

/// Of `tests/guests`: returns its argument, for every type.
pub fn types() -> Bytes {
    built("tests/guests/types")
}

/// From `tests/guests`: calls its own methods through typed imports.
pub fn typed_caller() -> Bytes {
    built("tests/guests/typed_caller")
}

/// From `tests/guests`: has each WIT type inside the others, for generators of clients.
pub fn every_type() -> Bytes {
    built("tests/guests/every_type")
}

/// From `tests/guests`: has the types of the Rust SDK that WIT lacks, for generators of clients.
pub fn sdk_types() -> Bytes {
    built("tests/guests/sdk_types")
}

/// From `tests/guests`: has the state version 2, and an upgrade hook.
pub fn upgrader() -> Bytes {
    built("tests/guests/upgrader")
}

/// From `tests/guests`: a class that declares its state, in the edition 1, 2 or 3.
pub fn bill(edition: u8) -> Bytes {
    let mark = |edition| format!("bill-edition-{edition}");
    replace_mark(&built("tests/guests/bill"), &mark(1), &mark(edition))
}

/// From `tests/guests`: has an expensive read-only method, in an edition from 0 to 9.
pub fn viewer(edition: u8) -> Bytes {
    let mark = |edition| format!("viewer-edition-{edition}");
    replace_mark(&built("tests/guests/viewer"), &mark(0), &mark(edition))
}

/// A class whose state declares initial values and orders.
pub fn initial_values() -> Bytes {
    built("tests/guests/initial_values")
}

/// A variant of the prober whose `generation` ends in `number`.
pub fn prober_generation(number: u32) -> Bytes {
    replace_mark(&prober(), &generation(0), &generation(number))
}

/// Makes other code without a build: replaces a text that occurs once with one of the same length.
fn replace_mark(component: &[u8], mark: &str, replacement: &str) -> Bytes {
    let places: Vec<_> = component
        .windows(mark.len())
        .enumerate()
        .filter(|(_, window)| *window == mark.as_bytes())
        .collect();
    assert_eq!(places.len(), 1, "the component has {mark} once");
    let mut component = component.to_vec();
    component[places[0].0..][..mark.len()].copy_from_slice(replacement.as_bytes());
    component.into()
}

/// The result of `generation` in that code.
pub fn generation(number: u32) -> String {
    format!("test-generation-{number:06}")
}

/// Builds the guest in `folder` (relative to the repository), unless this run did, and returns its
/// component.
///
/// A build can take minutes. Running tests get the other guests meanwhile.
fn built(folder: &str) -> Bytes {
    type Guest = Arc<OnceLock<Bytes>>;
    static GUESTS: LazyLock<Mutex<HashMap<String, Guest>>> = LazyLock::new(Mutex::default);
    let guest = {
        let mut guests = GUESTS.lock().expect("no holder panics");
        guests.entry(folder.to_owned()).or_default().clone()
    };
    let make = || {
        let name = folder.rsplit('/').next().unwrap_or(folder);
        let mut script = as_user(source().join("scripts/guests"));
        script.arg(folder);
        output_of(script, &source().join(format!("target/guests/{name}.wasm")))
    };
    guest.get_or_init(make).clone()
}

/// The tree with the source and the SDKs of the guests: this repository, unless
/// `OPRC_GUEST_SOURCE` names a copy of an earlier release.
pub fn source() -> PathBuf {
    env::var_os("OPRC_GUEST_SOURCE").map_or_else(|| root().to_owned(), PathBuf::from)
}

/// The counter built by `cargo component`.
///
/// # Panics
/// If that is not installed, or the build fails.
pub fn counter_by_cargo_component() -> Bytes {
    require_program("cargo-component", &["--version"]);
    let (target, _lock) = locked_target();
    let folder = root().join("guest-examples/counter");
    touch_source(&folder);
    let mut cargo = cargo();
    cargo
        .args(["component", "build", "--release", "--locked"])
        .current_dir(folder)
        .env("CARGO_TARGET_DIR", &target)
        .env("CARGO_BUILD_BUILD_DIR", &target);
    output_of(cargo, &target.join("wasm32-wasip1/release/counter.wasm"))
}

/// Cargo does not tell clones or projects of the same name apart, so it would reuse what it has
/// built from other source.
fn touch_source(project: &Path) {
    let source = File::options()
        .append(true)
        .open(project.join("src/lib.rs"));
    source
        .and_then(|source| source.set_modified(SystemTime::now()))
        .expect("the source can be touched");
}

/// Cargo as a user runs it. cargo-component asks the first rustc in PATH for its targets.
fn cargo() -> Command {
    let path = env::var_os("PATH").expect("PATH is set");
    let folders = [wasm_sysroot().join("bin")].into_iter();
    let folders = env::join_paths(folders.chain(env::split_paths(&path)));
    let mut cargo = as_user("cargo");
    cargo.env("PATH", folders.expect("no folder has a colon"));
    cargo
}

/// The sysroot of `scripts/wasm-targets`. It exists only if rustup could not add the WebAssembly
/// targets.
fn wasm_sysroot() -> PathBuf {
    root().join(".cargo/wasm-sysroot")
}

/// Lets Cargo find the WebAssembly targets for the projects in `folder`, which is outside the
/// repository.
///
/// # Panics
/// If the folder is not writable.
pub fn provide_wasm_targets(folder: &Path) {
    if let Ok(settings) = fs::read(wasm_sysroot().join("config.toml")) {
        fs::create_dir_all(folder.join(".cargo"))
            .and_then(|()| fs::write(folder.join(".cargo/config.toml"), settings))
            .expect("the folder is writable");
    }
}

/// A project elsewhere that uses the `target` folder of all guests, so its dependencies are built
/// once. No other guest is built while this value lives.
pub struct Project<'f> {
    folder: &'f Path,
    _lock: File,
}

impl<'f> Project<'f> {
    /// # Panics
    /// If the folder cannot be prepared.
    pub fn at(folder: &'f Path) -> Self {
        let (target, lock) = locked_target();
        touch_source(folder);
        provide_wasm_targets(folder);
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
        let mut cargo = cargo();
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

/// The target folder of all guests, and a lock on it: another clone may build its own counter.wasm
/// at the same path. The caller holds the lock from the build until the read, as scripts/guests
/// does.
fn locked_target() -> (PathBuf, File) {
    let target = tool_dir("guests").expect("the user has a home directory");
    fs::create_dir_all(&target).expect("the guests' target folder can be made");
    let lock = File::create(target.join(".oprc-tests.lock")).expect("the lock file opens");
    lock.lock().expect("the lock can be waited for");
    (target, lock)
}

/// Runs a build, and reads the `file` that it makes.
fn output_of(mut build: Command, file: &Path) -> Bytes {
    let done = build.output().expect("the build starts");
    assert!(
        done.status.success(),
        "{build:?} fails:\n{}",
        String::from_utf8_lossy(&done.stderr)
    );
    fs::read(file)
        .unwrap_or_else(|error| panic!("{}: {error}", file.display()))
        .into()
}
