//! What the host copies from and for a guest counts for its class, while the guest keeps the host from freeing it.

use bytes::Bytes;
use futures::FutureExt as _;
use oprc_types::error::{Code, Execution};
use oprc_types::limits::{FIELD_KEY_BYTES_MAX, KIB, MIB};
use oprc_types::manifest::Manifest;

use super::hostile::unlimited;
use super::{Fixture, MapObject, call_error, class, run};
use crate::fairness::Share;
use crate::wasm::engine_config::STACK_BYTES;
use crate::wasm::{CallContext, LoadedComponent};

/// The memory of the components in this file.
const GUEST_BYTES: usize = 32 * 64 * KIB;

/// A component whose method `run` has this signature. Its memory has a list of 64 KiB of zeros at the address 0.
fn component(signature: &str, core_params: &str, body: &str, post_return: &str) -> String {
    format!(
        r#"(component
            (core module $m
                (memory (export "memory") 32)
                (data (i32.const 0) "\00\00\01\00\00\00\01\00")
                (func (export "realloc") (param i32 i32 i32 i32) (result i32) (i32.const 1024))
                (func (export "run") (param {core_params}) (result i32) {body} (i32.const 0))
                (func (export "post") (param i32) {post_return}))
            (core instance $i (instantiate $m))
            (alias core export $i "memory" (core memory $bytes))
            (alias core export $i "realloc" (core func $realloc))
            (alias core export $i "post" (core func $post))
            (func (export "run") {signature}
                (canon lift (core func $i "run") (memory $bytes) (realloc $realloc) (post-return $post))))"#
    )
}

const SPIN: &str = "(loop (br 0))";

/// Returns the memory that the class uses besides the stack, after its turn was interrupted many times.
pub(super) async fn memory_of_spinning(
    fixture: &Fixture,
    component: &LoadedComponent,
    call: CallContext,
    object: MapObject,
) -> usize {
    let mut turn = component.call(call, object).boxed();
    // more often than the turn passes a check before it spins
    for _ in 0..120 {
        let ended = (&mut turn).now_or_never();
        assert!(ended.is_none(), "{:?}", ended.map(|(result, _)| result));
        tokio::task::yield_now().await; // a busy turn gets its permit from another task
    }
    fixture.runtime.usage().memory_bytes - STACK_BYTES
}

/// Takes memory until the class has between 8 and 9 MiB left, whatever the size of the machine.
fn fill_share(component: &LoadedComponent) -> Share {
    let mut share = component.limits.memory.share(class("Bench"), 0);
    while share.another().grow(9 * MIB).is_ok() {
        share.grow(MIB).unwrap();
    }
    share
}

#[tokio::test]
async fn result_counts_while_post_return_runs() {
    let fixture = Fixture::new();
    for (signature, core_params, body, bytes) in [
        ("(result string)", "", "", 80 * MIB),
        ("(result (list u32))", "", "", 88 * MIB),
        (
            r#"(param "a" (list u8)) (result (list u8))"#,
            "i32 i32",
            r#"["AA=="]"#,
            2 * GUEST_BYTES,
        ),
    ] {
        let text = component(signature, core_params, "", SPIN);
        let component = fixture.load_text(&text).await.unwrap();
        let used =
            memory_of_spinning(&fixture, &component, unlimited(body), MapObject::default()).await;
        assert_eq!(used - GUEST_BYTES, bytes, "{signature}");
        assert_eq!(fixture.runtime.usage().memory_bytes, 0);
    }
}

