//! Configuration and secrets of classes: what the gateway sends, and that it never shows a secret.

use oprc_types::wire::Op;
use reqwest::Method;
use serde_json::json as value;

use crate::test_gateway::{json, problem, start, text};

#[tokio::test]
async fn values_and_secrets_are_listed_apart() {
    let server = start().await;
    let values = json(server.get("/classes/Counter/config"), 200).await;
    let currency = value!({ "name": "CURRENCY", "value": "EUR", "changed_at_ms": null });
    assert_eq!(values, value!({ "items": [currency], "next": null }));
    let secrets = json(server.get("/classes/Counter/secrets"), 200).await;
    let api_key = value!({ "name": "API_KEY", "changed_at_ms": 5, "key_id": "00000000000000ab" });
    assert_eq!(secrets, value!({ "items": [api_key], "next": null }));
}

#[tokio::test]
async fn change_is_recorded_without_its_values() {
    let server = start().await;
    let patch =
        |path: &str, body: serde_json::Value| server.request(Method::PATCH, path).json(&body);
    let secrets = value!({ "API_KEY": "hidden", "OLD": null });
    text(patch("/classes/Counter/secrets", secrets), 204).await;
    text(
        patch("/classes/Counter/config", value!({ "CURRENCY": "EUR" })),
        204,
    )
    .await;
    let audited = server.host.audited();
    let names: Vec<_> = audited
        .iter()
        .map(|operation| operation.name.as_str())
        .collect();
    assert_eq!(names, ["change-secrets", "change-config"]);
    assert_eq!(
        audited[0].details,
        r#"{"removed":["OLD"],"set":["API_KEY"]}"#
    );
    let received = server.host.received.lock().unwrap();
    let changes = received.iter().filter_map(|op| match op {
        Op::Audited(request) => match &request.op {
            Some(Op::ChangeConfig(change)) => {
                Some((change.secret, change.set.len(), change.removed.len()))
            }
            _ => None,
        },
        _ => None,
    });
    assert_eq!(changes.collect::<Vec<_>>(), [(true, 1, 1), (false, 1, 0)]);
}

#[tokio::test]
async fn invalid_change_is_rejected() {
    let server = start().await;
    let patch = |body: &'static str| {
        let request = server
            .request(Method::PATCH, "/classes/Counter/secrets")
            .body(body);
        request.header("content-type", "application/json")
    };
    let refused = problem(patch(r#"{"API_KEY": 12345}"#), 400, "invalid").await;
    assert!(!refused.to_string().contains("12345"), "{refused}");
}
