//! The manifest of a plain component chooses the interface of a class, and declares private
//! methods, functions and documentation.

use std::fs;

use oprc_tests::{Class, Kind, Server, embedded, eventually, guests, run_on};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::{closed, key};

const METER: &str = "interface = 'meter'
    readonly = ['get', 'price']
    private = ['closePeriod']
    functions = ['price']
";
const LEDGER: &str = "interface = 'test:departments/ledger'\n";

async fn deploy(server: &Server, manifest: &str) -> Class {
    Class::deploy(server, "Department", guests::departments(), manifest).await
}

async fn get(class: &Class, id: &str) -> Value {
    let reply = class.object(id).method("get").send().await;
    reply.expect(200).json()
}

async fn describe(class: &Class) -> Value {
    let reply = class.http.get(class.path()).send().await;
    reply.expect(200).json()
}

/// The member `only` of each described method, by the name of the method.
fn kinds(description: &Value) -> Value {
    let methods = description["methods"].as_array().into_iter().flatten();
    let kind = |it: &Value| Some((it["name"].as_str()?.to_owned(), it["only"].clone()));
    Value::Object(methods.filter_map(kind).collect())
}

fn assert_has(text: &Value, part: &str) {
    assert!(text.as_str().is_some_and(|it| it.contains(part)), "{text}");
}

#[test]
fn each_class_has_only_the_methods_of_its_interface() {
    run_on(Kind::Embedded, |server| async move {
        for instances in ["instances = 'fresh'", "instances = 'reused'"] {
            let meter = deploy(&server, &format!("{METER}{instances}")).await;
            let ledger = deploy(&server, &format!("{LEDGER}{instances}")).await;
            let (of_meter, of_ledger) = (meter.object("o"), ledger.object("o"));
            of_meter.invoke("add", json!([5])).await.expect(204);
            of_ledger.invoke("add", json!(["paid"])).await.expect(204);
            assert_eq!(get(&meter, "o").await, 5);
            assert_eq!(get(&ledger, "o").await, "ledger");

            for foreign in ["close-period", "meter.get", "ledger.get"] {
                let reply = of_ledger.method(foreign).send().await;
                assert_eq!(
                    reply.problem(Code::NotFound)["hint"],
                    "its methods: add, get"
                );
            }
            let expected = json!({ "add": null, "get": null });
            assert_eq!(kinds(&describe(&ledger).await), expected);
        }
    });
}

#[test]
fn interface_follows_canary_and_rollback() {
    run_on(Kind::Embedded, |server| async move {
        let class = deploy(&server, METER).await;
        let canary = class.canary(guests::departments(), LEDGER, 50).await;
        assert!(canary.status < 300, "{canary:?}");
        for id in (0..16).map(|number| format!("o{number}")) {
            let is_ledger = get(&class, &id).await == "ledger";
            assert_eq!(is_ledger, class.is_canary(&id, 50), "{id}");
        }
        class.promote().await.expect(201);
        assert_eq!(get(&class, "o").await, "ledger");

        class.roll_back(None).await.expect(201);
        assert_eq!(get(&class, "o").await, 0);
    });
}

async fn keys_outlast_an_upload_without_a_manifest_and_a_restart(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let docs = "doc = 'Counts usage.'\nmethod_docs.add = 'Adds units.'";
    let class = deploy(&server, &format!("{METER}{docs}")).await;

    // An empty custom section with the name `x` gives the component another digest.
    let rebuilt = [&guests::departments()[..], b"\0\x02\x01x"].concat();
    class.upload(rebuilt.into(), None).send().await.expect(201);
    server.stop().await;
    server.launch().await;

    let description = describe(&class).await;
    assert_eq!(description["version"], 2);
    assert_eq!(description["interface"], "meter");
    assert_eq!(description["doc"], "Counts usage.");
    assert_eq!(description["methods"][0]["doc"], "Adds units.");
    let expected = json!({
        "add": "method", "ask": "method", "get": "method", "post": "method", "price": "function",
    });
    assert_eq!(kinds(&description), expected);
    assert_eq!(get(&class, "o").await, 0);
    let private = class.object("o").method("close-period").send().await;
    private.problem(Code::Denied);

    let text = server.cli(&["class", "describe", &class.name]).await.ok();
    assert!(text.contains("read-only function  price()"), "{text}");
    assert!(!text.contains("close-period"), "{text}");
}

