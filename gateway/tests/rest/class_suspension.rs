//! Read-only classes and quarantined methods: what the gateway sends and records.

use reqwest::Method;

use crate::test_gateway::{start, text};

#[tokio::test]
async fn suspensions_are_recorded() {
    let server = start().await;
    for path in [
        "/classes/Counter/read-only",
        "/classes/Counter/quarantine/echo",
    ] {
        text(server.request(Method::PUT, path), 204).await;
        text(server.request(Method::DELETE, path), 204).await;
    }
    let audited = server.host.audited();
    let names: Vec<_> = audited
        .iter()
        .map(|operation| operation.name.as_str())
        .collect();
    assert_eq!(
        names,
        [
            "begin-read-only",
            "end-read-only",
            "begin-quarantine",
            "end-quarantine"
        ]
    );
    assert_eq!(audited[2].details, r#"{"method":"echo"}"#);
}
