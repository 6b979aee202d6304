//! A component calls other classes through imports with WIT types, and the host converts the
//! values.

use oprc_tests::{Class, Kind, Server, eventually, guests, run, run_on, unique};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::objects::expiry_of_values::{finalize, server_before_finalize};

/// Two classes of the same component: the caller and the callee.
async fn classes(server: &Server) -> (Class, Class) {
    let deploy = async |name| Class::deploy(server, name, guests::typed_caller(), "").await;
    (deploy("Meter").await, deploy("Invoice").await)
}

/// The invoice that `get-invoice` returns for this name.
fn invoice(name: &str) -> Value {
    json!({
        "customer-name": name,
        "plan": "pay-as-you-go",
        "rights": ["write-all"],
        "usages": ["ping", { "egress-bytes": u64::MAX }],
        "total-cents": i64::MIN,
        "note": null,
        "scan": "AP8=",
        "pair": ["ü", 0.5],
    })
}

fn address(class: &Class, id: &str) -> Value {
    json!({ "class": class.name, "id": id })
}

fn assert_detail(problem: &Value, expected: &str) {
    let detail = problem["detail"].as_str().unwrap();
    assert!(detail.contains(expected), "{detail}");
}

#[test]
fn values_arrive_as_a_client_would_send_them() {
    run_on(Kind::Embedded, |server| async move {
        let (meters, invoices) = classes(&server).await;
        let meter = meters.object("acme");
        let sent = invoice("12345 \"Ltd\"\n");
        let direct = invoices.object("direct");
        direct.invoke("issue", json!([sent])).await.expect(204);
        let expected = direct.fields().await;

        let called = json!([address(&invoices, "called"), sent]);
        assert_eq!(meter.invoke("relay", called).await.expect(200).json(), sent);
        assert_eq!(invoices.object("called").fields().await, expected);

        let posted = json!([address(&invoices, "posted"), sent]);
        meter.invoke("post", posted).await.expect(204);
        let posted = invoices.object("posted");
        eventually("the message arrives", || async {
            (posted.get().await.status == 200).then_some(())
        })
        .await;
        assert_eq!(posted.fields().await, expected);
    });
}

#[test]
fn function_gets_optional_arguments_and_returns_large_results() {
    run_on(Kind::Embedded, |server| async move {
        let (meters, invoices) = classes(&server).await;
        let (meter, class) = (meters.object("acme"), &invoices.name);
        for (method, arguments, expected) in [
            ("relay-multiply", json!([class, 21]), 42),
            ("relay-multiply", json!([class, 21, 3]), 63),
            ("sum", json!([class, 4]), 6),
            ("sum", json!([class, 50_000]), 1_249_975_000),
        ] {
            let reply = meter.invoke(method, arguments).await;
            assert_eq!(reply.expect(200).json(), expected);
        }
    });
}

#[test]
fn error_type_of_the_import_decides_which_failures_the_caller_handles() {
    run_on(Kind::Embedded, |server| async move {
        let (meters, invoices) = classes(&server).await;
        let meter = meters.object("acme");
        let (first, sent) = (address(&invoices, "first"), invoice("Ann"));
        let unknown = json!({ "class": "Unknown", "id": "first" });

        let undeclared = meter.invoke("customer", json!([first])).await;
        assert_eq!(
            undeclared.problem(Code::FunctionError)["error"],
            "not-issued"
        );
        for (to, expected) in [
            (&first, "issued"),
            (&first, "\"already-issued\""),
            (&unknown, "not-found"),
            (&address(&invoices, ""), "invalid"),
        ] {
            let reply = meter.invoke("try-issue", json!([to, sent])).await;
            assert_eq!(reply.expect(200).json(), expected);
        }

        let declared = meter.invoke("relay", json!([first, sent])).await;
        assert_eq!(
            declared.problem(Code::FunctionError)["error"],
            "already-issued"
        );
        let failed = meter.invoke("relay", json!([unknown, sent])).await;
        let expected = "the call of Unknown/first.issue failed with not-found";
        assert_detail(&failed.problem(Code::Trap), expected);
    });
}

