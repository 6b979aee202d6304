//! Components that are rejected at deployment, and the messages that explain it.

use oprc_types::error::{Code, Execution};
use oprc_types::manifest::Manifest;

use super::upload;
use super::{Fixture, call_error, class, guest, json};
use crate::LoadPurpose;
use crate::compiler::COMPILATIONS_MAX;

pub(super) async fn rejection(component: &[u8]) -> (String, String) {
    let problem = Fixture::new()
        .load(component)
        .await
        .err()
        .expect("the component should be rejected");
    assert_eq!(problem.kind(), Code::InvalidComponent, "{problem}");
    (problem.detail, problem.hint)
}

async fn rejection_of_text(text: &str) -> String {
    rejection(&wat::parse_str(text).unwrap()).await.0
}

/// Returns a component that exports functions with these names, without parameters and results.
pub(super) fn exporting(names: &[&str]) -> String {
    let exports = names
        .iter()
        .map(|name| format!("(func (export \"{name}\") (canon lift (core func $i \"f\")))"));
    let exports = exports.collect::<Vec<_>>().concat();
    format!(
        "(component (core module $m (func (export \"f\"))) (core instance $i (instantiate $m)) {exports})"
    )
}

#[tokio::test]
async fn file_that_is_not_webassembly_is_rejected() {
    for bytes in [&b"hello, world"[..], b"\0as", b"(component)"] {
        let (detail, _) = rejection(bytes).await;
        assert_eq!(
            detail,
            "this is not WebAssembly: it does not begin with the bytes \"\\0asm\""
        );
    }
}

#[tokio::test]
async fn truncated_or_corrupt_component_is_rejected() {
    let whole = guest("guest_empty");
    for bytes in [
        &whole[..8],
        &whole[..whole.len() / 2],
        &whole[..whole.len() - 1],
    ] {
        let (detail, _) = rejection(bytes).await;
        assert!(detail.starts_with("the component "), "{detail}");
    }
    let mut corrupt = whole.clone();
    for (index, byte) in corrupt.iter_mut().enumerate().skip(8) {
        *byte ^= (index % 251) as u8;
    }
    let (detail, _) = rejection(&corrupt).await;
    assert!(
        detail.starts_with("the component does not compile: "),
        "{detail}"
    );
}

#[tokio::test]
async fn core_module_is_rejected_with_a_hint() {
    let (detail, hint) =
        rejection(&wat::parse_str("(module (func (export \"f\")))").unwrap()).await;
    assert_eq!(detail, "this is a core WebAssembly module, not a component");
    assert!(
        hint.contains("wasm32-wasip2") && hint.contains("cargo component"),
        "{hint}"
    );
}

#[tokio::test]
async fn unsupported_imports_are_listed() {
    let detail = rejection_of_text(
        r#"(component
            (import "wasi:http/incoming-handler@0.2.3" (instance))
            (import "other:thing/api" (instance (export "go" (func))))
            (import "own:thing/types" (instance (type $id u32) (export "id" (type (eq $id)))))
            (import "wasi:cli/stdout@0.2.3" (instance)))"#,
    )
    .await;
    let named = "the component imports `wasi:http/incoming-handler@0.2.3`, `other:thing/api`, which this host does not support";
    assert_eq!(detail, named);
}

#[tokio::test]
async fn imports_of_another_type_or_version_are_named() {
    let detail = rejection_of_text(
        r#"(component (import "oprc:odgm/fields@0.1.2" (instance (export "get" (func (param "key" u32))))))"#,
    )
    .await;
    assert!(
        detail.contains("oprc:odgm/fields@0.1.2") && detail.contains("get"),
        "{detail}"
    );
    let detail = rejection_of_text(
        r#"(component (import "oprc:odgm/fields@7.0.0" (instance (export "clear" (func)))))"#,
    )
    .await;
    assert!(detail.contains("oprc:odgm/fields@7.0.0"), "{detail}");
}

#[tokio::test]
async fn component_without_exports_is_rejected() {
    assert_eq!(
        rejection_of_text("(component)").await,
        "the component exports no callable function"
    );
}

