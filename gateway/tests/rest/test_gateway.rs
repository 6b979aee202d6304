//! A running gateway with a fake host, and helpers to send requests and to check responses.

use std::future::ready;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use oprc_gateway::{Gateway, GatewayConfig};
use oprc_mesh::{Mesh, MeshConfig};
use oprc_types::id::{Digest, PartitionId};
use oprc_types::wire::Leadership;
use reqwest::{Client, Method, RequestBuilder, Response, StatusCode};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::fake_host::{FakeHost, NODE, PARTITIONS, settings};

/// A running gateway.
pub(crate) struct TestGateway {
    pub(crate) address: SocketAddr,
    pub(crate) client: Client,
    pub(crate) host: Arc<FakeHost>,
    pub(crate) mesh: Mesh,
    pub(crate) stop: CancellationToken,
    pub(crate) done: JoinHandle<()>,
}

/// Starts a gateway with the class `Counter`.
pub(crate) async fn start() -> TestGateway {
    start_with(GatewayConfig::default()).await
}

/// Starts a gateway with the class `Counter` and another configuration.
pub(crate) async fn start_with(config: GatewayConfig) -> TestGateway {
    let (mesh, host) = cluster().await;
    host.put_class("Counter", Digest::of(b"counter"), settings());
    mesh.announce_catalog(host.view().into());
    for partition in (1..=u64::from(PARTITIONS)).map(PartitionId) {
        mesh.announce_leader(Leadership {
            partition,
            term: 3,
            node: NODE.0,
        });
    }
    serve(config, mesh, host).await
}

/// A mesh with a fake host that has not announced its catalog.
pub(crate) async fn cluster() -> (Mesh, Arc<FakeHost>) {
    let mesh = Mesh::open(MeshConfig {
        node: Some(NODE),
        ..MeshConfig::default()
    })
    .await
    .unwrap();
    let host = Arc::new(FakeHost::new(mesh.clone()));
    mesh.serve(host.clone()).await.unwrap();
    (mesh, host)
}

/// Starts a gateway on this mesh.
pub(crate) async fn serve(config: GatewayConfig, mesh: Mesh, host: Arc<FakeHost>) -> TestGateway {
    let config = GatewayConfig {
        listen: "127.0.0.1:0".parse().unwrap(),
        ..config
    };
    let gateway = Gateway::bind(config, mesh.clone()).await.unwrap();
    let address = gateway.local_addr();
    let stop = CancellationToken::new();
    let done = tokio::spawn(gateway.run(stop.clone().cancelled_owned()));
    // fails if another test has installed it
    drop(oprc_tls::crypto_provider().install_default());
    let client = Client::builder().no_proxy().build().unwrap();
    TestGateway {
        address,
        client,
        host,
        mesh,
        stop,
        done,
    }
}

impl TestGateway {
    /// A request to a path below `/api/v1`.
    pub(crate) fn request(&self, method: Method, path: &str) -> RequestBuilder {
        self.client
            .request(method, format!("http://{}/api/v1{path}", self.address))
    }

    pub(crate) fn get(&self, path: &str) -> RequestBuilder {
        self.request(Method::GET, path)
    }

    pub(crate) fn put(&self, path: &str, body: impl Into<reqwest::Body>) -> RequestBuilder {
        self.request(Method::PUT, path).body(body)
    }

    /// A form with a component, and a manifest with these keys of `[class]`.
    pub(crate) fn deploy(&self, path: &str, component: &[u8], keys: &str) -> RequestBuilder {
        let manifest = format!("[class]\n{keys}");
        let parts = [("manifest", manifest.as_bytes()), ("component", component)];
        self.put(path, multipart(&parts))
            .header("content-type", "multipart/form-data; boundary=frontier")
    }

    pub(crate) fn post(&self, path: &str, body: impl Into<reqwest::Body>) -> RequestBuilder {
        self.request(Method::POST, path).body(body)
    }

    /// Sends `bytes` on a new connection, and reads until the gateway closes it.
    pub(crate) async fn raw(&self, bytes: &[u8]) -> String {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    }
}

/// Sends a request, checks the status, and returns the body as text.
pub(crate) async fn text(request: RequestBuilder, status: u16) -> String {
    let (actual, body) = send(request).await;
    assert_eq!(actual.as_u16(), status, "{body}");
    body
}

/// Sends a request, checks the status, and returns the body as JSON.
pub(crate) async fn json(request: RequestBuilder, status: u16) -> Value {
    let body = text(request, status).await;
    serde_json::from_str(&body).unwrap_or_else(|error| panic!("{error}: {body}"))
}

async fn send(request: RequestBuilder) -> (StatusCode, String) {
    let response = request.send().await.unwrap();
    (response.status(), response.text().await.unwrap())
}

/// Sends a request, and checks that the response is a problem document with this code and all
/// members.
pub(crate) async fn problem(request: RequestBuilder, status: u16, code: &str) -> Value {
    check_problem(request.send().await.unwrap(), status, code).await
}

/// Checks that the response is a problem document with this code and all members.
pub(crate) async fn check_problem(response: Response, status: u16, code: &str) -> Value {
    let actual = response.status().as_u16();
    let content_type = response.headers()["content-type"].clone();
    let body = response.text().await.unwrap();
    assert_eq!(actual, status, "{body}");
    assert_eq!(content_type, "application/problem+json", "{body}");
    let document: Value = serde_json::from_str(&body).unwrap();
    assert_eq!(document["status"], status, "{body}");
    assert_eq!(document["code"], code, "{body}");
    for member in ["title", "detail", "operation", "subject", "hint"] {
        assert!(
            document[member]
                .as_str()
                .is_some_and(|text| !text.is_empty()),
            "{member}: {body}"
        );
    }
    document
}

/// Waits up to a minute for a condition.
pub(crate) async fn until(what: &str, condition: impl Fn() -> bool) {
    eventually(what, move || ready(condition())).await;
}

/// Like [`until`], for a condition that must be awaited.
pub(crate) async fn eventually<F: Future<Output = bool>>(
    what: &str,
    mut condition: impl FnMut() -> F,
) {
    let met = async {
        while !condition().await {
            sleep(Duration::from_millis(2)).await;
        }
    };
    let met = timeout(Duration::from_mins(1), met).await;
    assert!(met.is_ok(), "timed out waiting until {what}");
}

/// Repeats a request until its status is 200, for up to a minute.
pub(crate) async fn until_accepted(what: &str, request: impl Fn() -> RequestBuilder) {
    eventually(what, || async {
        request().send().await.unwrap().status() == 200
    })
    .await;
}

/// A form with the boundary `frontier`.
pub(crate) fn multipart(parts: &[(&str, &[u8])]) -> Vec<u8> {
    let mut body = Vec::new();
    for (name, content) in parts {
        body.extend_from_slice(b"--frontier\r\nContent-Disposition: form-data; name=\"");
        body.extend_from_slice(name.as_bytes());
        body.extend_from_slice(
            b"\"; filename=\"x\"\r\nContent-Type: application/octet-stream\r\n\r\n",
        );
        body.extend_from_slice(content);
        body.extend_from_slice(b"\r\n");
    }
    body.extend_from_slice(b"--frontier--\r\n");
    body
}