#[test]
fn result_may_have_more_members_but_no_other_type() {
    run_on(Kind::Embedded, |server| async move {
        let (meters, invoices) = classes(&server).await;
        let meter = meters.object("acme");
        let issued = invoices.object("first");
        let arguments = json!([invoice("Ann")]);
        issued.invoke("issue", arguments).await.expect(204);
        let name = (meter.invoke("customer", json!([address(&invoices, "first")]))).await;
        assert_eq!(name.expect(200).json(), "Ann");

        let misread = meter.invoke("misread", json!([invoices.name])).await;
        let expected = "result: expected bool, found number 2";
        assert_detail(&misread.problem(Code::Trap), expected);
    });
}

#[test]
fn wrong_arguments_fail_the_caller_before_anything_is_written() {
    run_on(Kind::Embedded, |server| async move {
        let (meters, invoices) = classes(&server).await;
        let (meter, to) = (meters.object("acme"), address(&invoices, "first"));
        let posted = meter.invoke("post-wrong", json!([to])).await;
        assert_detail(&posted.problem(Code::Invalid), "number: unknown parameter");
        let called = meter.invoke("issue-nan", json!([to, invoice("Ann")])).await;
        assert_detail(&called.problem(Code::Trap), "NaN has no JSON form");

        meter.get().await.problem(Code::NotFound);
        invoices.object("first").get().await.problem(Code::NotFound);
    });
}

#[test]
fn options_make_a_timer() {
    run_on(Kind::Embedded, |server| async move {
        let (meters, invoices) = classes(&server).await;
        let meter = meters.object("acme");
        let timer = json!([address(&invoices, "later"), invoice("Ann"), "period"]);
        meter.invoke("post", timer).await.expect(204);
        for was_waiting in [true, false] {
            let cancelled = meter.invoke("cancel", json!(["period"])).await;
            assert_eq!(cancelled.expect(200).json(), was_waiting);
        }
    });
}

#[test]
fn deployment_refuses_an_import_that_cannot_be_a_call() {
    const OPTIONS: &str = r#"
        (type $due' (variant (case "now") (case "delay" u64) (case "at" u64)))
        (export "due" (type $due (eq $due')))
        (type $options' (record (field "due" $due) (field "key" (option string))))
        (export "options" (type $options (eq $options')))"#;
    let message = r#"(func (param "class" string) (param "options" $options) (result u32))"#;
    let call = r#"(export "total" (func (param "class" string)))"#;
    let without_receiver = r#"(export "issue" (func (param "cents" u32)))"#;
    let cases = [
        (without_receiver.to_owned(), "`object: object-ref`"),
        (
            format!("{call} {without_receiver}"),
            "`issue` does not begin with a receiver",
        ),
        (
            format!(r#"{OPTIONS} (export "issue" {message})"#),
            "`issue` sends a message, but has a result",
        ),
    ];
    run_on(Kind::Embedded, |server| async move {
        for (exports, expected) in cases {
            let text = format!(r#"(component (import "acme:billing/calls" (instance {exports})))"#);
            let class = Class {
                http: server.http(),
                name: unique("Refused"),
            };
            let upload = class.upload(wat::parse_str(text).unwrap().into(), None);
            let problem = upload.send().await.problem(Code::InvalidComponent);
            assert!(problem.to_string().contains(expected), "{problem}");
        }
    });
}

#[test]
fn deployment_warns_of_imports_that_fit_no_method() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let class = Class {
            http: server.http(),
            name: "Billing".to_owned(),
        };
        let warnings = async |manifest: &str| {
            let deployed = class.redeploy(guests::typed_caller(), manifest).await;
            deployed.expect(201).json()["warnings"].clone()
        };
        let expected = json!([
            "a call of the import `multiply` can fail: Billing.multiply returns u64",
            "a call of the import `get-invoice` can fail: Billing.get-invoice has no parameter \
             `number`",
        ]);
        assert_eq!(warnings("").await, expected);

        let without_numbers = warnings("functions = ['multiply']").await.to_string();
        let expected = "the import `numbers` is no function of your classes";
        assert!(without_numbers.contains(expected), "{without_numbers}");
    });
}

#[test]
fn typed_imports_wait_for_finalize() {
    run(async {
        let server = server_before_finalize().await;
        let class = Class {
            http: server.http(),
            name: unique("Early"),
        };
        let refused = class.upload(guests::typed_caller(), None).send().await;
        assert_detail(&refused.problem(Code::Conflict), "cluster version 33");
        finalize(&server).await;
        Class::deploy(&server, "Later", guests::typed_caller(), "").await;
    });
}
