//! A server that requires no credentials serves its users and not the web pages that they visit.
//! Every route is tried, as a page of another origin would ask, and as one whose name was made to
//! point here (DNS rebinding).

use std::time::Duration;

use oprc_tests::grpc::METHODS;
use oprc_tests::{Call, Class, Http, Kind, Reply, Server, embedded, guests, raw_http, run};
use oprc_types::error::Code;
use serde_json::{Value, json};

use crate::access::authentication_on_all_routes::{filled, operations, request};

embedded!(
    pages_of_other_origins_are_refused_everywhere,
    other_hosts_are_refused_everywhere,
    a_request_names_one_host
);

/// gRPC's own services.
const STANDARD: [&str; 3] = [
    "/grpc.health.v1.Health/Check",
    "/grpc.health.v1.Health/Watch",
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
];

/// What a browser adds when a page of another site asks.
fn of_other_page(call: Call) -> Call {
    call.header("origin", "https://evil.example")
        .header("sec-fetch-site", "cross-site")
}

/// Sends every operation of REST with `change`, and checks the refusal.
async fn refused_by_rest(class: &Class, change: impl Fn(Call) -> Call, check: impl Fn(&Reply)) {
    let http = &class.http;
    let document = http.get("/openapi.json").send().await.expect(200).json();
    let of_class = http
        .get(format!("{}/openapi.json", class.path()))
        .send()
        .await
        .expect(200)
        .json();
    let all: Vec<_> = operations(&document)
        .into_iter()
        .chain(operations(&of_class))
        .collect();
    assert!(all.len() > 30, "the documents were read: {}", all.len());
    for (_, verb, path, _) in all {
        check(
            &change(request(http, &verb, &filled(path, &class.name)))
                .send()
                .await,
        );
    }
    // what the class serves itself, with a method of its own, and a question beforehand
    for method in ["OPTIONS", "PROPFIND"] {
        let call = http.call(method, format!("{}/http/echo", class.path()));
        check(
            &change(call.header("access-control-request-method", "PUT"))
                .send()
                .await,
        );
    }
}

/// Sends an empty message to every gRPC method, and checks the status.
async fn refused_by_grpc(http: &Http, change: impl Fn(Call) -> Call, status: &str) {
    for method in METHODS.iter().chain(&STANDARD) {
        let call = http.post(*method).body("application/grpc", vec![0; 5]);
        let reply = change(call).send().await.expect(200);
        assert_eq!(
            reply.header("grpc-status"),
            Some(status),
            "{method}: {reply:?}"
        );
    }
}

async fn pages_of_other_origins_are_refused_everywhere(server: Server) {
    let class = Class::deploy(&server, "Page", guests::web(), "").await;
    class
        .object("o")
        .put(&json!({ "n": 1 }))
        .send()
        .await
        .expect(201);
    let check = |reply: &Reply| {
        if reply.body.is_empty() {
            assert_eq!(reply.status, 403, "the answer to HEAD: {reply:?}");
        } else {
            assert!(
                reply.problem(Code::Denied)["hint"]
                    .to_string()
                    .contains("--cors-origin")
            );
        }
    };
    refused_by_rest(&class, of_other_page, check).await;
    // browsers tell less of themselves to servers without TLS
    refused_by_rest(
        &class,
        |call| call.header("origin", "https://evil.example"),
        check,
    )
    .await;
    refused_by_rest(
        &class,
        |call| call.header("sec-fetch-site", "cross-site"),
        check,
    )
    .await;
    refused_by_grpc(&server.http().multiplexed().await, of_other_page, "7").await;
    assert_eq!(
        class.object("o").fields().await,
        json!({ "n": 1 }),
        "nothing was done"
    );
}

