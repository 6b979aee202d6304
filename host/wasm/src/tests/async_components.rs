//! Small components for the async engine. `tests/e2e/components/async_components.rs` runs one that
//! is built from Rust.

use oprc_types::catalog::ClassSettings;
use oprc_types::error::Code;

use super::deploy::rejection;
use super::hostile::unlimited;
use super::{Fixture, call_error, call_json, run, runtime_in};
use super::{compiler_in_this_process, upload};
use crate::{LoadPurpose, Runtime, RuntimeConfig};

/// Its method `run` has this body and these canonical options. `$return` passes the text at 16 as
/// its result.
fn async_method(body: &str, options: &str) -> String {
    format!(
        r#"(component
            (core module $memory (memory (export "memory") 1) (data (i32.const 8) "\10\00\00\00\02\00\00\00hi"))
            (core instance $memory (instantiate $memory))
            (alias core export $memory "memory" (core memory $bytes))
            (core func $return (canon task.return (result string) (memory $bytes)))
            (core module $m
                (import "host" "return" (func $task-return (param i32 i32)))
                (func $return (call $task-return (i32.const 16) (i32.const 2)))
                (func (export "run") (result i32) {body})
                (func (export "yield") (param i32 i32 i32) (result i32) (i32.const 1))
                (func (export "spin") (param i32) (loop (br 0))))
            (core instance $i (instantiate $m (with "host" (instance (export "return" (func $return))))))
            (func (export "run") async (result string) (canon lift (core func $i "run") (memory $bytes) {options})))"#
    )
}

const CALLBACK: &str = r#"async (callback (core func $i "yield"))"#;

#[tokio::test]
async fn code_on_disk_is_loaded_into_the_async_engine() {
    let fixture = Fixture::new();
    let text = async_method("(call $return) (i32.const 0)", CALLBACK);
    let component = wat::parse_str(text).unwrap();
    let digest = upload(&fixture.runtime, &component).await.unwrap();
    fixture.load_stored(&digest).await.unwrap();
    let restarted = runtime_in(fixture.dir.path());
    let holder = super::class("Bench");
    let loaded = restarted
        .load(&digest, &holder, None, LoadPurpose::Calls)
        .await;
    assert_eq!(call_json(&loaded.unwrap(), "run", "").await, r#""hi""#);
    assert!(restarted.usage().loads.contains(&("compiled", 0)));
}

#[tokio::test]
async fn team_needs_the_flag_for_the_async_engine() {
    let fixture = Fixture::new();
    let text = async_method("(call $return) (i32.const 0)", CALLBACK);
    let component = wat::parse_str(text).unwrap();
    let digest = upload(&fixture.runtime, &component).await.unwrap();
    let team = ClassSettings::of_team("Shop*").team();
    let class = super::class("Shop");
    let assert_denied = async |purpose| {
        let loaded = fixture.runtime.load(&digest, &class, team, purpose).await;
        let problem = loaded.err().unwrap();
        assert_eq!(problem.kind(), Code::Denied);
        assert!(problem.hint.contains("--allow-team-async"), "{problem}");
    };
    assert_denied(LoadPurpose::Deployment).await; // just compiled
    assert_denied(LoadPurpose::Calls).await; // on disk
    assert!(fixture.runtime.loaded(&digest).is_none());
    fixture.load_stored(&digest).await.unwrap();
    assert_denied(LoadPurpose::Deployment).await; // loaded for a class without a team

    let allowing = Runtime::new(&RuntimeConfig {
        turns_max: 16,
        allow_team_async: true,
        ..RuntimeConfig::new(fixture.dir.path(), compiler_in_this_process())
    })
    .unwrap();
    let loaded = allowing
        .load(&digest, &class, team, LoadPurpose::Calls)
        .await;
    assert_eq!(call_json(&loaded.unwrap(), "run", "").await, r#""hi""#);
}

#[tokio::test]
async fn result_past_the_limit_on_values_is_rejected() {
    let text = r#"(component
        (core module $memory (memory (export "memory") 17))
        (core instance $memory (instantiate $memory))
        (alias core export $memory "memory" (core memory $bytes))
        (core func $return (canon task.return (result (list u8)) (memory $bytes)))
        (core module $m
            (import "host" "return" (func $return (param i32 i32)))
            (func (export "run") (param i32) (result i32) (call $return (i32.const 0) (local.get 0)) (i32.const 0))
            (func (export "callback") (param i32 i32 i32) (result i32) unreachable))
        (core instance $i (instantiate $m (with "host" (instance (export "return" (func $return))))))
        (func (export "run") async (param "count" u32) (result (list u8))
            (canon lift (core func $i "run") (memory $bytes) async (callback (core func $i "callback")))))"#;
    let fixture = Fixture::new();
    let component = fixture.load_text(text).await.unwrap();
    run(&component, unlimited("[700000]")).await.unwrap();
    let mut call = unlimited("[1100000]");
    call.limits.payload_kib = 1;
    let problem = call_error(&component, call, Code::PayloadTooLarge).await;
    assert!(problem.detail.contains("too much data"), "{problem}");
}

#[tokio::test]
async fn imports_of_wasi_0_3_link_without_async() {
    let fixture = Fixture::new();
    let text = r#"(component
        (import "wasi:clocks/monotonic-clock@0.3.0" (instance $clock (export "get-resolution" (func (result u64)))))
        (core func $resolution (canon lower (func $clock "get-resolution")))
        (core module $m
            (import "host" "resolution" (func $resolution (result i64)))
            (func (export "run") (result i32) (i64.gt_u (call $resolution) (i64.const 0))))
        (core instance $i (instantiate $m (with "host" (instance (export "resolution" (func $resolution))))))
        (func (export "run") (result bool) (canon lift (core func $i "run"))))"#;
    let component = fixture.load_text(text).await.unwrap();
    assert_eq!(call_json(&component, "run", "").await, "true");
}

#[tokio::test]
async fn stream_or_future_in_a_signature_is_rejected() {
    for ty in ["stream", "future"] {
        let text = format!(
            r#"(component
                (core module $m (func (export "f") (param i32)))
                (core instance $i (instantiate $m))
                (func (export "take") async (param "data" ({ty} u8)) (canon lift (core func $i "f"))))"#
        );
        let (detail, hint) = rejection(&wat::parse_str(text).unwrap()).await;
        let expected = format!("the function `take` takes or returns a {ty}");
        assert!(detail.starts_with(&expected), "{detail}");
        assert!(hint.contains("HTTP handler"), "{hint}");
    }
}