#[test]
fn private_method_serves_only_the_code_of_classes() {
    run_on(Kind::Embedded, |server| async move {
        let class = deploy(&server, METER).await;
        let object = class.object("o");
        for preference in ["wait=1", "respond-async"] {
            let call = object.method("close_period").header("prefer", preference);
            call.send().await.problem(Code::Denied);
        }
        let path = format!("{}/openapi.json", class.path());
        let document = class.http.get(path).send().await.expect(200).json();
        assert!(!document.to_string().contains("close-period"));

        let arguments = json!(["close-period", false]);
        let called = object.invoke("ask", arguments.clone()).await;
        assert_eq!(called.expect(200).json(), "done");

        object.invoke("add", json!([5])).await.expect(204);
        object.invoke("post", arguments).await.expect(204);
        eventually("the message closes the period", || async {
            (get(&class, "o").await == 0).then_some(())
        })
        .await;
    });
}

#[test]
fn function_has_no_object_and_method_needs_one() {
    run_on(Kind::Embedded, |server| async move {
        let class = deploy(&server, METER).await;
        let object = class.object("o");
        assert_eq!(class.function("price").send().await.expect(200).json(), 7);
        for preference in ["wait=1", "respond-async"] {
            for (call, right_path) in [
                (object.method("price"), "/functions/price"),
                (class.function("get"), "/objects/ID/invoke/get"),
                (class.function("add").json(&json!([1])), "/invoke/add"),
            ] {
                let reply = call.header("prefer", preference).send().await;
                assert_has(&reply.problem(Code::Invalid)["hint"], right_path);
            }
        }
        let unknown = class.function("cost").send().await.problem(Code::NotFound);
        assert_eq!(unknown["hint"], "its methods: price");

        for (name, to_function, kind) in [("price", false, "a function"), ("get", true, "a method")]
        {
            let reason = format!("`{name}` of class {} is {kind}", class.name);
            let called = object.invoke("ask", json!([name, to_function])).await;
            assert_has(&called.expect(200).json(), &reason);
            let sent = object.invoke("post", json!([name, to_function])).await;
            assert_has(&sent.problem(Code::Invalid)["detail"], &reason);

            let right = object.invoke("post", json!([name, !to_function])).await;
            right.expect(204);
        }
    });
}

#[test]
fn wrong_key_refuses_the_deployment() {
    run_on(Kind::Embedded, |server| async move {
        let class = deploy(&server, METER).await;
        let refusal = async |component, manifest: &str| {
            let reply = class.redeploy(component, manifest).await;
            let problem = reply.problem(Code::InvalidComponent);
            json!(format!("{} {}", problem["detail"], problem["hint"]))
        };

        let unknown = refusal(guests::departments(), "interface = 'metre'").await;
        let interfaces = "test:departments/ledger@1.0.0, test:departments/meter@1.0.0";
        assert_has(&unknown, interfaces);
        for (keys, expected) in [
            ("private = ['ad']", "exports add, get"),
            ("functions = ['price']", "exports add, get"),
            ("method_docs.ad = 'Adds.'", "exports add, get"),
            ("functions = ['add']\natomic = ['add']", "is a function"),
            ("functions = []\nallow.functions = ['add']", "is a method"),
            ("allow.methods = ['add']", "`authorize = true`"),
            (
                "authorize = true\nprivate = ['add']\nallow.methods = ['add']",
                "it is private",
            ),
            (
                "private = ['add']\nmcp = { object = 'caller', tools = ['add'] }",
                "private method",
            ),
        ] {
            let manifest = format!("{LEDGER}{keys}");
            assert_has(&refusal(guests::departments(), &manifest).await, expected);
        }
        for (manifest, expected) in [
            ("authorize = true", "lacks oprc:odgm/authorization"),
            ("http_handler = true", "lacks wasi:http/incoming-handler"),
        ] {
            assert_has(&refusal(guests::purse(), manifest).await, expected);
        }
    });
}