async fn other_hosts_are_refused_everywhere(server: Server) {
    let class = Class::deploy(&server, "Rebound", guests::web(), "").await;
    class
        .object("o")
        .put(&json!({ "n": 1 }))
        .send()
        .await
        .expect(201);
    // the browser takes the gateway for the page's own server
    let rebound = |call: Call| {
        let call = call
            .host("rebind.evil.example:8080")
            .header("origin", "http://rebind.evil.example:8080");
        call.header("sec-fetch-site", "same-origin")
    };
    let check = |reply: &Reply| {
        if reply.body.is_empty() {
            assert_eq!(reply.status, 421, "the answer to HEAD: {reply:?}");
        } else {
            let hint = reply.problem_with(Code::Invalid, 421)["hint"].to_string();
            assert!(hint.contains("--allowed-host"), "{hint}");
        }
    };
    refused_by_rest(&class, rebound, check).await;
    refused_by_grpc(&server.http().multiplexed().await, rebound, "3").await;
    assert_eq!(
        class.object("o").fields().await,
        json!({ "n": 1 }),
        "nothing was done"
    );
    for host in ["localhost", "app.localhost:1", "127.0.0.1", "[::1]:8080"] {
        server
            .http()
            .get("/healthz")
            .host(host)
            .send()
            .await
            .expect(200);
    }
}

async fn a_request_names_one_host(server: Server) {
    let port = server.http().address().port();
    let status = async |head: &str| {
        let request = format!("GET /healthz {head}\r\nConnection: close\r\n\r\n");
        let answer = raw_http::exchange(port, request.as_bytes(), Duration::from_secs(10)).await;
        answer
            .split(' ')
            .nth(1)
            .map(str::to_owned)
            .unwrap_or_default()
    };
    for refused in [
        "HTTP/1.1",
        "HTTP/1.1\r\nHost:",
        "HTTP/1.1\r\nHost: localhost\r\nHost: localhost",
        "HTTP/1.1\r\nHost: localhost\r\nhost: evil.example",
    ] {
        assert_eq!(status(refused).await, "400", "{refused:?}");
    }
    for served in [
        "HTTP/1.1\r\nHost: localhost",
        "HTTP/1.0\r\nHost: localhost",
        "HTTP/1.0",
    ] {
        assert_eq!(status(served).await, "200", "{served:?}");
    }
    let http2 = server.http().multiplexed().await;
    http2
        .get("/healthz")
        .header("host", "localhost")
        .send()
        .await
        .problem(Code::Invalid);
}

/// What the operator configures is allowed, and nothing else.
#[test]
fn configured_origins_and_hosts_are_served() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let page = "http://localhost:3000";
        server.set_ingress_args(&["--cors-origin", page, "--allowed-host", "oprc.example"]);
        server.launch().await;
        let _logs_on_panic = server.show_logs_on_panic();
        let list = || server.http().get("/api/v1/classes");
        let reply = list()
            .header("origin", page)
            .header("sec-fetch-site", "same-site")
            .send()
            .await
            .expect(200);
        assert_eq!(reply.header("access-control-allow-origin"), Some(page));
        list()
            .header("origin", "http://localhost:3001")
            .send()
            .await
            .problem(Code::Denied);
        list()
            .host("oprc.example")
            .header("origin", "https://oprc.example")
            .send()
            .await
            .expect(200);
        list()
            .host("www.oprc.example")
            .send()
            .await
            .problem_with(Code::Invalid, 421);
    });
}

/// With authentication, names are free. A page of another origin has no key, unless a proxy adds
/// one.
#[test]
fn names_are_free_with_authentication() {
    run(async {
        let (server, root) = crate::access::authorization::closed(Kind::Embedded).await;
        let _logs_on_panic = server.show_logs_on_panic();
        let list = |http: &Http| http.get("/api/v1/classes").host("oprc.example");
        list(&server.http())
            .send()
            .await
            .problem(Code::Unauthenticated);
        let classes: Value = list(&root).send().await.expect(200).json();
        assert_eq!(classes["items"], json!([]));
        let foreign = of_other_page(list(&root)).send().await;
        foreign.problem(Code::Denied);
    });
}
