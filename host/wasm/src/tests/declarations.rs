//! Components with several classes.

use super::deploy::rejection;
use super::*;

const CLASSES: &str =
    r#"{"A": {"interface": "x:y/a", "doc": "One."}, "B": {"interface": "x:y/b"}}"#;

/// A component whose function `get` returns 1 in the interface `a`, and 2 in `b`. Only `b` has
/// `more`.
fn component(sections: &[&str]) -> Vec<u8> {
    let section = |json: &&str| format!(r#"(@custom "oprc:classes" {json:?})"#);
    let sections: String = sections.iter().map(section).collect();
    let text = format!(
        r#"(component
            (core module $m
                (@custom "oprc:classes" "only that of the outer component counts")
                (func (export "one") (result i32) (i32.const 1))
                (func (export "two") (result i32) (i32.const 2)))
            (core instance $i (instantiate $m))
            (func $one (result u8) (canon lift (core func $i "one")))
            (func $two (result u8) (canon lift (core func $i "two")))
            (instance $a (export "get" (func $one)))
            (instance $b (export "get" (func $two)) (export "more" (func $two)))
            (export "x:y/a" (instance $a))
            (export "x:y/b" (instance $b))
            {sections})"#
    );
    wat::parse_str(text).unwrap()
}

#[tokio::test]
async fn class_has_only_its_own_methods_also_after_a_restart() {
    let mut fixture = Fixture::new();
    for _ in 0..2 {
        let loaded = fixture.load(&component(&[CLASSES])).await.unwrap();
        let (methods, doc) = loaded
            .declare(&class("A"), &mut ClassSettings::default())
            .unwrap();
        assert_eq!(
            (methods.len(), &*methods[0].name, &*doc),
            (1, "get", "One.")
        );
        for (class, expected) in [("A", "1"), ("B", "2")] {
            let output = run(&loaded, call(class, "get").unwrap()).await.unwrap();
            assert_eq!(output.payload.unwrap(), expected);
        }
        for method in ["more", "b.get", "GET"] {
            assert!(!loaded.has_method(&class("A"), &ClassSettings::default(), method));
            call_error(&loaded, call("A", method).unwrap(), Code::NotFound).await;
        }
        fixture.runtime = runtime_in(fixture.dir.path());
    }
}

#[tokio::test]
async fn wrong_sections_are_rejected() {
    for (sections, expected) in [
        (&[CLASSES, CLASSES][..], "several sections oprc:classes"),
        (&[r#"{"A": {"interface": "x:y/c"}}"#], "`x:y/c`"),
        (&[""], "oprc:classes is invalid"),
    ] {
        let (detail, _) = rejection(&component(sections)).await;
        assert!(detail.contains(expected), "{detail}");
    }
}
