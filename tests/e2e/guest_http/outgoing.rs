//! A class sends HTTP requests only to the origins of its manifest, and within the limits.

use std::net::ToSocketAddrs as _;

use oprc_tests::{Class, HttpOrigin, Kind, Server, embedded, guests, run};
use oprc_types::error::Code;
use oprc_types::limits::{
    HTTP_BODY_BYTES_MAX, HTTP_REQUESTS_PER_TURN_MAX, HTTP_RESPONSE_HEAD_BYTES_MAX,
};
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::access::tls::{Authority, Files, launch};

embedded!(
    only_origins_of_the_manifest_are_allowed,
    name_of_an_internal_address_is_denied,
    redirect_is_not_followed,
    headers_and_bodies_are_unchanged,
    bodies_are_bounded,
    many_requests_at_once,
    invalid_origin_is_rejected
);

/// Deploys a class that may send requests to `origins`. Its manifest has `more` before the origins.
pub(crate) async fn deploy(server: &Server, more: &str, origins: &[String]) -> Class {
    let manifest = format!("readonly = [\"peek\"]\n{more}\n[class.allow]\nhttp = {origins:?}");
    Class::deploy(server, "Web", guests::web(), &manifest).await
}

pub(crate) fn request(method: &str, url: impl Into<String>) -> Value {
    let url: String = url.into();
    json!({ "wish": { "method": method, "url": url, "headers": [], "body": "" } })
}

/// The result that the function `fetch` gets for a request.
pub(crate) async fn fetch(class: &Class, method: &str, url: String) -> String {
    let result = class
        .function("fetch")
        .json(&request(method, url))
        .send()
        .await
        .expect(200)
        .json();
    result.as_str().unwrap().to_owned()
}

async fn only_origins_of_the_manifest_are_allowed(server: Server) {
    let origin = HttpOrigin::new().await;
    let other = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    let result = fetch(&class, "GET", origin.url() + "/a/b?c=d").await;
    let result: Value = serde_json::from_str(result.strip_prefix("200 ").unwrap()).unwrap();
    assert_eq!(
        result,
        json!({ "method": "GET", "path": "/a/b?c=d", "body": "" })
    );
    assert_eq!(
        origin.received("/")[0].headers["host"],
        format!("127.0.0.1:{}", origin.port())
    );
    for url in [
        other.url() + "/",
        format!("http://localhost:{}/", origin.port()),
        format!("https://127.0.0.1:{}/", origin.port()),
        "http://169.254.169.254/latest/meta-data".to_owned(),
    ] {
        assert_eq!(
            fetch(&class, "GET", url.clone()).await,
            "HttpRequestDenied",
            "{url}"
        );
    }
    for url in [
        format!("http://x@127.0.0.1:{}/", origin.port()),
        "http://2130706433/".to_owned(),
    ] {
        assert_eq!(
            fetch(&class, "GET", url.clone()).await,
            "HttpRequestUriInvalid",
            "{url}"
        );
    }
    // by default no origin is allowed, but the component can be deployed
    let none = Class::deploy(&server, "Web", guests::web(), "").await;
    assert_eq!(fetch(&none, "GET", origin.url()).await, "HttpRequestDenied");
    assert_eq!(
        (origin.received("/").len(), other.received("/").len()),
        (1, 0)
    );
    let described = class.http.get(class.path()).send().await.expect(200).json();
    assert_eq!(
        (&described["http_origins"], &described["serves_http"]),
        (&json!([origin.url()]), &json!(true))
    );
}

/// The name `localhost` allows this machine. No other name does, even if it resolves to a loopback
/// address.
async fn name_of_an_internal_address_is_denied(server: Server) {
    let origin = HttpOrigin::new().await;
    let named = |name: &str| format!("http://{name}:{}", origin.port());
    let class = deploy(&server, "", &[named("localhost")]).await;
    assert!(
        fetch(&class, "GET", named("localhost"))
            .await
            .starts_with("200 ")
    );
    assert_eq!(
        fetch(&class, "GET", named("127.0.0.1")).await,
        "HttpRequestDenied"
    );
    // this machine's own name, which its hosts file may map to a loopback address
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname")
        .unwrap()
        .trim()
        .to_lowercase();
    let inside = (name.as_str(), 80)
        .to_socket_addrs()
        .into_iter()
        .flatten()
        .any(|address| address.ip().is_loopback());
    let class = deploy(&server, "", &[named(&name)]).await;
    let result = fetch(&class, "GET", named(&name)).await;
    if inside {
        assert_eq!(result, "DestinationIpProhibited", "{name}");
        let more = format!("http = {:?}\nnetworks = [\"127.0.0.0/8\"]", [named(&name)]);
        let open = Class::deploy(
            &server,
            "Web",
            guests::web(),
            &format!("[class.allow]\n{more}"),
        )
        .await;
        assert!(fetch(&open, "GET", named(&name)).await.starts_with("200 "));
    } else {
        assert!(!result.starts_with("200 "), "{name}: {result}");
    }
    assert_eq!(origin.received("/").len(), 1 + usize::from(inside));
}

