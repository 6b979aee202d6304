//! The engine's time for a value grows with the cases of its type, so a copy has fewer values of such types.

use oprc_types::error::Code;
use wasmtime::component::Val;

use super::hostile::unlimited;
use super::{Fixture, call_error, run};
use crate::wasm::CallContext;
use crate::wasm::result_memory::UNTYPED_IMPORT_BYTES;
use crate::wasm::spin_imports::EXAMINED_PARTS_MAX;

/// The limit of a copy with 10,000 cases for each value.
const LOWEST_FUEL: usize = 25_000 * size_of::<Val>();
/// The memory of the components has only zeros, so each item is the first case. Its name counts too.
const ITEM_FUEL: usize = size_of::<Val>() + "c0".len();

const MEMORY: &str = r#"
    (core module $memory (memory (export "memory") 32))
    (core instance $memory (instantiate $memory))
    (alias core export $memory "memory" (core memory $bytes))"#;

/// An `enum`, a `variant` or `flags` with this many names.
fn type_with(kind: &str, names: usize) -> String {
    let names = (0..names).map(|n| match kind {
        "variant" => format!(r#"(case "c{n}")"#),
        _ => format!(r#""c{n}""#),
    });
    format!("({kind} {})", names.collect::<Vec<_>>().join(" "))
}

/// Its method returns a list of `count` items of this type.
fn returning(item: &str) -> String {
    format!(
        r#"(component {MEMORY}
            (type $definition {item})
            (export $item "item" (type $definition))
            (core module $m
                (import "host" "memory" (memory 1))
                (func (export "run") (param i32) (result i32)
                    (i32.store (i32.const 0) (i32.const 8))
                    (i32.store (i32.const 4) (local.get 0))
                    (i32.const 0)))
            (core instance $i (instantiate $m (with "host" (instance $memory))))
            (func (export "run") (param "count" u32) (result (list $item))
                (canon lift (core func $i "run") (memory $bytes))))"#
    )
}

/// Like [`returning`], with an `async func`.
fn returning_async(item: &str) -> String {
    format!(
        r#"(component {MEMORY}
            (type $definition {item})
            (export $item "item" (type $definition))
            (core func $return (canon task.return (result (list $item)) (memory $bytes)))
            (core module $m
                (import "host" "return" (func $return (param i32 i32)))
                (func (export "run") (param i32) (result i32) (call $return (i32.const 0) (local.get 0)) (i32.const 0))
                (func (export "callback") (param i32 i32 i32) (result i32) unreachable))
            (core instance $i (instantiate $m (with "host" (instance (export "return" (func $return))))))
            (func (export "run") async (param "count" u32) (result (list $item))
                (canon lift (core func $i "run") (memory $bytes) async (callback (core func $i "callback")))))"#
    )
}

/// Its method passes a list of `count` items of this type to Spin. `unused` has further exports of the interface.
fn passing_to_spin(item: &str, unused: &str) -> String {
    format!(
        r#"(component
            (import "spin:mqtt/mqtt@3.0.0" (instance $spin
                (type $definition {item})
                (export "item" (type $item (eq $definition)))
                (export "send" (func (param "items" (list $item))))
                {unused}))
            {MEMORY}
            (core func $send (canon lower (func $spin "send") (memory $bytes)))
            (core module $m
                (import "host" "send" (func $send (param i32 i32)))
                (func (export "run") (param i32) (call $send (i32.const 0) (local.get 0))))
            (core instance $i (instantiate $m (with "host" (instance (export "send" (func $send))))))
            (func (export "run") (param "count" u32) (canon lift (core func $i "run"))))"#
    )
}

fn call(count: usize) -> CallContext {
    unlimited(&format!("[{count}]"))
}

#[tokio::test]
async fn result_past_the_limit_for_its_cases_is_rejected() {
    let fixture = Fixture::new();
    for kind in ["enum", "variant"] {
        let item = type_with(kind, 10_000);
        for text in [returning(&item), returning_async(&item)] {
            let component = fixture.load_text(&text).await.unwrap();
            let items_max = LOWEST_FUEL / ITEM_FUEL;
            run(&component, call(items_max)).await.unwrap();
            let problem = call_error(&component, call(items_max + 1), Code::PayloadTooLarge).await;
            let limit = format!("limit it to {LOWEST_FUEL} bytes");
            assert!(problem.hint.contains(&limit), "{problem}");
        }
    }
}

#[tokio::test]
async fn result_past_the_limit_for_its_flags_is_rejected() {
    let fixture = Fixture::new();
    let text = returning(&type_with("flags", 32));
    let component = fixture.load_text(&text).await.unwrap();
    run(&component, call(244_140)).await.unwrap();
    call_error(&component, call(244_141), Code::PayloadTooLarge).await;
}

#[tokio::test]
async fn list_of_countries_can_fill_the_default_payload() {
    let fixture = Fixture::new();
    let text = returning(&type_with("enum", 250));
    let component = fixture.load_text(&text).await.unwrap();
    let output = run(&component, call(209_715)).await.unwrap();
    assert_eq!(output.payload.unwrap().len(), oprc_types::limits::MIB);
}

#[tokio::test]
async fn arguments_for_spin_past_the_limit_for_their_cases_are_rejected() {
    let fixture = Fixture::new();
    // the three parameters and the item of the list are 4 parts
    let with_parts = |parts: usize| {
        let rows = "$row ".repeat((parts - 4) / 1_000);
        let rest = "u8 ".repeat((parts - 4) % 1_000);
        let unused = format!(
            r#"(export "connection" (type $connection (sub resource)))
            (export "close" (func (param "self" (borrow $connection))))
            (type $row (tuple {}))
            (export "unused" (func (param "table" (tuple {rows} {rest}))))"#,
            "u8 ".repeat(999)
        );
        passing_to_spin(&type_with("enum", 2), &unused)
    };
    for (text, fuel) in [
        (passing_to_spin(&type_with("enum", 10_000), ""), LOWEST_FUEL),
        (
            passing_to_spin(&type_with("variant", 10_000), ""),
            LOWEST_FUEL,
        ),
        (with_parts(EXAMINED_PARTS_MAX), UNTYPED_IMPORT_BYTES),
        (with_parts(EXAMINED_PARTS_MAX + 1), LOWEST_FUEL),
    ] {
        let component = fixture.load_text(&text).await.unwrap();
        let items_max = fuel / ITEM_FUEL;
        call_error(&component, call(items_max), Code::Trap).await;
        call_error(&component, call(items_max + 1), Code::PayloadTooLarge).await;
    }
}
