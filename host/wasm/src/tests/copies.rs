//! The limits on what the host copies from and for a guest.

use oprc_types::error::{Code, Execution};
use oprc_types::limits::{FIELD_KEY_BYTES_MAX, KIB, MIB};
use oprc_types::manifest::Manifest;

use super::hostile::unlimited;
use super::{Fixture, MapObject, call_error, run};
use crate::LoadedComponent;
use crate::limits::CallPermit;

/// A component whose method `run` has this signature. Its memory has a list of 64 KiB of zeros at
/// the address 0.
fn component(signature: &str, core_params: &str) -> String {
    format!(
        r#"(component
            (core module $m
                (memory (export "memory") 32)
                (data (i32.const 0) "\00\00\01\00\00\00\01\00")
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))
                (func (export "run") (param {core_params}) (result i32) (i32.const 0))
                (func (export "post") (param i32)))
            (core instance $i (instantiate $m))
            (alias core export $i "memory" (core memory $bytes))
            (alias core export $i "realloc" (core func $realloc))
            (alias core export $i "post" (core func $post))
            (func (export "run") {signature}
                (canon lift (core func $i "run") (memory $bytes) (realloc $realloc) (post-return $post))))"#
    )
}

/// Takes memory until the class has between `mib - 1` and `mib` MiB left, whatever the size of the
/// machine.
fn fill_quota(component: &LoadedComponent, mib: usize) -> CallPermit {
    let call = unlimited("");
    let permit = || component.limits.permits.acquire(&call, 1).unwrap();
    let mut full = permit();
    let mut bytes = 0;
    while permit().grow_to(mib * MIB).is_ok() {
        bytes += MIB;
        full.grow_to(bytes).unwrap();
    }
    full
}