async fn redirect_is_not_followed(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    assert_eq!(
        fetch(&class, "GET", origin.url() + "/redirect").await,
        "302 "
    );
    assert_eq!(origin.received("/").len(), 1);
}

async fn headers_and_bodies_are_unchanged(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    let body = "ä\u{0}".repeat(5_000);
    let arguments = json!({ "wish": { "method": "PUT", "url": origin.url() + "/x", "headers": [["x-own", "1"], ["x-own", "2"]],
                                 "body": body } });
    let result = class
        .function("fetch")
        .json(&arguments)
        .send()
        .await
        .expect(200)
        .json();
    let result = result
        .as_str()
        .unwrap()
        .strip_prefix("200 ")
        .unwrap()
        .to_owned();
    assert_eq!(
        serde_json::from_str::<Value>(&result).unwrap()["body"],
        body
    );
    let request = &origin.received("/x")[0];
    let own: Vec<_> = request
        .headers
        .get_all("x-own")
        .iter()
        .map(|own| own.to_str().unwrap())
        .collect();
    assert_eq!((own, request.bytes), (vec!["1", "2"], body.len()));
    // only the host sets these headers
    for name in ["host", "connection", "transfer-encoding"] {
        let arguments = json!({ "wish": { "method": "GET", "url": origin.url(), "headers": [[name, "x"]], "body": "" } });
        let result = class
            .function("fetch")
            .json(&arguments)
            .send()
            .await
            .expect(200)
            .json();
        assert!(
            result.as_str().unwrap().contains("Forbidden"),
            "{name}: {result}"
        );
    }
    assert_eq!(
        fetch(&class, "TRACE", origin.url()).await,
        "HttpRequestMethodInvalid"
    );
    assert_eq!(
        fetch(&class, "HEAD", origin.url() + "/announced/5").await,
        "200 "
    );
}

async fn bodies_are_bounded(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(
        &server,
        "[class.limits]\ncpu_ms = 10000\nwall_ms = 60000",
        &[origin.url()],
    )
    .await;
    let download = async |path: String| {
        let body = json!({ "url": origin.url() + &path });
        let call = class
            .function("download")
            .header("x-request-timeout-ms", 60_000)
            .json(&body);
        call.send()
            .await
            .expect(200)
            .json()
            .as_str()
            .unwrap()
            .to_owned()
    };
    let most = HTTP_BODY_BYTES_MAX;
    for kind in ["announced", "chunked"] {
        assert_eq!(download(format!("/{kind}/{most}")).await, most.to_string());
    }
    let past = format!("HttpResponseBodySize(Some({most}))");
    assert_eq!(download(format!("/announced/{}", most + 1)).await, past);
    let result = download(format!("/chunked/{}", most + 1)).await;
    assert!(
        result.starts_with("broken: ") && result.contains("body size") && !result.contains('\n'),
        "{result}"
    );
    let upload = async |bytes: u64| {
        let body = json!({ "url": origin.url() + "/length", "bytes": bytes });
        let call = class
            .function("upload")
            .header("x-request-timeout-ms", 60_000)
            .json(&body);
        call.send()
            .await
            .expect(200)
            .json()
            .as_str()
            .unwrap()
            .to_owned()
    };
    assert_eq!(upload(most).await, format!("200 {most}"));
    assert_eq!(
        upload(most + 1).await,
        format!("HttpRequestBodySize(Some({most}))")
    );
    assert_eq!(
        origin.received("/length").len(),
        1,
        "the oversized request does not arrive"
    );
    let head = fetch(
        &class,
        "GET",
        format!("{}/head/{HTTP_RESPONSE_HEAD_BYTES_MAX}", origin.url()),
    )
    .await;
    assert_eq!(
        head,
        format!("HttpResponseHeaderSectionSize(Some({HTTP_RESPONSE_HEAD_BYTES_MAX}))")
    );
    let head = fetch(
        &class,
        "GET",
        format!("{}/head/{}", origin.url(), HTTP_RESPONSE_HEAD_BYTES_MAX / 2),
    )
    .await;
    assert_eq!(head, "200 ");
}

