//! The HTTP port of a host without a gateway: `/healthz` (the process runs), `/readyz` (its health
//! permits it to serve) and `/metrics`.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::State;
use axum::http::header::{AUTHORIZATION, CONTENT_TYPE, HOST, WWW_AUTHENTICATE};
use axum::http::uri::Authority;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use oprc_odgm::Odgm;
use oprc_telemetry::metrics::{CONTENT_TYPE as OPENMETRICS, MetricsPage};
use oprc_types::access::{Scopes, Token, bearer_token};
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::loopback::has_fixed_address;
use oprc_types::wire::Severity;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

use crate::components::class_registry::ClassRegistry;

/// The address of the port, and the state that it reports.
pub(crate) struct HealthServer {
    pub(crate) address: SocketAddr,
    pub(crate) odgm: Arc<Odgm>,
    pub(crate) classes: Arc<ClassRegistry>,
    pub(crate) page: MetricsPage,
}

/// Opens the port. Returns the task that serves it until `stop` is cancelled.
///
/// # Errors
/// If the address cannot be bound.
pub(crate) async fn serve(
    server: HealthServer,
    stop: CancellationToken,
) -> std::io::Result<impl Future<Output = ()> + Send + 'static> {
    let listener = TcpListener::bind(server.address).await?;
    let routes = Router::new()
        .route("/healthz", get(async || "ok\n"))
        .route("/readyz", get(ready))
        .route("/metrics", get(metrics))
        .with_state(Arc::new(server));
    let serve = axum::serve(listener, routes).with_graceful_shutdown(stop.cancelled_owned());
    Ok(async { drop(serve.await) }) // it retries after errors, and never returns one
}

/// Answers with a line for each condition. The status is 503 if the host cannot serve, or leaves
/// its work to healthier hosts. If none is healthier, it stays ready for what it can still do, such
/// as the deletions that free its disk. A host that warms up is never ready, because a rolling
/// upgrade would then stop the next one.
async fn ready(State(server): State<Arc<HealthServer>>) -> (StatusCode, String) {
    let odgm = &server.odgm;
    let is_warm = server.classes.is_warm(); // before the conditions, which then agree with it
    let health = odgm.health();
    let severity = health.severity(None);
    let (status, summary) = if !odgm.is_ready() {
        let summary = "not serving: this host has not joined a cluster yet; its log says why";
        (StatusCode::SERVICE_UNAVAILABLE, summary)
    } else if !is_warm || severity >= Severity::Unavailable || odgm.has_healthier_host(severity) {
        (StatusCode::SERVICE_UNAVAILABLE, "not ready")
    } else {
        (StatusCode::OK, "ready")
    };
    let mut lines = vec![summary.to_owned()];
    for condition in &health.conditions {
        let name = condition.kind().name();
        let detail = &condition.detail;
        lines.push(match condition.group {
            Some(group) => format!("{name} in group {group}: {detail}"),
            None => format!("{name}: {detail}"),
        });
    }
    (status, lines.join("\n") + "\n")
}

async fn metrics(State(server): State<Arc<HealthServer>>, headers: HeaderMap) -> Response {
    let view = server.odgm.catalog().view();
    if requires_key(server.address, &view) {
        if !has_metrics_key(&headers, &view, now_ms()) {
            let detail =
                "read metrics: send a key with scope metrics as `Authorization: Bearer oprc_...`\n";
            let challenge = [(WWW_AUTHENTICATE, "Bearer")];
            return (StatusCode::UNAUTHORIZED, challenge, detail).into_response();
        }
    } else if !names_fixed_address(&headers) {
        let detail = "read metrics: use localhost or an IP address in the URL\n";
        return (StatusCode::MISDIRECTED_REQUEST, detail).into_response();
    }
    match server.page.text().await {
        Ok(text) => ([(CONTENT_TYPE, OPENMETRICS)], text.to_string()).into_response(),
        Err(error) => {
            tracing::error!(%error, "cannot encode the metrics");
            let detail = "cannot encode the metrics; see the log\n";
            (StatusCode::INTERNAL_SERVER_ERROR, detail).into_response()
        }
    }
}

/// Returns whether `/metrics` requires an API key. The metrics contain the names of classes. They
/// are open only if the port is on loopback and the cluster has no valid API keys.
fn requires_key(address: SocketAddr, view: &CatalogView) -> bool {
    let mut tokens = view.keys.iter().flat_map(|key| &key.tokens);
    !address.ip().is_loopback() || tokens.any(|token| !token.is_unconfirmed)
}

/// Returns whether the request names one host, and no web page can have led the client here by DNS
/// rebinding; see [`has_fixed_address`].
fn names_fixed_address(headers: &HeaderMap) -> bool {
    let mut hosts = headers.get_all(HOST).iter().map(HeaderValue::as_bytes);
    let host = hosts.next().and_then(|host| Authority::try_from(host).ok());
    host.is_some_and(|host| has_fixed_address(host.host())) && hosts.next().is_none()
}

/// Returns whether the request has a valid API key that may read metrics.
fn has_metrics_key(headers: &HeaderMap, view: &CatalogView, now_ms: u64) -> bool {
    let values = headers.get_all(AUTHORIZATION).iter();
    let token = bearer_token(values.map(|value| value.to_str().ok()));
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
            key(4, "write", 0),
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
