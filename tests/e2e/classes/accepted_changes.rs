//! A deployer accepts breaking changes one by one, by the names in a refusal.

use bytes::Bytes;
use oprc_tests::{Class, Server, embedded};
use oprc_types::consent::{ACCEPTED_MAX, NAME_BYTES_MAX};
use oprc_types::error::Code;
use serde_json::{Value, json};

embedded!(
    consent_lets_only_its_own_change_pass,
    flags_of_the_hint_deploy_and_can_stay_in_a_pipeline,
    canary_and_lost_ways_to_call_need_consents,
    one_refusal_names_broken_callers_and_triggers,
    text_that_is_no_name_is_rejected
);

/// The names of the changes that a hint offers to accept.
pub(crate) fn offered(hint: &str) -> Vec<String> {
    let words: Vec<_> = hint.split_whitespace().collect();
    let flags = words.windows(2).filter(|pair| pair[0] == "--accept");
    flags.map(|pair| pair[1].to_owned()).collect()
}

/// The same for a problem document.
pub(crate) fn offered_by(problem: &Value) -> Vec<String> {
    offered(problem["hint"].as_str().unwrap())
}

/// The query that accepts `names`.
pub(crate) fn accepting(names: &[String]) -> String {
    let options: Vec<_> = names.iter().map(|name| format!("accept={name}")).collect();
    options.join("&")
}

/// A class whose method `get-status` returns the last of the `cases` of an enum.
fn meter(cases: &[&str]) -> Bytes {
    let last = cases.len() - 1;
    let cases: Vec<_> = cases.iter().map(|case| format!("{case:?}")).collect();
    let cases = cases.join(" ");
    let text = format!(
        r#"(component
            (core module $code (func (export "run") (result i32) i32.const {last}))
            (core instance $code (instantiate $code))
            (type $cases (enum {cases}))
            (export $status "status" (type $cases))
            (func (export "get-status") (result $status) (canon lift (core func $code "run"))))"#
    );
    wat::parse_str(text).unwrap().into()
}

fn added(class: &Class, case: &str) -> String {
    format!("{}.get-status.result:added-{case}", class.name)
}

async fn status(class: &Class) -> Value {
    let object = class.object("o");
    let reply = object.invoke("get-status", json!({})).await;
    reply.expect(200).json()
}

async fn consent_lets_only_its_own_change_pass(server: Server) {
    let class = Class::deploy(&server, "Meter", meter(&["open"]), "").await;
    let next = || meter(&["open", "paused", "closed"]);
    let names = ["paused", "closed"].map(|case| added(&class, case));

    let refused = class.redeploy_carefully(next(), "").await;
    let problem = refused.problem(Code::Conflict);
    assert_eq!(offered_by(&problem), names);
    let hint = problem["hint"].as_str().unwrap();
    assert!(
        hint.contains("accept=NAME") && !hint.contains("force"),
        "{hint}"
    );

    let first = accepting(&names[..1]);
    for query in [format!("{first}&dry_run=true"), first] {
        let refused = class.redeploy_with(&query, next(), "").await;
        assert_eq!(offered_by(&refused.problem(Code::Conflict)), names[1..]);
    }
    assert_eq!(status(&class).await, "open");

    let both = accepting(&names);
    let deployed = class.redeploy_with(&both, next(), "").await.expect(201);
    assert_eq!(deployed.json()["warnings"], Value::Null);
    assert_eq!(status(&class).await, "closed");

    let path = format!("/api/v1/audit?class={}", class.name);
    let records = class.http.get(path).send().await.expect(200).json();
    let details = &records["items"][1]["details"];
    assert_eq!(details["accept"], json!(names), "{records}");

    // Names that have stayed in a pipeline do not accept the next case of the same enum.
    let later = meter(&["open", "paused", "closed", "lost"]);
    let refused = class.redeploy_with(&both, later, "").await;
    let problem = refused.problem(Code::Conflict);
    assert_eq!(offered_by(&problem), [added(&class, "lost")]);
}

