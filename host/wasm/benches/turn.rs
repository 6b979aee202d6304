//! Measures the overhead of a turn: a fresh instance and one call, also with calls of an import.
//!
//! Run it with `cargo bench -p oprc-wasm`. The `empty` component is a minimal one in text format.
//! `rust` is the guest `host/tests/guests/empty`. The component with WASI imports is
//! `host/tests/guests/types`.

#![allow(clippy::unwrap_used, reason = "a bench stops at the first failure")]

#[path = "../src/tests/support.rs"]
mod support;

use std::path::Path;
use std::process::Command;

use bytes::Bytes;
use criterion::{Criterion, criterion_group, criterion_main};
use oprc_types::error::Problem;
use oprc_types::id::{ClassName, FieldKey, ObjectId};
use oprc_types::wire::PayloadForm;
use oprc_wasm::{LoadPurpose, ObjectAccess, RuntimeConfig};
use tokio::runtime::Runtime;

const EMPTY: &str = r#"(component
    (core module $m (memory 1) (func (export "f")))
    (core instance $i (instantiate $m))
    (func (export "noop") (canon lift (core func $i "f"))))"#;

/// Builds the guest in `host/tests/guests/<name>`, and returns its component.
fn rust_guest(name: &str) -> Vec<u8> {
    let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let status = Command::new(root.join("scripts/guests"))
        .arg(format!("host/tests/guests/{name}"))
        .status();
    assert!(status.unwrap().success(), "the guest does not build");
    std::fs::read(root.join(format!("target/guests/guest_{name}.wasm"))).unwrap()
}

/// An object in which every field has the same value.
#[derive(Clone)]
struct Object(ClassName, ObjectId);

impl ObjectAccess for Object {
    fn object(&self) -> Option<(&ClassName, &ObjectId)> {
        Some((&self.0, &self.1))
    }

    fn get(&mut self, _: &FieldKey) -> Result<Option<Bytes>, Problem> {
        Ok(Some(Bytes::from_static(b"41")))
    }
}

/// A call that is measured.
struct Case {
    name: &'static str,
    method: &'static str,
    payload: Bytes,
    raw: bool,
}

fn measure(
    criterion: &mut Criterion,
    runtime: &Runtime,
    dir: &Path,
    component: &[u8],
    cases: &[Case],
) {
    let object = Object(
        ClassName::parse("Bench").unwrap(),
        ObjectId::parse("object").unwrap(),
    );
    let config = RuntimeConfig::new(dir, support::compiler_in_this_process());
    let wasm = oprc_wasm::Runtime::new(&config).unwrap();
    let digest = runtime.block_on(support::upload(&wasm, component)).unwrap();
    let component = runtime
        .block_on(wasm.load(&digest, &object.0, None, LoadPurpose::Calls))
        .unwrap();
    for Case {
        name,
        method,
        payload,
        raw,
    } in cases
    {
        let mut call = support::call("Bench", method).unwrap();
        call.deadline += std::time::Duration::from_hours(1);
        call.payload = payload.clone();
        if *raw {
            call.form = PayloadForm::Raw;
            call.accept = PayloadForm::Raw;
        }
        criterion.bench_function(name, |bencher| {
            bencher.iter(|| {
                runtime
                    .block_on(component.call(call.clone().into(), Box::new(object.clone())))
                    .0
                    .unwrap()
            });
        });
    }
}

fn json(name: &'static str, method: &'static str, payload: &'static str) -> Case {
    Case {
        name,
        method,
        payload: Bytes::from_static(payload.as_bytes()),
        raw: false,
    }
}

fn turns(criterion: &mut Criterion) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let dir = tempfile::tempdir().unwrap();
    let empty = wat::parse_str(EMPTY).unwrap();
    measure(
        criterion,
        &runtime,
        &dir.path().join("empty"),
        &empty,
        &[json("empty: noop", "noop", "")],
    );
    // an async type selects the async engine
    let empty = EMPTY.replacen("(component", "(component (type (func async))", 1);
    measure(
        criterion,
        &runtime,
        &dir.path().join("async"),
        &wat::parse_str(empty).unwrap(),
        &[json("empty in the async engine: noop", "noop", "")],
    );
    let rust = rust_guest("empty");
    let cases = [
        json("rust: noop", "noop", ""),
        json("rust: add by name", "add", "{\"a\":40,\"b\":2}"),
        Case {
            name: "rust: echo 100 bytes raw",
            method: "echo",
            payload: Bytes::from(vec![7; 100]),
            raw: true,
        },
        Case {
            name: "rust: echo 64 KiB raw",
            method: "echo",
            payload: Bytes::from(vec![7; 64 * 1024]),
            raw: true,
        },
        json("rust: no fields.get", "reads", "[0]"),
        json("rust: 1 fields.get", "reads", "[1]"),
        json("rust: 1000 fields.get", "reads", "[1000]"),
    ];
    measure(criterion, &runtime, &dir.path().join("rust"), &rust, &cases);
    let large = rust_guest("types");
    measure(
        criterion,
        &runtime,
        &dir.path().join("large"),
        &large,
        &[json("rust with WASI imports: noop", "nothing", "")],
    );
}

criterion_group!(benches, turns);
criterion_main!(benches);
