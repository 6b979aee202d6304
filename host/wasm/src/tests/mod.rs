//! Runs real components: the guests in `host/tests/guests`, built once for all tests, and small
//! ones in text format.

#![allow(clippy::unwrap_used, clippy::expect_used)]

mod async_components;
mod compatibility;
mod compilation;
mod copies;
mod declarations;
mod deploy;
mod files;
mod footprint;
mod hostile;
mod instance_reuse;
mod limits;
mod loaded_code;
mod logs;
mod map_object;
mod replays;
mod resources;
mod small_address_space;
mod spin_imports;
mod support;
mod types;
mod writes;

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use oprc_types::catalog::{ClassSettings, Method};
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassName, Digest};
use oprc_types::limits::{CPU_MS, WALL_MS};
use oprc_types::wire::PayloadForm;
use parking_lot::Mutex;

pub(crate) use self::map_object::MapObject;
pub(crate) use self::support::{call, compiler_in_this_process, upload};
use super::{CallContext, LoadPurpose, LoadedComponent, Runtime, RuntimeConfig};
use crate::limits::test_class;
use crate::value::CallOutput;

/// A runtime in its own directory.
struct Fixture {
    runtime: Runtime,
    dir: tempfile::TempDir,
}

impl Fixture {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        Self {
            runtime: runtime_in(dir.path()),
            dir,
        }
    }

    async fn load(&self, component: &[u8]) -> Result<Arc<LoadedComponent>, Problem> {
        let digest = upload(&self.runtime, component).await?;
        self.load_stored(&digest).await
    }

    async fn load_stored(&self, digest: &Digest) -> Result<Arc<LoadedComponent>, Problem> {
        self.runtime
            .load(digest, &class("Bench"), None, LoadPurpose::Deployment)
            .await
    }

    /// Loads a component in text format.
    async fn load_text(&self, text: &str) -> Result<Arc<LoadedComponent>, Problem> {
        self.load(&wat::parse_str(text).unwrap()).await
    }
}

impl LoadedComponent {
    /// Like [`Self::call`], with plain values.
    async fn call_on(
        &self,
        call: CallContext,
        object: MapObject,
    ) -> (Result<CallOutput, Problem>, MapObject) {
        let (result, object) = self.call(Arc::new(call), Box::new(object)).await;
        (result, *object)
    }
}

/// A runtime with 8 slots, and with this change of its settings.
fn fixture(change: impl FnOnce(&mut RuntimeConfig)) -> Fixture {
    let dir = tempfile::tempdir().unwrap();
    let mut config = RuntimeConfig::new(dir.path(), compiler_in_this_process());
    config.turns_max = 8;
    change(&mut config);
    let runtime = Runtime::new(&config).unwrap();
    Fixture { runtime, dir }
}

fn class(name: &str) -> ClassName {
    test_class(name)
}

/// The methods of a component whose manifest has this list `readonly`.
fn methods(component: &LoadedComponent, readonly: &[String]) -> Vec<Method> {
    let mut settings = ClassSettings {
        readonly: readonly.to_vec(),
        ..ClassSettings::default()
    };
    component.declare(&class("Bench"), &mut settings).unwrap().0
}

fn runtime_in(dir: &std::path::Path) -> Runtime {
    let config = RuntimeConfig::new(dir, compiler_in_this_process());
    Runtime::new(&RuntimeConfig {
        turns_max: 16,
        components_max: 4,
        ..config
    })
    .unwrap()
}

/// Loads the guest `guest-types`.
async fn types() -> (Fixture, Arc<LoadedComponent>) {
    let fixture = Fixture::new();
    let component = fixture.load(&guest("guest_types")).await.unwrap();
    (fixture, component)
}

/// Returns the component of the guest `guest_NAME` in `host/tests/guests/NAME`. It is built at its
/// first use.
pub(crate) fn guest(name: &str) -> Vec<u8> {
    static BUILT: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let mut built = BUILT.lock();
    if !built.contains(name) {
        let output = Command::new(root.join("scripts/guests"))
            .arg(name.replace("guest_", "host/tests/guests/"))
            // the settings of the build that runs this test are not for the guests
            .env_remove("RUSTFLAGS")
            .env_remove("RUSTC_BOOTSTRAP")
            .env_remove("CARGO_ENCODED_RUSTFLAGS")
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{errors}");
        built.insert(name.to_owned());
    }
    std::fs::read(root.join(format!("target/guests/{name}.wasm"))).unwrap()
}

/// Returns a call with ample time. A call with 16 MiB has exceeded the default `cpu_ms` in CI.
fn unhurried(method: &str) -> CallContext {
    let mut call = call("Bench", method).unwrap();
    call.limits.cpu_ms = CPU_MS.cap;
    call.limits.wall_ms = WALL_MS.cap;
    call.deadline += Duration::from_millis(WALL_MS.cap);
    call
}

/// Returns a call with a JSON body.
fn json(method: &str, body: &str) -> CallContext {
    CallContext {
        payload: Bytes::copy_from_slice(body.as_bytes()),
        ..unhurried(method)
    }
}

/// Returns a call that sends and accepts bytes.
fn raw(method: &str, body: &[u8]) -> CallContext {
    CallContext {
        payload: Bytes::copy_from_slice(body),
        form: PayloadForm::Raw,
        accept: PayloadForm::Raw,
        ..unhurried(method)
    }
}

async fn run(component: &LoadedComponent, call: CallContext) -> Result<CallOutput, Problem> {
    component.call_on(call, MapObject::default()).await.0
}

/// Returns the JSON result of a call.
async fn call_json(component: &LoadedComponent, method: &str, body: &str) -> String {
    let output = run(component, json(method, body))
        .await
        .unwrap_or_else(|problem| panic!("{method} {body}: {problem}"));
    assert_eq!(output.form, PayloadForm::Json);
    String::from_utf8(output.payload.unwrap_or_default().to_vec()).unwrap()
}

/// Returns the problem of a call that must fail with `code`.
async fn call_error(component: &LoadedComponent, call: CallContext, code: Code) -> Problem {
    let problem = run(component, call)
        .await
        .expect_err("the call should fail");
    assert_eq!(problem.kind(), code, "{problem}");
    problem
}