#[tokio::test]
async fn entry_points_for_other_hosts_are_not_methods() {
    let command = exporting(&["run"]);
    let inner = command.strip_prefix("(component").unwrap();
    let text = format!(
        "(component (component $c {inner} (instance $i (instantiate $c)) (export \"wasi:cli/run@0.2.3\" (instance $i)))"
    );
    let detail = rejection_of_text(&text).await;
    assert_eq!(detail, "the component exports no callable function");
}

#[tokio::test]
async fn http_handler_of_another_type_is_rejected() {
    for name in ["handle", "serve"] {
        let other = exporting(&[name]);
        let inner = other.strip_prefix("(component").unwrap();
        let export = "wasi:http/incoming-handler@0.2.3";
        let text = format!(
            "(component (component $c {inner} (instance $i (instantiate $c)) (export \"{export}\" (instance $i)))"
        );
        let detail = rejection_of_text(&text).await;
        assert_eq!(
            detail,
            format!("the export {export} is not the interface of that name in wasi:http@0.2")
        );
    }
}

#[tokio::test]
async fn resource_in_a_signature_is_rejected() {
    let detail = rejection_of_text(
        r#"(component
            (type $r' (resource (rep i32)))
            (export $r "r" (type $r'))
            (core module $m (func (export "f") (result i32) (i32.const 0)))
            (core instance $i (instantiate $m))
            (func (export "open") (result (own $r)) (canon lift (core func $i "f"))))"#,
    )
    .await;
    assert_eq!(
        detail,
        "the function `open` takes or returns a resource, and a handle cannot leave its turn"
    );
}

#[tokio::test]
async fn unsupported_features_are_named_with_an_alternative() {
    for (ty, feature, alternative) in [
        ("(list u8 32)", "a list of fixed length", "list<u8>"),
        (
            "(map string u32)",
            "the type `map`",
            "list<tuple<string, u32>>",
        ),
        ("error-context", "the type `error-context`", "a string"),
    ] {
        let component = wat::parse_str(format!("(component (type {ty}))")).unwrap();
        let (detail, hint) = rejection(&component).await;
        assert!(
            detail.contains(feature) && detail.ends_with("this host does not support"),
            "{detail}"
        );
        assert!(hint.contains(alternative), "{hint}");
    }
}

/// The engine is built without the functions that the code for subtypes and casts calls. Such a
/// call would abort the process.
#[tokio::test]
async fn garbage_collection_and_typed_function_references_are_rejected() {
    let gc = "garbage collection";
    let references = "typed function references";
    for (items, feature) in [
        ("(type (sub (func)))", gc),
        ("(rec (type (func)) (type (func)))", gc),
        ("(type (struct))", gc),
        ("(func (drop (ref.test funcref (ref.null func))))", gc),
        ("(func (param externref))", gc),
        ("(type $t (func)) (func (param (ref $t)))", references),
        ("(func $f) (table 1 funcref (ref.func $f))", references),
    ] {
        let detail = rejection_of_text(&format!("(component (core module {items}))")).await;
        assert!(
            detail.contains(feature) && detail.ends_with("does not support"),
            "{items}: {detail}"
        );
    }
}

#[tokio::test]
async fn exported_type_is_an_error_of_the_component() {
    let interface =
        r#"(component (type $i (instance (export "g" (func)))) (export "a:b/c" (type $i)))"#;
    let detail = rejection_of_text(interface).await;
    assert!(detail.contains("only the type"), "{detail}");
    let fixture = Fixture::new();
    let function = r#"(component (type $f (func)) (export "g" (type $f)))"#;
    let component = fixture.load_text(function).await.unwrap();
    call_error(&component, json("g", ""), Code::InvalidComponent).await;
}

#[tokio::test]
async fn functions_of_a_language_toolchain_are_not_methods() {
    let exporting_init = |params: &str| {
        format!(
            r#"(component
                (core module $m (func (export "f")) (func (export "g") (param i32 i32)))
                (core instance $i (instantiate $m))
                (func $init {params} (canon lift (core func $i "g")))
                (instance $exports (export "init" (func $init)))
                (export "exports" (instance $exports))
                (func (export "start") (canon lift (core func $i "f"))))"#
        )
    };
    for (params, expected) in [
        // as componentize-py exports it
        (
            r#"(param "app-name" u32) (param "symbols" u32)"#,
            &["start"][..],
        ),
        (
            r#"(param "width" u32) (param "height" u32)"#,
            &["init", "start"][..],
        ),
    ] {
        let component = Fixture::new()
            .load_text(&exporting_init(params))
            .await
            .unwrap();
        let methods = super::methods(&component, &[]);
        assert_eq!(
            methods
                .iter()
                .map(|method| method.name.as_str())
                .collect::<Vec<_>>(),
            expected
        );
    }
}

#[tokio::test]
async fn functions_of_the_same_name_have_that_of_their_interface() {
    let body = "(core module $m (func (export \"f\"))) (core instance $i (instantiate $m))
         (func $f (canon lift (core func $i \"f\")))";
    let exporting = |interfaces: &str| {
        format!(
            "(component {body} (export \"go\" (func $f)) (instance $x (export \"go\" (func $f))) {interfaces})"
        )
    };
    let text = exporting("(export \"a:b/c@1.2.0\" (instance $x)) (export \"d\" (instance $x))");
    let fixture = Fixture::new();
    let component = fixture.load_text(&text).await.unwrap();
    let methods = super::methods(&component, &["c.go".to_owned()]);
    assert_eq!(
        methods
            .iter()
            .map(|method| method.name.as_str())
            .collect::<Vec<_>>(),
        ["c.go", "d.go", "go"]
    );
    let text = exporting("(export \"a:b/c\" (instance $x)) (export \"d:e/c\" (instance $x))");
    assert_eq!(
        rejection_of_text(&text).await,
        "the component exports two functions with the name `c.go`"
    );
}

#[tokio::test]
async fn invalid_method_name_is_rejected() {
    let name = format!("a{}", "-b".repeat(40));
    let detail = rejection_of_text(&exporting(&[&name])).await;
    assert!(
        detail.starts_with("an exported function has an invalid name: ")
            && detail.contains("allowed is a letter"),
        "{detail}"
    );
}

#[tokio::test]
async fn component_with_too_many_functions_is_rejected() {
    let names: Vec<_> = (0..501).map(|number| format!("f{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let largest = Fixture::new()
        .load_text(&exporting(&names[..500]))
        .await
        .unwrap();
    assert_eq!(super::methods(&largest, &[]).len(), 500);
    let (detail, hint) = rejection(&wat::parse_str(exporting(&names)).unwrap()).await;
    assert_eq!(detail, "the component exports more than 500 functions");
    assert!(hint.contains("several classes"), "{hint}");
}

#[tokio::test]
async fn oversized_type_is_rejected() {
    // each level contains the previous one twice, so the type has 2^24 parts when written out
    let levels: Vec<_> = (1..25)
        .map(|n| format!("(type $t{n} (tuple $t{} $t{}))", n - 1, n - 1))
        .collect();
    let levels = levels.concat();
    let text = format!(
        "(component (type $t0 (tuple u8 u8)) {levels}
            (core module $m (memory (export \"m\") 1) (func (export \"f\") (param i32)) (func (export \"r\") (param i32 i32 i32 i32) (result i32) (i32.const 0)))
            (core instance $i (instantiate $m))
            (func (export \"go\") (param \"t\" $t24) (canon lift (core func $i \"f\") (memory (core memory $i \"m\")) (realloc (core func $i \"r\")))))"
    );
    let (detail, _) = rejection(&wat::parse_str(&text).unwrap()).await;
    let expected = "the function `go` takes or returns types of more than 2000 parts";
    assert!(
        detail == expected || detail.starts_with("the component does not compile: "),
        "{detail}"
    );
}

#[tokio::test]
async fn repeated_enums_with_long_names_are_rejected_before_they_are_written_out() {
    // 1,000 names of 6 bytes
    let names: Vec<String> = (0..1_000).map(|n| format!("\"n{n:05}\"")).collect();
    let names = names.join(" ");
    let text = |enums: usize| {
        format!(
            "(component (type $names (enum {names})) (export $e \"e\" (type $names))
                (core module $m (memory (export \"m\") 1) (func (export \"f\") (param i32)) (func (export \"r\") (param i32 i32 i32 i32) (result i32) (i32.const 0)))
                (core instance $i (instantiate $m))
                (func (export \"go\") (param \"t\" (tuple {})) (canon lift (core func $i \"f\") (memory (core memory $i \"m\")) (realloc (core func $i \"r\")))))",
            "$e ".repeat(enums)
        )
    };
    assert_eq!(
        rejection_of_text(&text(44)).await,
        "the function `go` takes or returns types whose names have more than 262144 bytes"
    );
    // the names alone are within the limit, but not the text of the signature
    assert_eq!(
        rejection_of_text(&text(43)).await,
        "the signatures together take more than 262144 bytes"
    );
}

#[tokio::test]
async fn schedule_needs_a_method_that_accepts_its_arguments() {
    let fixture = Fixture::new();
    let component = fixture.load_text(&exporting(&["go"])).await.unwrap();
    let check = |call: &str| {
        let manifest = format!("[[class.schedule]]\nname = \"s\"\ncron = \"* * * * *\"\n{call}");
        component.check_calls(
            &super::class("Bench"),
            &Manifest::parse(&manifest).unwrap().settings,
        )
    };
    check("function = \"go\"").unwrap();
    check("method = \"go\"\narguments = []").unwrap();
    let missing = check("function = \"stop\"").unwrap_err();
    assert_eq!(
        (missing.kind(), missing.hint.as_str()),
        (Code::InvalidComponent, "its methods: go")
    );
    let wrong = check("function = \"go\"\narguments = [1]").unwrap_err();
    assert_eq!(wrong.detail, "schedule s: too many arguments, expected 0");
}

#[tokio::test]
async fn web_socket_needs_methods_that_accept_its_arguments() {
    let fixture = Fixture::new();
    let component = fixture.load_text(&exporting(&["go"])).await.unwrap();
    let check = |methods: &str| {
        component.check_calls(
            &super::class("Bench"),
            &Manifest::parse(&format!("[class.socket]\n{methods}"))
                .unwrap()
                .settings,
        )
    };
    check("").unwrap();
    for key in ["on_connect", "on_message", "on_close"] {
        let missing = check(&format!("{key} = \"stop\"")).unwrap_err();
        let detail = format!("{key} calls `stop`, but the component has no such method");
        assert_eq!(
            (missing.kind(), missing.detail),
            (Code::InvalidComponent, detail)
        );
        let wrong = check(&format!("{key} = \"go\"")).unwrap_err();
        assert_eq!(
            wrong.detail,
            format!("{key}: connection: unknown parameter, expected none")
        );
    }
}

#[tokio::test]
async fn missing_component_is_not_found() {
    let digest = oprc_types::id::Digest::of(b"nowhere");
    let problem = Fixture::new().load_stored(&digest).await.err().unwrap();
    assert_eq!(problem.kind(), Code::NotFound);
}

#[tokio::test]
async fn compilation_past_the_quota_of_its_class_is_rejected() {
    const OF_CLASS: usize = COMPILATIONS_MAX / 2;
    let fixture = Fixture::new();
    let paused = fixture.runtime.compiler().pause();
    let mut loads = tokio::task::JoinSet::new();
    for n in 0..OF_CLASS + 3 {
        let component = wat::parse_str(exporting(&[&format!("f{n}")])).unwrap();
        let digest = upload(&fixture.runtime, &component).await.unwrap();
        let runtime = fixture.runtime.clone();
        let class = class(if n == 0 { "Other" } else { "Bench" });
        loads.spawn(async move {
            runtime
                .load(&digest, &class, None, LoadPurpose::Deployment)
                .await
                .map(drop)
        });
    }
    // components past the quota are rejected at once
    for _ in 0..2 {
        let problem = loads.join_next().await.unwrap().unwrap().unwrap_err();
        assert_eq!(
            (problem.kind(), problem.execution),
            (Code::Overloaded, Execution::NotRun as i32)
        );
        assert!(
            problem.retry_after_ms > 0 && problem.detail.contains("class Bench"),
            "{problem}"
        );
    }
    drop(paused);
    let loaded = loads.join_all().await;
    assert_eq!(loaded.len(), OF_CLASS + 1);
    assert!(loaded.iter().all(Result::is_ok), "{loaded:?}");
}