async fn many_requests_at_once(server: Server) {
    let origin = HttpOrigin::new().await;
    let class = deploy(&server, "", &[origin.url()]).await;
    let mut calls = JoinSet::new();
    for n in 0..100 {
        let class = class.clone();
        let url = format!("{}/many/{n}", origin.url());
        calls.spawn(async move { fetch(&class, "POST", url).await });
    }
    for result in calls.join_all().await {
        assert!(result.starts_with("200 "), "{result}");
    }
    assert_eq!(origin.received("/many").len(), 100);
    // this is the limit of concurrent requests of a turn: here none ends before all have started
    let count = HTTP_REQUESTS_PER_TURN_MAX + 1;
    let body = json!({ "url": origin.url() + "/burst", "count": count });
    let result = class
        .function("burst")
        .json(&body)
        .send()
        .await
        .expect(200)
        .json();
    let result: Vec<_> = result
        .as_array()
        .unwrap()
        .iter()
        .map(|result| result.as_str().unwrap())
        .collect();
    let (sent, refused) = result.split_at(HTTP_REQUESTS_PER_TURN_MAX);
    assert!(
        sent.iter().all(|result| result.starts_with("200 ")),
        "{result:?}"
    );
    assert_eq!(refused, ["ConnectionLimitReached"]);
    assert_eq!(origin.received("/burst").len(), HTTP_REQUESTS_PER_TURN_MAX);
}

async fn invalid_origin_is_rejected(server: Server) {
    let class = deploy(&server, "", &[]).await;
    for (allow, why) in [
        (
            "http = [\"https://api.example.com/v1\"]",
            "leave out \"/v1\"",
        ),
        ("http = [\"api.example.com\"]", "starts with https://"),
        ("http = [\"https://*.com\"]", "two parts"),
        ("networks = [\"0.0.0.0/0\"]", "8 to 32"),
    ] {
        let refused = class
            .redeploy(guests::web(), &format!("[class.allow]\n{allow}"))
            .await;
        let refused = refused.problem(Code::Invalid);
        assert!(
            refused["detail"].as_str().unwrap().contains(why),
            "{refused}"
        );
    }
}

/// The host verifies a certificate with the authorities of its machine, for the name or address in
/// the URL.
#[test]
fn only_certificates_that_the_machine_trusts_are_accepted() {
    run(async {
        let trusted = Server::prepare(Kind::Embedded);
        let strange = Server::prepare(Kind::Embedded);
        let authorities =
            [&trusted, &strange].map(|origin| Authority::new(origin.scratch(), "origin"));
        for (origin, authority) in [&trusted, &strange].into_iter().zip(&authorities) {
            let files = Files::new(origin.scratch());
            files.put(authority.issue());
            origin.set_ingress_args(&files.args());
            launch(origin, &["--ca", authority.file.to_str().unwrap()]).await;
        }
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        server.start_host_with(&[("SSL_CERT_FILE", authorities[0].file.to_str().unwrap())]);
        server.ready().await;
        let at = |origin: &Server, host: &str| {
            origin
                .url()
                .replace("http://127.0.0.1", &format!("https://{host}"))
        };
        let origins = [
            at(&trusted, "127.0.0.1"),
            at(&trusted, "localhost"),
            at(&strange, "127.0.0.1"),
        ];
        let class = deploy(&server, "", &origins).await;
        for origin in &origins[..2] {
            let result = fetch(&class, "GET", format!("{origin}/healthz")).await;
            assert!(result.starts_with("200 "), "{origin}: {result}");
        }
        assert_eq!(
            fetch(&class, "GET", format!("{}/healthz", origins[2])).await,
            "TlsCertificateError"
        );
    });
}

/// A long chain could block a thread of the host for seconds.
#[test]
fn origin_can_send_ten_intermediate_certificates() {
    run(async {
        let server = Server::prepare(Kind::Embedded);
        let _logs_on_panic = server.show_logs_on_panic();
        let authority = Authority::new(server.scratch(), "origin");
        let ca = authority.file.to_str().unwrap();
        server.start_host_with(&[("SSL_CERT_FILE", ca)]);
        server.ready().await;
        for (intermediates, expected) in [(10, "200 "), (11, "TlsCertificateError")] {
            let origin = Server::prepare(Kind::Embedded);
            let files = Files::new(origin.scratch());
            files.put(authority.issue().with_intermediates(intermediates));
            origin.set_ingress_args(&files.args());
            launch(&origin, &["--ca", ca]).await;
            let urls = [origin.url().replace("http://", "https://")];
            let class = deploy(&server, "", &urls).await;
            let result = fetch(&class, "GET", format!("{}/healthz", urls[0])).await;
            assert!(result.starts_with(expected), "{intermediates}: {result}");
        }
    });
}

/// The library for `wasi:http` would warn of each one, outside the budget of the class.
#[test]
fn request_without_a_path_is_not_logged() {
    run(async {
        let server = Server::start(Kind::Embedded).await;
        let origin = HttpOrigin::new().await;
        let class = deploy(&server, "", &[origin.url()]).await;
        for _ in 0..20 {
            let result = fetch(&class, "GET", origin.url() + "?").await;
            assert_eq!(result, "HttpProtocolError");
        }
        let log = server.host_log();
        assert!(!log.contains("wasmtime_wasi"), "{log}");
    });
}
