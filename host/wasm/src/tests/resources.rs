//! The methods of exported resources: their signatures.

use oprc_types::catalog::Method;
use oprc_types::wit_types::DEPTH_MAX;

use super::Fixture;
use super::deploy::rejection;

const CONSTRUCTOR: &str =
    r#"(func (export "[constructor]r") (result (own $r)) (canon lift (core func $i "new")))"#;

/// A component with the resource `r` and these `exports`. The core function `text` returns 64 KiB
/// of zeros.
fn component(exports: &str) -> String {
    format!(
        r#"(component
            (core module $d (func (export "drop") (param i32)))
            (core instance $d (instantiate $d))
            (type $own (resource (rep i32) (dtor (core func $d "drop"))))
            (core func $new (canon resource.new $own))
            (export $r "r" (type $own))
            (core module $m
                (import "" "new" (func $new (param i32) (result i32)))
                (memory (export "memory") 2)
                (data (i32.const 0) "\00\00\01\00\00\00\01\00")
                (func (export "new") (result i32) (call $new (i32.const 0)))
                (func (export "text") (param i32) (result i32) (i32.const 0))
                (func (export "two") (param i32 i32)))
            (core instance $i (instantiate $m (with "" (instance (export "new" (func $new))))))
            (alias core export $i "memory" (core memory $bytes))
            {exports})"#
    )
}

/// The method `get` with this result.
fn method(result: &str) -> String {
    format!(
        r#"(func (export "[method]r.get") (param "self" (borrow $r)) (result {result})
            (canon lift (core func $i "text") (memory $bytes)))"#
    )
}

/// A constructor with the parameter `a`, and with a string as its error.
const FALLIBLE: &str = r#"(func (export "[constructor]r") (param "a" u8) (result (result (own $r) (error string)))
    (canon lift (core func $i "text") (memory $bytes)))"#;

async fn rejection_of(exports: &str) -> String {
    let bytes = wat::parse_str(component(exports)).unwrap();
    rejection(&bytes).await.0
}

#[tokio::test]
async fn method_that_no_call_can_run_is_rejected() {
    let taking = |param: &str| {
        format!(
            r#"{FALLIBLE} (func (export "[method]r.set") (param "self" (borrow $r)) (param {param})
                (canon lift (core func $i "two")))"#
        )
    };
    for (exports, expected) in [
        (
            method("string"),
            "the resource `r` has no constructor, so no call could reach `r.get`",
        ),
        (
            taking(r#""other" (borrow $r)"#),
            "the function `r.set` takes or returns a resource, and a handle cannot leave its turn",
        ),
        (
            taking(r#""a" u8"#),
            "the method `r.set` and its constructor both have a parameter `a`",
        ),
        (
            format!("{FALLIBLE} {}", method("(result u8 (error u8))")),
            "the method `r.get` and its constructor have different error types",
        ),
        (
            CONSTRUCTOR.to_owned(),
            "the component exports no callable function",
        ),
    ] {
        assert_eq!(rejection_of(&exports).await, expected);
    }
}

#[tokio::test]
async fn deepest_result_can_have_the_error_of_the_constructor() {
    let exports = |lists: usize| {
        let result = format!("{}u32{}", "(list ".repeat(lists), ")".repeat(lists));
        format!("{FALLIBLE} {}", method(&result))
    };
    let deepest = component(&exports(DEPTH_MAX - 1));
    let loaded = Fixture::new().load_text(&deepest).await.unwrap();
    let methods = super::methods(&loaded, &[]);
    let signatures: Vec<_> = methods.iter().map(Method::signature).collect();
    assert!(
        matches!(&signatures[..], [only] if only.starts_with("r.get: func(a: u8) -> result<list<")),
        "{signatures:?}"
    );
    assert_eq!(
        rejection_of(&exports(DEPTH_MAX)).await,
        "the function `r.get` takes or returns a type nested deeper than 32 levels"
    );
}
