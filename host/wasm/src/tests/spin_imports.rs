//! A component may import services of Spin.

use oprc_types::error::Code;

use super::hostile::unlimited;
use super::{Fixture, call_error, call_json};

/// A component that imports this many functions and types of Spin, and calls none of them.
fn importing(items: usize) -> String {
    let functions = (1..items).map(|n| format!(r#"(export "f{n}" (func))"#));
    format!(
        r#"(component
            (import "fermyon:spin/redis@2.0.0" (instance (export "connection" (type (sub resource)))))
            (import "spin:postgres/postgres@4.0.0" (instance {}))
            (core module $m (func (export "f") (result i32) (i32.const 7)))
            (core instance $i (instantiate $m))
            (func (export "go") (result u8) (canon lift (core func $i "f"))))"#,
        functions.collect::<Vec<_>>().concat()
    )
}

#[tokio::test]
async fn unused_imports_are_accepted_and_reported() {
    let fixture = Fixture::new();
    let component = fixture.load_text(&importing(10)).await.unwrap();
    assert_eq!(call_json(&component, "go", "").await, "7");
    assert_eq!(
        component.warnings(),
        [
            "only Spin provides the import spin:postgres/postgres@4.0.0, so a call of its functions traps"
        ]
    );
}

#[tokio::test]
async fn call_of_a_missing_service_is_a_trap() {
    let text = r#"(component
        (import "spin:mqtt/mqtt@3.0.0" (instance $spin (export "send" (func (param "payload" (list u8))))))
        (core module $memory (memory (export "memory") 4))
        (core instance $memory (instantiate $memory))
        (alias core export $memory "memory" (core memory $bytes))
        (core func $send (canon lower (func $spin "send") (memory $bytes)))
        (core module $m
            (import "host" "send" (func $send (param i32 i32)))
            (func (export "run") (param i32) (call $send (i32.const 0) (local.get 0))))
        (core instance $i (instantiate $m (with "host" (instance (export "send" (func $send))))))
        (func (export "run") (param "count" u32) (canon lift (core func $i "run"))))"#;
    let fixture = Fixture::new();
    let component = fixture.load_text(text).await.unwrap();
    call_error(&component, unlimited("[1]"), Code::Trap).await;
}
