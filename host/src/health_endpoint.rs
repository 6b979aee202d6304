//! The HTTP port of a host without a gateway: `/healthz` (the process runs), `/readyz` (it serves and does not drain) and
//! `/metrics`.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::Router;
use axum::extract::State;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, WWW_AUTHENTICATE};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::serve::Listener;
use hyper::server::conn::http1;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use oprc_odgm::Odgm;
use oprc_telemetry::metrics::{CONTENT_TYPE as OPENMETRICS, MetricsPage};
use oprc_types::access::{Scopes, Token, bearer_token};
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::loopback::has_fixed_address;
use tokio::io::{AsyncWriteExt as _, copy, sink};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio_util::sync::CancellationToken;

/// Open connections. One more closes the oldest, so that idle clients cannot keep probes out.
const CONNECTIONS_MAX: usize = 256;
/// Largest request head; a larger one gets 431.
const HEAD_BYTES_MAX: usize = 64 * 1024;
/// The kernel's buffer for each direction of a connection. Linux doubles it.
const SOCKET_BUFFER_BYTES: u32 = 128 * 1024;
/// Connections that wait in the operating system.
const BACKLOG_MAX: u32 = 128;

/// The address of the port, and the state that it reports.
pub(crate) struct HealthServer {
    pub(crate) address: SocketAddr,
    pub(crate) odgm: Arc<Odgm>,
    /// Set once the host drains.
    pub(crate) draining: Arc<AtomicBool>,
    pub(crate) page: MetricsPage,
}

/// Opens the port. Returns the task that serves it until `stop` is cancelled.
///
/// # Errors
/// If the address cannot be bound.
pub(crate) fn serve(
    server: HealthServer,
    stop: CancellationToken,
) -> std::io::Result<impl Future<Output = ()> + Send + 'static> {
    let listener = listen(server.address)?;
    let routes = Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(Arc::new(server));
    Ok(serve_connections(listener, routes, CONNECTIONS_MAX, stop))
}

/// Binds the address. Connections inherit limited buffers and a reset on close, so the kernel keeps no unread responses of closed ones.
fn listen(address: SocketAddr) -> std::io::Result<TcpListener> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    socket.set_reuseaddr(true)?;
    socket.set_send_buffer_size(SOCKET_BUFFER_BYTES)?;
    socket.set_recv_buffer_size(SOCKET_BUFFER_BYTES)?;
    socket.set_zero_linger()?;
    socket.bind(address)?;
    socket.listen(BACKLOG_MAX)
}

/// Serves only HTTP/1.1. With HTTP/2, a client without a key could keep megabytes of trailers in each connection.
async fn serve_connections(
    mut listener: TcpListener,
    routes: Router,
    connections_max: usize,
    stop: CancellationToken,
) {
    let mut tasks = JoinSet::new();
    let mut open = VecDeque::<AbortHandle>::new();
    // axum's `accept` retries after errors
    while let Some((stream, _)) = stop
        .run_until_cancelled(Listener::accept(&mut listener))
        .await
    {
        while tasks.try_join_next().is_some() {}
        open.retain(|task| !task.is_finished());
        if open.len() == connections_max
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        open.push_back(tasks.spawn(serve_connection(stream, routes.clone())));
    }
    tasks.shutdown().await;
}

/// Serves one request, and then waits until the client closes the connection. An earlier reset would discard the response.
async fn serve_connection(stream: TcpStream, routes: Router) -> std::io::Result<()> {
    let mut connection = http1::Builder::new()
        .max_buf_size(HEAD_BYTES_MAX)
        .keep_alive(false) // hyper can buffer the heads for pipelined requests without a limit
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
    drop((&mut connection).await); // an error can have a response too
    let mut stream = connection.into_parts().io.into_inner();
    stream.shutdown().await?;
    copy(&mut stream, &mut sink()).await?;
    Ok(())
}

async fn ready(State(server): State<Arc<HealthServer>>) -> (StatusCode, String) {
    if let Some(reason) = &*server.odgm.poisoned().borrow() {
        return (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not serving: {reason}\n"),
        );
    }
    if !server.odgm.is_ready() {
        let detail = "not serving: this host has not joined a cluster yet; its log says why\n";
        return (StatusCode::SERVICE_UNAVAILABLE, detail.to_owned());
    }
    if server.draining.load(Ordering::Relaxed) {
        return (StatusCode::SERVICE_UNAVAILABLE, "draining\n".to_owned());
    }
    let halted = server.odgm.halted_groups().into_iter();
    let problems = halted.map(|(group, reason)| format!("group {group} has halted: {reason}\n"));
    let quarantined = server
        .odgm
        .quarantined_replicas()
        .into_iter()
        .map(|replica| {
            format!(
                "group {} is being rebuilt, because its state differed from the other replicas\n",
                replica.group
            )
        });
    let clock = server.odgm.clock_wrong_by_ms();
    let clock = clock.map(|ms| {
        format!(
            "the clock is wrong by {} s: this host leads nothing\n",
            ms / 1_000
        )
    });
    let disk = server
        .odgm
        .disk_shortage()
        .map(|shortage| format!("{shortage}\n"));
    (
        StatusCode::OK,
        format!(
            "ready\n{}",
            problems
                .chain(quarantined)
                .chain(clock)
                .chain(disk)
                .collect::<String>()
        ),
    )
}