#[tokio::test]
async fn result_does_not_count_before_the_method_returns() {
    let fixture = Fixture::new();
    let params = r#"(param "a" (list string)) (param "b" (option (tuple string (list u8))))"#;
    let arguments = r#"["", "\u00e9"], ["x", "AAAA"]"#;
    // the parameters are 7 core values, and more than 16 are passed in memory
    for (numbers, core_params) in [(9, 16), (10, 1)] {
        let tuple = "u8 ".repeat(numbers);
        let signature = format!(r#"{params} (param "c" (tuple {tuple})) (result (list u8))"#);
        let core_params = "i32 ".repeat(core_params);
        let body = format!("[{arguments}, {:?}]", vec![0; numbers]);
        let text = component(&signature, &core_params, SPIN, "");
        let spinning = fixture.load_text(&text).await.unwrap();
        let used =
            memory_of_spinning(&fixture, &spinning, unlimited(&body), MapObject::default()).await;
        assert!(used < GUEST_BYTES + MIB, "{numbers}: {used}");
        let text = component(&signature, &core_params, "", "");
        let returning = fixture.load_text(&text).await.unwrap();
        run(&returning, unlimited(&body)).await.unwrap();
    }
}

#[tokio::test]
async fn class_without_memory_gets_its_result_and_no_time_in_post_return() {
    let fixture = Fixture::new();
    let text = component("(result (list u8))", "", "", SPIN);
    let component = fixture.load_text(&text).await.unwrap();
    let _full = fill_share(&component);
    let mut call = unlimited("");
    call.limits.cpu_ms = 10_000;
    let output = run(&component, call).await.unwrap();
    assert!(output.payload.unwrap().len() > 64 * KIB);
}

#[tokio::test]
async fn large_result_needs_memory_of_its_class() {
    let fixture = Fixture::new();
    // the engine counts 96 bytes for each item, and they take 240
    let body = "(i32.store (i32.const 4) (i32.const 250000))";
    let text = component("(result (list (tuple u8)))", "", body, "");
    let component = fixture.load_text(&text).await.unwrap();
    let full = fill_share(&component);
    call_error(&component, unlimited(""), Code::Overloaded).await;
    drop(full);
    run(&component, unlimited("")).await.unwrap();
}

#[tokio::test]
async fn bytes_in_json_need_memory_of_their_class() {
    let fixture = Fixture::new();
    let signature = r#"(param "a" (list u8)) (result (list u8))"#;
    let text = component(signature, "i32 i32", "", "");
    let component = fixture.load_text(&text).await.unwrap();
    // the decoder has a value of 48 bytes for each of the 384 KiB
    let body = format!(r#"["{}"]"#, "A".repeat(512 * KIB));
    let full = fill_share(&component);
    let problem = call_error(&component, unlimited(&body), Code::Overloaded).await;
    assert_eq!(problem.execution(), Execution::NotRun);
    drop(full);
    run(&component, unlimited(&body)).await.unwrap();
    assert_eq!(fixture.runtime.usage().memory_bytes, 0);
}

#[tokio::test]
async fn call_without_a_place_is_not_decoded() {
    let fixture = Fixture::new();
    let text = component("(result (list u8))", "", "", "");
    let component = fixture.load_text(&text).await.unwrap();
    let problem = call_error(&component, unlimited("?"), Code::Invalid).await;
    assert_eq!(problem.execution(), Execution::NotRun);
    let take = || component.limits.places.take(&class("Bench")).ok();
    let _places: Vec<_> = std::iter::from_fn(take).collect();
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
    let text = component(signature, "i32 i32", "", "").replacen("(component", &types, 1);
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
        component.check_calls(&Manifest::parse(&manifest).unwrap().settings)
    };
    check(1).unwrap();
    assert_eq!(check(2).unwrap_err().kind(), Code::PayloadTooLarge);
}

/// Its method reads the field `k` 16 times at once. Its allocator never returns.
const READER: &str = r#"(component
    (import "oprc:odgm/fields@0.1.0" (instance $fields
        (export "get-many" (func (param "keys" (list string)) (result (list (option (list u8))))))))
    (core module $memory
        (memory (export "memory") 32)
        (data (i32.const 0) "k")
        (func (export "realloc") (param i32 i32 i32 i32) (result i32) (loop (br 0)) (i32.const 0)))
    (core instance $memory (instantiate $memory))
    (alias core export $memory "memory" (core memory $bytes))
    (alias core export $memory "realloc" (core func $realloc))
    (core func $get (canon lower (func $fields "get-many") (memory $bytes) (realloc $realloc)))
    (core module $m
        (import "host" "get" (func $get (param i32 i32 i32)))
        (import "host" "memory" (memory 1))
        (data (i32.const 8) "KEYS")
        (func (export "run") (call $get (i32.const 8) (i32.const 16) (i32.const 256))))
    (core instance $i (instantiate $m
        (with "host" (instance (export "get" (func $get)) (export "memory" (memory $bytes))))))
    (func (export "run") (canon lift (core func $i "run"))))"#;

#[tokio::test]
async fn result_of_an_import_counts_while_the_guest_allocates_for_it() {
    let fixture = Fixture::new();
    let text = READER.replace("KEYS", &r"\00\00\00\00\01\00\00\00".repeat(16));
    let component = fixture.load_text(&text).await.unwrap();
    let mut object = MapObject::default();
    object.map.insert("k".into(), Bytes::from(vec![0; MIB]));
    let used = memory_of_spinning(&fixture, &component, unlimited(""), object).await;
    assert!(used - GUEST_BYTES > 15 * MIB, "{used}");
}

/// A component whose method passes 1,000 keys in UTF-16 to a function of `wasi:keyvalue/batch`, and then runs `then`.
/// The first key is `count`. The others have `key_chars` characters, and share their memory.
fn batch_caller(function: &str, key_chars: usize, then: &str) -> String {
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
                    (call $call (i32.load (i32.const 132)) (i32.const 1024) (i32.const 1000) (i32.const 128))
                    {then}))
            (core instance $i (instantiate $m (with "host" (instance
                (export "memory" (memory $bytes)) (export "open" (func $open)) (export "call" (func $call))))))
            (func (export "run") (canon lift (core func $i "run"))))"#
    )
}

#[tokio::test]
async fn deletion_begins_only_if_all_keys_are_valid() {
    let fixture = Fixture::new();
    for (key_chars, remaining) in [(FIELD_KEY_BYTES_MAX, 0), (FIELD_KEY_BYTES_MAX + 1, 1)] {
        let text = batch_caller("delete-many", key_chars, "");
        let component = fixture.load_text(&text).await.unwrap();
        let (result, object) = component.call(unlimited(""), MapObject::default()).await;
        result.unwrap();
        assert_eq!(object.map.len(), remaining, "{key_chars}");
    }
}

#[tokio::test]
async fn keys_of_a_batch_count_with_their_spare_capacity() {
    let fixture = Fixture::new();
    for function in ["get-many", "delete-many"] {
        // the decoder doubles its buffer, so each key takes 256 bytes
        let text = batch_caller(function, 129, SPIN);
        let component = fixture.load_text(&text).await.unwrap();
        let used =
            memory_of_spinning(&fixture, &component, unlimited(""), MapObject::default()).await;
        assert!(used - GUEST_BYTES >= 192 * KIB, "{function}: {used}");
    }
}
