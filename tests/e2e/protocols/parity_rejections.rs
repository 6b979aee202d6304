//! Every protocol reports the same problem if the gateway rejects a call before it runs.

use oprc_tests::protocols::{Protocol, ProtocolCall, Protocols};
use oprc_tests::{Class, Cli, Http, Kind, Server, embedded, eventually, guests, run};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authorization::{close, key};
use crate::protocols::parity::without_timed_detail;

embedded!(missing_key_or_scope_is_rejected_alike);

/// Makes a call by every protocol, and returns their common problem. It has no operation and no
/// subject, because gRPC knows only the path of a call until it has read the message.
async fn common_problem(protocols: &Protocols, protocol_call: &ProtocolCall) -> Value {
    let mut first: Option<Value> = None;
    for protocol in Protocol::ALL {
        let mut problem = without_timed_detail(
            protocols
                .ask(protocol, protocol_call)
                .await
                .answer
                .unwrap_err(),
        );
        for member in ["operation", "subject"] {
            problem[member].take();
        }
        assert_eq!(
            *first.get_or_insert_with(|| problem.clone()),
            problem,
            "by {protocol}"
        );
    }
    first.unwrap()
}

fn plain(class: &str, call: Option<(&str, Value)>) -> ProtocolCall {
    ProtocolCall {
        class: class.to_owned(),
        object: Some("o".to_owned()),
        call: call.map(|(method, arguments)| (method.to_owned(), arguments)),
        key: None,
        timeout_ms: None,
        raw: false,
    }
}

async fn missing_key_or_scope_is_rejected_alike(kind: Kind) {
    let server = Server::prepare(kind);
    let root = close(&server, &["--mesh-listen", &server.query_endpoint()]).await;
    let _logs_on_panic = server.show_logs_on_panic();
    let class = Class::deploy(&root, "Closed", guests::prober(), "").await;
    class
        .object("o")
        .invoke("add", json!({ "by": 1 }))
        .await
        .expect(200);
    let unknown = Cli::run(&["key", "token"], server.scratch(), &[], None)
        .await
        .ok();
    let (_, reader) = key(&root, &[format!("read:{}", class.name)]).await;
    let (_, elsewhere) = key(&root, &["write:Elsewhere".to_owned()]).await;
    let shown = |http: &Http| http.authorization().unwrap()["Bearer ".len()..].to_owned();
    let add = || Some(("add", json!({ "by": 1 })));
    for (token, call, code) in [
        (None, add(), Code::Unauthenticated),
        (None, None, Code::Unauthenticated),
        (
            Some(unknown.trim().to_owned()),
            add(),
            Code::Unauthenticated,
        ),
        (Some(unknown.trim().to_owned()), None, Code::Unauthenticated),
        (Some(shown(&reader)), add(), Code::Denied),
        (Some(shown(&elsewhere)), None, Code::Denied),
    ] {
        let protocols = Protocols::of(&server, token.as_deref()).await;
        let problem = common_problem(&protocols, &plain(&class.name, call.clone())).await;
        assert_eq!(problem["code"], code.as_str(), "{problem}");
        // missing objects get the same answer
        let absent = common_problem(&protocols, &plain("Absent", call)).await;
        let same = problem.to_string().replace(&class.name, "Absent");
        assert_eq!(serde_json::from_str::<Value>(&same).unwrap(), absent);
    }
    let protocols = Protocols::of(&server, Some(&shown(&reader))).await;
    for protocol in Protocol::ALL {
        let read = protocols
            .ask(protocol, &plain(&class.name, None))
            .await
            .answer
            .unwrap();
        assert_eq!(
            read["fields"],
            json!({ "n": 1 }),
            "by {protocol}: the rejected calls had no effect"
        );
    }
}

#[test]
fn overloaded_gateway_rejects_alike() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        server.tune(
            "max-concurrency",
            &crate::limits::call_floods::FEW_CALLS.to_string(),
        );
        server.accept_zenoh_queries();
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(
            &server,
            "Full",
            guests::prober(),
            crate::limits::call_floods::SLEEPY,
        )
        .await;
        let protocols = Protocols::of(&server, None).await;
        let mut naps = crate::limits::call_floods::fill_class(&class).await;
        let problem = common_problem(
            &protocols,
            &plain(&class.name, Some(("add", json!({ "by": 1 })))),
        )
        .await;
        assert_eq!(
            (&problem["code"], &problem["outcome"]),
            (&json!("overloaded"), &json!("not-run"))
        );
        assert!(naps.try_join_next().is_none(), "it was full all the while");
    });
}

#[test]
fn missing_host_is_reported_alike() {
    run(async {
        let server = Server::prepare(Kind::Apart);
        server.accept_zenoh_queries();
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let class = Class::deploy(&server, "Gone", guests::prober(), "").await;
        let protocols = Protocols::of(&server, None).await;
        server.kill_host();
        eventually("the gateway misses it", || async {
            (server.http().get("/readyz").send().await.status != 200).then_some(())
        })
        .await;
        let protocol_call = ProtocolCall {
            timeout_ms: Some(500),
            ..plain(&class.name, Some(("add", json!({ "by": 1 }))))
        };
        let problem = common_problem(&protocols, &protocol_call).await;
        assert_eq!(
            (&problem["code"], &problem["outcome"]),
            (&json!("unavailable"), &json!("not-run"))
        );
    });
}
