//! Components of other releases: which of them link, and which checks a load repeats.

use oprc_types::WIT_PACKAGE;

use super::deploy::{exporting, rejection};
use super::*;

/// The patch number of this host's package `oprc:odgm`.
fn own_patch() -> u32 {
    let (_, rest) = WIT_PACKAGE.split_once("\npackage oprc:odgm@0.1.").unwrap();
    rest.split_once(';').unwrap().0.parse().unwrap()
}

/// A component whose method `get` returns what the function `import` of `oprc:odgm/context` does.
fn importing(patch: u32, import: &str) -> Vec<u8> {
    let text = format!(
        r#"(component
            (import "oprc:odgm/context@0.1.{patch}"
                (instance $context (export "{import}" (func (result bool)))))
            (core func $import (canon lower (func $context "{import}")))
            (core module $m
                (import "host" "import" (func $import (result i32)))
                (func (export "get") (result i32) (call $import)))
            (core instance $i (instantiate $m
                (with "host" (instance (export "import" (func $import))))))
            (func (export "get") (result bool) (canon lift (core func $i "get"))))"#
    );
    wat::parse_str(text).unwrap()
}

/// The linker treats older and newer patch numbers alike, so the newer one covers the rule while
/// there is no older one.
#[tokio::test]
async fn component_of_any_patch_version_runs() {
    let fixture = Fixture::new();
    for patch in 0..=own_patch() + 1 {
        let component = importing(patch, "has-client-left");
        let loaded = fixture.load(&component).await.unwrap();
        assert_eq!(call_json(&loaded, "get", "").await, "false", "{patch}");
    }
}

#[tokio::test]
async fn function_of_a_later_release_is_refused_with_the_remedy() {
    let (detail, hint) = rejection(&importing(own_patch() + 1, "is-later")).await;
    assert!(detail.contains("oprc:odgm/context@0.1."), "{detail}");
    assert!(detail.contains("`is-later`"), "{detail}");
    assert!(hint.contains("upgrade the hosts"), "{hint}");
    assert!(hint.contains("`oprc update-sdk`"), "{hint}");
}

#[tokio::test]
async fn export_of_a_later_release_does_not_become_methods() {
    let functions = exporting(&["on-event"]);
    let inner = functions.strip_prefix("(component").unwrap();
    let text = format!(
        r#"(component (component $c {inner} (instance $i (instantiate $c))
            (export "oprc:odgm/later@0.1.99" (instance $i)))"#
    );
    let (detail, hint) = rejection(&wat::parse_str(text).unwrap()).await;
    assert!(detail.contains("oprc:odgm/later@0.1.99"), "{detail}");
    assert!(hint.contains("upgrade the hosts"), "{hint}");
}

/// Each of these components stands for one that a release with a higher limit has accepted.
#[tokio::test]
async fn limits_of_deployments_do_not_apply_to_deployed_components() {
    let names: Vec<_> = (0..501).map(|number| format!("f{number}")).collect();
    let many_functions = exporting(&names.iter().map(String::as_str).collect::<Vec<_>>());

    let classes: Vec<_> = (0..100).map(|it| format!(r#""C{it}": {{}}"#)).collect();
    let section = format!(r#"{{"Bench": {{}}, {}}}"#, classes.join(", "));
    let head = format!(r#"(component (@custom "oprc:classes" {section:?})"#);
    let many_classes = exporting(&["f0"]).replacen("(component", &head, 1);

    for (text, limit) in [
        (many_functions, "500 functions"),
        (many_classes, "100 classes"),
    ] {
        let fixture = Fixture::new();
        let component = wat::parse_str(text).unwrap();
        let digest = upload(&fixture.runtime, &component).await.unwrap();
        let refusal = fixture.load_stored(&digest).await.err().unwrap();
        assert!(refusal.detail.contains(limit), "{refusal}");

        let class = class("Bench");
        let load = fixture
            .runtime
            .load(&digest, &class, None, LoadPurpose::Calls);
        run(&load.await.unwrap(), json("f0", "")).await.unwrap();
    }
}
