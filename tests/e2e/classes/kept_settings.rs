//! A deployment drops no setting unless its manifest asks for that.

use std::fs;

use bytes::Bytes;
use oprc_tests::{Class, Server, embedded, unique};
use oprc_types::error::Code;
use serde_json::{Value, json};

embedded!(
    upload_without_a_manifest_keeps_the_settings,
    upload_does_not_keep_the_marks_of_the_last_component,
    manifest_that_removes_settings_shows_them_and_needs_consent,
    export_named_like_a_function_of_c_gets_a_warning,
    class_that_is_left_out_gets_a_warning
);

const MANIFEST: &str = r#"
atomic = ["pay"]
limits.cpu_ms = 777
index = [{ name = "by-owner", fields = ["owner"] }]
schedule = [{ name = "yearly", cron = "0 0 1 1 *", object = "o", method = "audit" }]
trigger = [{ on = ["update"], field = "f", call = { class = "Log", method = "add" } }]
"#;

/// A class with these methods, and these marks of them in `oprc:classes`.
fn component(methods: &[&str], marks: &Value) -> Bytes {
    with_classes(methods, &json!({ "Any": { "methods": marks } }))
}

fn with_classes(methods: &[&str], classes: &Value) -> Bytes {
    let section = classes.to_string();
    let export = |name| format!(r#"(func (export "{name}") (canon lift (core func $code "run")))"#);
    let exports: String = methods.iter().map(export).collect();
    let text = format!(
        r#"(component
            (core module $code (func (export "run")))
            (core instance $code (instantiate $code))
            {exports}
            (@custom "oprc:classes" {section:?}))"#
    );
    wat::parse_str(text).unwrap().into()
}

/// The names of what a deployment would change, besides the component.
async fn changes(class: &Class, component: Bytes, manifest: Option<&str>) -> Vec<String> {
    let path = format!("{}?dry_run=true&force=true", class.path());
    let manifest = manifest.map(|keys| format!("[class]\n{keys}"));
    let plan = class
        .put(&path, component, manifest.as_deref())
        .send()
        .await;
    let plan = plan.expect(200).json();
    let names = plan["changes"].as_array().unwrap().iter();
    let names = names.map(|change| change["name"].as_str().unwrap().to_owned());
    names.filter(|name| name != "component").collect()
}

async fn upload_without_a_manifest_keeps_the_settings(server: Server) {
    let first = component(&["audit", "pay"], &json!({}));
    let class = Class::deploy(&server, "Bank", first.clone(), MANIFEST).await;
    let again = class.upload(first, None).send().await;
    assert_eq!(again.expect(200).json()["unchanged"], true);

    let second = component(&["audit", "pay", "refund"], &json!({}));
    let file = server.scratch().join(format!("{}.wasm", class.name));
    fs::write(&file, &second).unwrap();
    let printed = server.cli(&["deploy", file.to_str().unwrap()]).await.ok();
    assert!(printed.contains("version 2"), "{printed}");
    assert_eq!(changes(&class, second, Some(MANIFEST)).await, [""; 0]);

    let without_audit = class.upload(component(&["pay"], &json!({})), None);
    let refusal = without_audit.send().await.problem(Code::InvalidComponent);
    assert!(refusal["hint"].to_string().contains("send a manifest"));
}

async fn upload_does_not_keep_the_marks_of_the_last_component(server: Server) {
    let marks = json!({ "audit": { "public": "method" }, "pay": { "public": "method" } });
    let marked = component(&["audit", "pay"], &marks);
    let class = Class::deploy(&server, "Bank", marked, "allow.methods = ['audit']").await;

    let unmarked = component(&["audit", "pay"], &json!({}));
    class
        .upload(unmarked.clone(), None)
        .send()
        .await
        .expect(201);
    let listed = changes(&class, unmarked, Some("allow.methods = ['audit']")).await;
    assert_eq!(listed, [""; 0]);
}

async fn manifest_that_removes_settings_shows_them_and_needs_consent(server: Server) {
    let code = component(&["audit", "pay"], &json!({}));
    let class = Class::deploy(&server, "Bank", code.clone(), MANIFEST).await;
    assert_eq!(
        changes(&class, code.clone(), Some("")).await,
        [
            "index by-owner",
            "limits.cpu_ms",
            "method pay",
            "schedule yearly",
            "triggers"
        ]
    );

    for refused in [
        class.redeploy_carefully(code.clone(), "").await,
        class.canary_carefully(code.clone(), "", 10).await,
    ] {
        let detail = refused.problem(Code::Conflict)["detail"].to_string();
        assert!(detail.contains("pay is no longer atomic"), "{detail}");
    }

    // The mark can move into the source, but not vanish from there.
    let marked = component(&["audit", "pay"], &json!({ "pay": { "atomic": true } }));
    class.redeploy_carefully(marked, "").await.expect(201);
    class
        .upload(code.clone(), None)
        .send()
        .await
        .problem(Code::Conflict);
    class.redeploy(code, "").await.expect(201);
}

async fn export_named_like_a_function_of_c_gets_a_warning(server: Server) {
    let file = server.scratch().join("Hours.wasm");
    fs::write(&file, component(&["log", "total"], &json!({}))).unwrap();
    let deployed = server
        .cli(&["deploy", file.to_str().unwrap(), "--output", "json"])
        .await
        .json();

    let [warning] = &deployed["warnings"].as_array().unwrap()[..] else {
        panic!("{deployed}");
    };
    assert!(warning.to_string().contains("`log` is named like"));
}

async fn class_that_is_left_out_gets_a_warning(server: Server) {
    let [book, member] = ["Book", "Member"].map(unique);
    let file = server.scratch().join("library.wasm");
    let classes = json!({ &book: {}, &member: {} });
    fs::write(&file, with_classes(&["lend"], &classes)).unwrap();
    let file = file.to_str().unwrap();
    let warnings = async |class: &str| {
        let command = ["deploy", file, "--class", class, "--output", "json"];
        server.cli(&command).await.json()["warnings"].to_string()
    };

    let first = warnings(&book).await;
    assert!(first.contains(&format!("the class {member},")), "{first}");
    let second = warnings(&member).await;
    assert!(!second.contains("not deployed"), "{second}");
}