async fn metrics(State(server): State<Arc<HealthServer>>, headers: HeaderMap) -> Response {
    let view = server.odgm.catalog().view();
    if requires_key(server.address, &view) {
        if !has_metrics_key(&headers, &view, now_ms()) {
            let detail =
                "read metrics: send a key with scope metrics as `Authorization: Bearer oprc_...`\n";
            return (
                StatusCode::UNAUTHORIZED,
                [(WWW_AUTHENTICATE, "Bearer")],
                detail,
            )
                .into_response();
        }
    } else if !names_fixed_address(&headers) {
        let detail = "read metrics: use localhost or an IP address in the URL\n";
        return (StatusCode::MISDIRECTED_REQUEST, detail).into_response();
    }
    match server.page.text().await {
        Ok(text) => ([(CONTENT_TYPE, OPENMETRICS)], text.to_string()).into_response(),
        Err(error) => {
            tracing::error!(%error, "cannot encode the metrics");
            (
                StatusCode::INTERNAL_SERVER_ERROR,
                "cannot encode the metrics; see the log\n",
            )
                .into_response()
        }
    }
}

/// Returns whether `/metrics` requires an API key. The metrics contain the names of classes. They are open only if the port
/// is on loopback and the cluster has no valid API keys.
fn requires_key(address: SocketAddr, view: &CatalogView) -> bool {
    let mut tokens = view.keys.iter().flat_map(|key| &key.tokens);
    !address.ip().is_loopback() || tokens.any(|token| !token.is_unconfirmed)
}

/// Returns whether the request names one host, and no web page can have led the client here by DNS rebinding; see
/// [`has_fixed_address`].
fn names_fixed_address(headers: &HeaderMap) -> bool {
    let mut hosts = headers.get_all(HOST).iter().map(HeaderValue::as_bytes);
    let host = hosts.next().and_then(|host| Authority::try_from(host).ok());
    host.is_some_and(|host| has_fixed_address(host.host())) && hosts.next().is_none()
}

