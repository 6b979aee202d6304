//! Damaged components are rejected, or have methods that gateways can describe.

#![allow(clippy::unwrap_used)]

use std::sync::LazyLock;

use proptest::prelude::*;

use super::*;
use crate::compiler::check_header;
use crate::engine_config::new_compiler_engine;

static ENGINE: LazyLock<Engine> =
    LazyLock::new(|| new_compiler_engine(COMPONENT.len(), false, None).unwrap());

/// A component that exports `join: func(text: string, maybe: option<u64>) -> u32`.
static COMPONENT: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let text = r#"(component
        (core module $m
            (memory (export "m") 1)
            (func (export "r") (param i32 i32 i32 i32) (result i32) (i32.const 0))
            (func (export "f") (param i32 i32 i32 i64) (result i32) (i32.const 0)))
        (core instance $i (instantiate $m))
        (func (export "join") (param "text" string) (param "maybe" (option u64)) (result u32)
            (canon lift (core func $i "f") (memory (core memory $i "m")) (realloc (core func $i "r")))))"#;
    wat::parse_str(text).unwrap()
});

/// The methods of a component; `None` if a deployment rejects it.
fn methods(bytes: &[u8]) -> Option<Vec<Method>> {
    check_header(bytes).ok()?;
    let component = Component::new(&ENGINE, bytes).ok()?;
    check_imports(&component, &ENGINE).ok()?;
    let purpose = LoadPurpose::Deployment;
    let exports =
        ComponentExports::find(&component, &ENGINE, Declarations::IMPLICIT, purpose).ok()?;
    Some(exports.interfaces[&None].describe(&TypeNames::default()))
}

proptest! {
    #[test]
    fn methods_of_a_damaged_component_have_valid_types(
        changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4),
    ) {
        let mut bytes = COMPONENT.clone();
        for (position, byte) in changes {
            let position = position.index(bytes.len());
            bytes[position] = byte;
        }
        let methods = methods(&bytes).unwrap_or_default();
        if bytes == *COMPONENT {
            let signatures: Vec<_> = methods.iter().map(Method::signature).collect();
            prop_assert_eq!(signatures, ["join: func(text: string, maybe: option<u64>) -> u32"]);
        }
        for method in methods {
            let schema = method.parsed_schema();
            prop_assert_eq!(schema.params.len(), method.params.len());
            prop_assert_eq!(schema.check(), Ok(()));
        }
    }
}
