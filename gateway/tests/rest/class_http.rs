//! Requests to a class's own HTTP handler.

use oprc_types::id::ClassId;
use oprc_types::wire::{HandleHttp, Op};
use reqwest::Method;

use crate::test_gateway::{TestGateway, problem, start};

/// The requests that the host received for its handler.
fn handled(server: &TestGateway) -> Vec<HandleHttp> {
    let seen = server.host.received.lock().unwrap();
    seen.iter()
        .filter_map(|op| {
            if let Op::HandleHttp(request) = op {
                Some(request.clone())
            } else {
                None
            }
        })
        .collect()
}

#[tokio::test]
async fn request_is_forwarded_once_with_path_headers_and_body() {
    let server = start().await;
    for (method, path, forwarded) in [
        ("GET", "/classes/Counter/http", "/"),
        (
            "PURGE",
            "/classes/Counter/http/a/%2F/b?x=1&x=2",
            "/a/%2F/b?x=1&x=2",
        ),
        ("POST", "/classes/Counter/http?nonsense=1", "/?nonsense=1"),
    ] {
        let method: Method = method.parse().unwrap();
        let request = server
            .request(method.clone(), path)
            .header("x-own", "1")
            .body("body");
        let response = request.send().await.unwrap();
        assert_eq!(response.status().as_u16(), 200);
        assert_eq!(response.headers()["x-own"], "1");
        let id = response.headers()["oprc-invocation-id"]
            .to_str()
            .unwrap()
            .to_owned();
        assert_eq!(response.text().await.unwrap(), "body");
        let last = handled(&server).pop().unwrap();
        assert_eq!(
            (last.method.as_str(), last.path.as_str()),
            (method.as_str(), forwarded)
        );
        assert_eq!(last.class_id, ClassId(1));
        assert_eq!(
            (last.invocation, last.authority),
            (id, server.address.to_string())
        );
        assert!(
            !last
                .headers
                .iter()
                .any(|header| ["host", "content-length"].contains(&header.name.as_str()))
        );
    }
    assert_eq!(handled(&server).len(), 3);
    problem(server.get("/classes/Nowhere/http/x"), 404, "not-found").await;
    assert_eq!(handled(&server).len(), 3);
}

#[tokio::test]
async fn connect_does_not_reach_the_handler() {
    let server = start().await;
    let request = "CONNECT /api/v1/classes/Counter/http HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
    let answer = server.raw(request.as_bytes()).await;
    assert!(answer.starts_with("HTTP/1.1 405"), "{answer}");
    assert!(handled(&server).is_empty());
}