/// Returns whether the request has a valid API key that may read metrics.
fn has_metrics_key(headers: &HeaderMap, view: &CatalogView, now_ms: u64) -> bool {
    let token = bearer_token(
        headers
            .get_all(AUTHORIZATION)
            .iter()
            .map(|value| value.to_str().ok()),
    );
    let Some(token) = token.ok().flatten().and_then(Token::parse) else {
        return false;
    };
    let hash = token.hash();
    let mut keys = view.keys.iter().filter(|key| key.accepts(&hash, now_ms));
    keys.any(|key| Scopes::from_words(key.scopes.iter().map(String::as_str)).allow_metrics())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::access::{ApiKey, TokenHash};
    use tokio::io::AsyncReadExt as _;

    /// More than a client's socket takes without a read.
    const LARGE_BYTES: usize = 1024 * 1024;
    const LARGE_REQUEST: &[u8] = b"GET /large HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";

    /// Opens a port for two connections.
    fn open_port() -> SocketAddr {
        let listener = listen("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = listener.local_addr().unwrap();
        let routes = Router::new()
            .route("/", get(async || "!"))
            .route("/large", get(async || "!".repeat(LARGE_BYTES)));
        tokio::spawn(serve_connections(
            listener,
            routes,
            2,
            CancellationToken::new(),
        ));
        address
    }

    async fn is_answered(client: &mut TcpStream, request: &[u8]) -> bool {
        client.write_all(request).await.is_ok() && client.read_u8().await.is_ok()
    }

    #[tokio::test]
    async fn http2_is_refused() {
        let mut client = TcpStream::connect(open_port()).await.unwrap();
        assert!(!is_answered(&mut client, b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await);
    }

    #[tokio::test]
    async fn connection_past_the_limit_closes_the_oldest() {
        let address = open_port();
        let request = b"GET / HTTP/1.1\r\nhost: a\r\n\r\n";
        let mut first = TcpStream::connect(address).await.unwrap();
        let mut second = TcpStream::connect(address).await.unwrap();
        let mut third = TcpStream::connect(address).await.unwrap();
        assert!(is_answered(&mut third, request).await);
        assert!(is_answered(&mut second, request).await);
        assert!(!is_answered(&mut first, request).await);
    }

    #[tokio::test]
    async fn pipelined_requests_get_one_response() {
        let mut client = TcpStream::connect(open_port()).await.unwrap();
        let requests = [b"GET / HTTP/1.1\r\nhost: a\r\n\r\n", LARGE_REQUEST].concat();
        client.write_all(&requests).await.unwrap();
        let mut responses = String::new();
        client.read_to_string(&mut responses).await.unwrap();
        assert_eq!(responses.matches("HTTP/1.1 200").count(), 1);
    }

    #[tokio::test]
    async fn last_response_arrives_completely() {
        let mut client = TcpStream::connect(open_port()).await.unwrap();
        client.write_all(LARGE_REQUEST).await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert_eq!(response.matches('!').count(), LARGE_BYTES);
    }

    #[tokio::test]
    async fn unread_response_of_an_evicted_connection_is_discarded() {
        let address = open_port();
        let mut first = TcpStream::connect(address).await.unwrap();
        assert!(is_answered(&mut first, LARGE_REQUEST).await);
        let _second = TcpStream::connect(address).await.unwrap();
        let mut third = TcpStream::connect(address).await.unwrap();
        assert!(is_answered(&mut third, LARGE_REQUEST).await);
        let error = first.read_to_end(&mut Vec::new()).await.unwrap_err();
        assert_eq!(error.kind(), std::io::ErrorKind::ConnectionReset);
    }

    fn token(id: u64) -> Token {
        Token::new(id, [id as u8; 32])
    }

    fn key(id: u64, scope: &str, expires_at_ms: u64) -> ApiKey {
        let tokens = vec![token(id).hash()];
        ApiKey {
            name: format!("k{id}"),
            scopes: vec![scope.into()],
            tokens,
            expires_at_ms,
            ..ApiKey::default()
        }
    }

    fn authorization(value: &str) -> HeaderMap {
        HeaderMap::from_iter([(AUTHORIZATION, value.parse().unwrap())])
    }

    #[test]
    fn metrics_are_open_only_on_loopback_without_api_keys() {
        let with_keys = CatalogView {
            keys: vec![key(1, "read", 0)],
            ..CatalogView::default()
        };
        let without_keys = CatalogView::default();
        let requires_key =
            |address: &str, view: &CatalogView| requires_key(address.parse().unwrap(), view);
        assert!(
            !requires_key("127.0.0.1:1", &without_keys) && !requires_key("[::1]:1", &without_keys)
        );
        for public in ["0.0.0.0:1", "[::]:1", "10.0.0.1:1"] {
            assert!(requires_key(public, &without_keys), "{public}");
        }
        assert!(requires_key("127.0.0.1:1", &with_keys));
        let unconfirmed = TokenHash {
            is_unconfirmed: true,
            ..token(1).hash()
        };
        let keys = vec![ApiKey {
            tokens: vec![unconfirmed],
            ..key(1, "read", 0)
        }];
        assert!(!requires_key(
            "127.0.0.1:1",
            &CatalogView {
                keys,
                ..CatalogView::default()
            }
        ));
    }

    #[test]
    fn open_metrics_are_for_urls_of_this_machine_only() {
        let is_accepted = |hosts: &[&'static str]| {
            let mut headers = HeaderMap::new();
            for host in hosts {
                headers.append(HOST, HeaderValue::from_static(host));
            }
            names_fixed_address(&headers)
        };
        for host in ["localhost:9100", "127.0.0.1:9100", "[::1]:9100"] {
            assert!(is_accepted(&[host]), "{host}");
        }
        for hosts in [
            &[][..],
            &["localhost", "localhost"],
            &["rebind.evil.example:9100"],
            &[""],
        ] {
            assert!(!is_accepted(hosts), "{hosts:?}");
        }
    }

    #[test]
    fn only_a_valid_key_with_scope_read_for_all_classes_is_accepted() {
        let mut replaced = key(6, "read", 0);
        let hash = TokenHash {
            valid_until_ms: 50,
            ..token(6).hash()
        };
        replaced.tokens = vec![hash];
        let keys = vec![
            key(1, "read", 0),
            key(2, "admin", 200),
            key(3, "read:A*", 0),
            key(4, "invoke", 0),
            replaced,
        ];
        let view = CatalogView {
            keys,
            ..CatalogView::default()
        };
        let is_accepted = |id, now_ms| {
            has_metrics_key(
                &authorization(&format!("Bearer {}", token(id).reveal())),
                &view,
                now_ms,
            )
        };
        assert!(is_accepted(1, 100) && is_accepted(2, 199));
        for id in [3, 4, 5, 6] {
            assert!(!is_accepted(id, 100), "{id}");
        }
        assert!(!is_accepted(2, 200), "the key has expired");
        let one = token(1);
        let valid = one.reveal();
        for invalid in [
            format!("Basic {valid}"),
            valid.to_owned(),
            "Bearer".to_owned(),
            format!("Bearer {valid}x"),
        ] {
            assert!(
                !has_metrics_key(&authorization(&invalid), &view, 100),
                "{invalid}"
            );
        }
        let mut twice = authorization(&format!("Bearer {valid}"));
        twice.append(AUTHORIZATION, format!("Bearer {valid}").parse().unwrap());
        assert!(
            !has_metrics_key(&twice, &view, 100) && !has_metrics_key(&HeaderMap::new(), &view, 100)
        );
    }
}