async fn class_with_an_interface_gets_the_handler_and_the_rule_only_on_request(kind: Kind) {
    let (server, root) = closed(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let (_, client) = key(&root, &["call".into()]).await;
    for (keys, of_method, of_handler) in [
        ("authorize = false", 200, 404),
        ("authorize = true\nhttp_handler = true", 403, 204),
    ] {
        let manifest = format!("{LEDGER}allow.methods = ['get']\n{keys}");
        let class = Class::deploy(&root, "Ledger", guests::departments(), &manifest).await;
        let call = class.through(&client).object("o").method("get");
        call.send().await.expect(of_method);
        let request = root.get(format!("{}/http/", class.path()));
        request.send().await.expect(of_handler);
    }
}

async fn project_is_warned_of_exports_that_it_has_not_assigned(kind: Kind) {
    let server = Server::start(kind).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let project = server.scratch();
    fs::write(project.join("all.wasm"), guests::departments()).unwrap();
    let deploy = async |of_meter: &str, of_ledger: &str| {
        let manifest = format!(
            "[[class]]\nname = 'Meter'\ncomponent = 'all.wasm'\n{of_meter}\n\
             [[class]]\nname = 'Ledger'\n{of_ledger}"
        );
        fs::write(project.join("oprc.toml"), manifest).unwrap();
        server.cli(&["deploy", "--force"]).await
    };
    let refused = deploy(METER, "").await;
    assert_eq!(refused.code, 1, "{}", refused.err);
    assert!(refused.err.contains("private in Meter"), "{}", refused.err);

    let warnings = async |of_meter: &str, of_ledger: &str| {
        let deployed = deploy(of_meter, of_ledger).await;
        assert_eq!(deployed.code, 0, "{}", deployed.err);
        ["Ledger has the functions of all", "handler serves no class"]
            .map(|warning| deployed.err.contains(warning))
    };
    assert_eq!(warnings("interface = 'meter'", "").await, [true, false]);
    assert_eq!(warnings(METER, LEDGER).await, [false, true]);
    let serving = format!("{LEDGER}http_handler = true");
    assert_eq!(warnings(METER, &serving).await, [false, false]);
}

async fn separate_deployments_do_not_expose_a_private_method(kind: Kind) {
    let server = Server::start(kind).await;
    let plain = Class::deploy(&server, "Plain", guests::departments(), LEDGER).await;
    let meter = Class::deploy(&server, "Meter", guests::departments(), METER).await;
    let exposing = plain.redeploy(guests::departments(), "").await;
    let private_in_meter = format!("private in {}", meter.name);
    let refusal = exposing.problem(Code::Invalid);
    assert_has(&refusal["detail"], &private_in_meter);

    // The method becomes private after the other class has got all interfaces.
    let public = "interface = 'meter'";
    meter.redeploy(guests::departments(), public).await.ok();
    plain.redeploy(guests::departments(), "").await.ok();
    let exposed = meter.redeploy(guests::departments(), METER).await;
    let refusal = exposed.problem(Code::Invalid);
    assert_has(&refusal["detail"], &private_in_meter);

    let refusal = meter.roll_back(None).await.problem(Code::Invalid);
    assert_has(&refusal["detail"], &private_in_meter);
}

async fn classes_without_an_interface_must_agree_on_a_private_method(kind: Kind) {
    let server = Server::start(kind).await;
    let private = "private = ['closePeriod']";
    let meter = Class::deploy(&server, "Meter", guests::departments(), private).await;
    let plain = Class::deploy(&server, "Plain", guests::departments(), private).await;
    let exposing = plain.redeploy(guests::departments(), "").await;
    let refusal = exposing.problem(Code::Invalid);
    assert_has(&refusal["detail"], &format!("private in {}", meter.name));
    assert_has(&refusal["hint"], "test:departments/ledger");

    // With a single interface, a class cannot get the methods of another class by mistake.
    Class::deploy(
        &server,
        "Closed",
        guests::counter(),
        "private = ['increment']",
    )
    .await;
    let open = Class::deploy(&server, "Open", guests::counter(), "").await;
    let reply = open.object("o").invoke("increment", json!([1])).await;
    assert_eq!(reply.expect(200).json(), 1);
}

async fn concurrent_deployments_do_not_expose_a_private_method(kind: Kind) {
    let server = Server::start(kind).await;
    let plain = Class::deploy(&server, "Plain", guests::departments(), LEDGER).await;
    let meter = Class::deploy(&server, "Meter", guests::departments(), LEDGER).await;
    let (exposing, hiding) = tokio::join!(
        plain.redeploy(guests::departments(), ""),
        meter.redeploy(guests::departments(), METER),
    );
    let (accepted, refused) = if exposing.status < 300 {
        (exposing, hiding)
    } else {
        (hiding, exposing)
    };
    accepted.ok();
    refused.problem(Code::Invalid);
}

embedded!(
    separate_deployments_do_not_expose_a_private_method,
    classes_without_an_interface_must_agree_on_a_private_method,
    concurrent_deployments_do_not_expose_a_private_method,
    keys_outlast_an_upload_without_a_manifest_and_a_restart,
    class_with_an_interface_gets_the_handler_and_the_rule_only_on_request,
    project_is_warned_of_exports_that_it_has_not_assigned,
);