#[tokio::test]
async fn bytes_in_json_need_memory_of_their_class() {
    let fixture = Fixture::new();
    let signature = r#"(param "a" (list u8)) (result (list u8))"#;
    let text = component(signature, "i32 i32");
    let component = fixture.load_text(&text).await.unwrap();
    // the decoder has a value of 48 bytes for each of the 384 KiB
    let body = format!(r#"["{}"]"#, "A".repeat(512 * KIB));
    let full = fill_quota(&component, 9);
    let problem = call_error(&component, unlimited(&body), Code::Overloaded).await;
    assert_eq!(problem.execution(), Execution::NotRun);
    drop(full);
    run(&component, unlimited(&body)).await.unwrap();
    assert_eq!(fixture.runtime.usage().memory.in_use, 0);
}

#[tokio::test]
async fn call_without_a_slot_is_not_decoded() {
    let fixture = Fixture::new();
    let text = component("(result (list u8))", "");
    let component = fixture.load_text(&text).await.unwrap();
    let problem = call_error(&component, unlimited("?"), Code::Invalid).await;
    assert_eq!(problem.execution(), Execution::NotRun);
    let take = || component.limits.permits.acquire(&unlimited(""), 1).ok();
    let _slots: Vec<_> = std::iter::from_fn(take).collect();
    call_error(&component, unlimited("?"), Code::Overloaded).await;
}

#[tokio::test]
async fn arguments_of_all_schedules_have_one_limit() {
    let fixture = Fixture::new();
    let signature = r#"(param "a" (list $wide)) (result (list u8))"#;
    let types = format!(
        r#"(component (type $r (record (field "{}" (option u8)))) (export $wide "wide" (type $r))"#,
        "n".repeat(60_000)
    );
    let text = component(signature, "i32 i32").replacen("(component", &types, 1);
    let component = fixture.load_text(&text).await.unwrap();
    // each schedule takes 6 MB
    let check = |schedules| {
        let items = ["{}"; 100].join(",");
        let schedule = |n| {
            format!(
                "[[class.schedule]]\nname = \"s{n}\"\ncron = \"* * * * *\"\nfunction = \"run\"\narguments = [[{items}]]\n"
            )
        };
        let manifest: String = (0..schedules).map(schedule).collect();
        component.check_calls(
            &super::class("Bench"),
            &Manifest::parse(&manifest).unwrap().settings,
        )
    };
    check(1).unwrap();
    assert_eq!(check(2).unwrap_err().kind(), Code::PayloadTooLarge);
}

/// A component whose method passes 1,000 keys in UTF-16 to a function of `wasi:keyvalue/batch`.
/// The first key is `count`. The others have `key_chars` characters, and share their memory.
fn batch_caller(function: &str, key_chars: usize) -> String {
    let key = r"k\00".repeat(key_chars);
    format!(
        r#"(component
            (import "wasi:keyvalue/store@0.2.0-draft2" (instance $store
                (export "bucket" (type $bucket (sub resource)))
                (type $cases (variant (case "no-such-store") (case "access-denied") (case "other" string)))
                (export "error" (type $error (eq $cases)))
                (export "open" (func (param "identifier" string) (result (result (own $bucket) (error $error)))))))
            (alias export $store "bucket" (type $bucket))
            (alias export $store "error" (type $error))
            (import "wasi:keyvalue/batch@0.2.0-draft2" (instance $batch
                (export "bucket" (type $b (eq $bucket)))
                (export "error" (type $e (eq $error)))
                (export "get-many" (func (param "bucket" (borrow $b)) (param "keys" (list string))
                    (result (result (list (tuple string (option (list u8)))) (error $e)))))
                (export "delete-many" (func (param "bucket" (borrow $b)) (param "keys" (list string)) (result (result (error $e)))))))
            (core module $memory
                (memory (export "memory") 32)
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 65536)))
            (core instance $memory (instantiate $memory))
            (alias core export $memory "memory" (core memory $bytes))
            (alias core export $memory "realloc" (core func $realloc))
            (core func $open (canon lower (func $store "open") (memory $bytes) (realloc $realloc)))
            (core func $call (canon lower (func $batch "{function}") string-encoding=utf16 (memory $bytes) (realloc $realloc)))
            (core module $m
                (import "host" "memory" (memory 1))
                (import "host" "open" (func $open (param i32 i32 i32)))
                (import "host" "call" (func $call (param i32 i32 i32 i32)))
                (data (i32.const 0) "c\00o\00u\00n\00t\00")
                (data (i32.const 16384) "{key}")
                (func (export "run") (local $at i32)
                    (i32.store (i32.const 1028) (i32.const 5))
                    (loop $next
                        (i32.store offset=1032 (local.get $at) (i32.const 16384))
                        (i32.store offset=1036 (local.get $at) (i32.const {key_chars}))
                        (br_if $next (i32.lt_u (local.tee $at (i32.add (local.get $at) (i32.const 8))) (i32.const 7992))))
                    (call $open (i32.const 0) (i32.const 0) (i32.const 128))
                    (call $call (i32.load (i32.const 132)) (i32.const 1024) (i32.const 1000) (i32.const 128))))
            (core instance $i (instantiate $m (with "host" (instance
                (export "memory" (memory $bytes)) (export "open" (func $open)) (export "call" (func $call))))))
            (func (export "run") (canon lift (core func $i "run"))))"#
    )
}

#[tokio::test]
async fn deletion_begins_only_if_all_keys_are_valid() {
    let fixture = Fixture::new();
    for (key_chars, remaining) in [(FIELD_KEY_BYTES_MAX, 0), (FIELD_KEY_BYTES_MAX + 1, 1)] {
        let text = batch_caller("delete-many", key_chars);
        let component = fixture.load_text(&text).await.unwrap();
        let (result, object) = component.call_on(unlimited(""), MapObject::default()).await;
        result.unwrap();
        assert_eq!(object.map.len(), remaining, "{key_chars}");
    }
}

#[tokio::test]
async fn buffered_writes_need_memory_of_their_class() {
    let (_fixture, component) = super::types().await;
    let _full = fill_quota(&component, 9);
    let mut object = MapObject::default();
    object.map.insert("k".into(), vec![0; 9 * MIB].into());
    let increment = || super::json("increment", "[1]");
    let (result, _) = component.call_on(increment(), object).await;
    assert_eq!(result.unwrap_err().kind(), Code::Overloaded);
    run(&component, increment()).await.unwrap();
}
