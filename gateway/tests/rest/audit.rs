//! The audit log: what the gateway records of administrators and deployers, and how it lists the
//! records.

use oprc_gateway::{Access, GatewayConfig, TrustedProxies};
use oprc_types::access::Token;
use oprc_types::error::Code;
use oprc_types::wire::Op;
use serde_json::{Value, json as value};

use crate::fake_host::{NODE, unknown};
use crate::test_gateway::{json, problem, start, start_with};

#[tokio::test]
async fn record_names_the_client_and_where_it_is() {
    let token = Token::new(1, [1; 32]);
    let access = Access::Keys {
        root: Some(token.hash()),
        jwt: Vec::new(),
    };
    for (trusted, is_named_by_proxy) in [(vec![], false), (vec!["127.0.0.0/8".to_owned()], true)] {
        let trusted_proxies = TrustedProxies::parse(&trusted).unwrap();
        let config = GatewayConfig {
            access: access.clone(),
            trusted_proxies,
            ..GatewayConfig::default()
        };
        let server = start_with(config).await;
        let drain = server.post(&format!("/cluster/hosts/{NODE}/drain"), "");
        json(
            drain
                .bearer_auth(token.reveal())
                .header("x-forwarded-for", "192.0.2.1"),
            200,
        )
        .await;
        let audited = server.host.audited();
        let [operation] = audited.as_slice() else {
            panic!("{audited:?}")
        };
        assert_eq!(
            (operation.name.as_str(), operation.host),
            ("drain-host", NODE.0)
        );
        let initiator = &operation.initiator;
        assert_eq!(
            (initiator.caller.as_str(), &initiator.gateway),
            ("key:root", &server.address.to_string())
        );
        assert_eq!(
            initiator.address == "192.0.2.1",
            is_named_by_proxy,
            "{initiator:?}"
        );
        assert_eq!(
            initiator.address.starts_with("127.0.0.1:"),
            !is_named_by_proxy,
            "{initiator:?}"
        );
    }
}

#[tokio::test]
async fn request_is_recorded_once_for_all_partitions_and_hosts() {
    let server = start().await;
    json(
        server.post("/classes/Counter/work/purge?id=1-2-0&id=2-2-0", ""),
        200,
    )
    .await;
    json(server.post("/classes/Counter/work/retry?object=a", ""), 200).await;
    json(server.post("/cluster/verify", ""), 202).await;
    let audited = server.host.audited();
    let names: Vec<&str> = audited
        .iter()
        .map(|operation| operation.name.as_str())
        .collect();
    assert_eq!(names, ["purge-work", "retry-work", "verify-replicas"]);
    assert_eq!(audited[0].details, r#"{"count":2}"#);
    assert_eq!(audited[1].object, "a");
}

#[tokio::test]
async fn operation_that_cannot_be_recorded_does_not_begin() {
    let server = start().await;
    server.host.fail_with([unknown(Code::Internal)]);
    let refused = problem(
        server.post("/classes/Counter/work/purge", ""),
        500,
        "internal",
    )
    .await;
    assert!(
        refused["hint"].as_str().unwrap().contains("has not begun"),
        "{refused}"
    );
    let received = server.host.received.lock().unwrap();
    assert!(!received.iter().any(|op| matches!(op, Op::ChangeWork(_))));
}

#[tokio::test]
async fn pages_continue_in_the_requested_order() {
    let server = start().await;
    for (order, pages) in [
        ("oldest", [vec![1, 3], vec![5]]),
        ("newest", [vec![5, 3], vec![1]]),
    ] {
        let mut cursor = String::new();
        for expected in pages {
            let page = json(
                server.get(&format!("/audit?order={order}&limit=2{cursor}")),
                200,
            )
            .await;
            let items = page["items"].as_array().unwrap().iter();
            assert_eq!(
                items.map(|item| item["number"].clone()).collect::<Value>(),
                value!(expected)
            );
            cursor = page["next"]
                .as_str()
                .map_or_else(String::new, |next| format!("&cursor={next}"));
        }
        assert_eq!(cursor, "", "{order}: the last page has no cursor");
    }
    problem(server.get("/audit?order=x"), 400, "invalid").await;
    problem(server.get("/audit?tail=1"), 400, "invalid").await;
}