async fn flags_of_the_hint_deploy_and_can_stay_in_a_pipeline(server: Server) {
    let class = Class::deploy(&server, "Meter", meter(&["open"]), "").await;
    let file = format!("{}.wasm", class.name);
    let component = meter(&["open", "paused", "closed"]);
    std::fs::write(server.scratch().join(&file), component).unwrap();

    let names = offered(&server.cli(&["deploy", &file]).await.fails(1));
    assert_eq!(names.len(), 2, "{names:?}");
    let mut command = vec!["deploy", &file];
    command.extend(names.iter().flat_map(|name| ["--accept", name]));
    let dry_run = [&command[..], &["--dry-run"]].concat();

    for (line, result, warnings) in [
        (&dry_run, "version 2", 0),
        (&command, "deployed", 0),
        (&command, "unchanged", 2),
        (&dry_run, &class.name, 2),
    ] {
        let run = server.cli(line).await;
        let unmatched = run.err.matches("matches no refused change").count();
        assert_eq!(unmatched, warnings, "{}", run.err);
        let output = run.ok();
        assert!(output.contains(result), "{output}");
    }
    assert_eq!(status(&class).await, "closed");
}

async fn canary_and_lost_ways_to_call_need_consents(server: Server) {
    let class = Class::deploy(&server, "Meter", meter(&["open"]), "").await;
    for (manifest, kind) in [
        ("private = ['get-status']", "private"),
        ("functions = ['get-status']", "not-method"),
        ("functions = []", "not-function"),
    ] {
        let refused = class.canary_carefully(meter(&["open"]), manifest, 10).await;
        let names = offered_by(&refused.problem(Code::Conflict));
        assert_eq!(names, [format!("{}.get-status:{kind}", class.name)]);

        let query = format!("canary=10&{}", accepting(&names));
        let deployed = class.redeploy_with(&query, meter(&["open"]), manifest);
        assert_eq!(deployed.await.expect(201).json()["warnings"], Value::Null);
    }
    class.promote().await.expect(201);
}

async fn one_refusal_names_broken_callers_and_triggers(server: Server) {
    let class = Class::deploy(&server, "Meter", meter(&["open"]), "").await;
    let target = Class::deploy(&server, "Journal", meter(&["open"]), "").await;
    let call = format!("class = '{}', object = 'o', method = 'record'", target.name);
    let manifest = format!("trigger = [{{ on = ['create'], field = 'a', call = {{ {call} }} }}]");
    let next = || meter(&["open", "paused"]);

    let refused = class.redeploy_carefully(next(), &manifest).await;
    let names = offered_by(&refused.problem(Code::Conflict));
    let (sender, receiver) = (&class.name, &target.name);
    let trigger = format!("{sender}.trigger-1:rejected-by-{receiver}-record");
    assert_eq!(names, [added(&class, "paused"), trigger]);

    let query = accepting(&names[..1]);
    let refused = class.redeploy_with(&query, next(), &manifest).await;
    assert_eq!(offered_by(&refused.problem(Code::Conflict)), names[1..]);
    let query = accepting(&names);
    let deployed = class.redeploy_with(&query, next(), &manifest).await;
    let warnings = deployed.expect(201).json()["warnings"].to_string();
    assert!(warnings.contains("would reject its messages"), "{warnings}");
}

async fn text_that_is_no_name_is_rejected(server: Server) {
    let class = Class::deploy(&server, "Meter", meter(&["open"]), "").await;
    for names in [
        vec![format!("{}.*", class.name)],
        vec!["x".repeat(NAME_BYTES_MAX + 1)],
        vec!["A:b".to_owned(); ACCEPTED_MAX + 1],
    ] {
        let query = accepting(&names);
        let refused = class.redeploy_with(&query, meter(&["open"]), "").await;
        refused.problem(Code::Invalid);

        let body = json!({ "classes": [class.name], "accept": names });
        for action in ["rollback", "promote"] {
            let request = class.http.post(format!("/api/v1/deployments/{action}"));
            request.json(&body).send().await.problem(Code::Invalid);
        }
    }
}
