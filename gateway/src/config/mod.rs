//! Settings of a gateway, with their limits and the error that a client gets beyond them.

pub(crate) mod allowed_hosts;
pub(crate) mod cors_origins;
pub(crate) mod sites;
pub(crate) mod trusted_proxies;

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::http::HeaderMap;
use oprc_telemetry::metrics::MetricSource;
use oprc_types::handover::HANDOVER_WAIT_MS_MAX;
use oprc_types::limits::{DEADLINE_MS_MAX, MIB, WALL_MS};
use oprc_types::rate_limits::RateLimits;
use oprc_types::wire::Consistency;

use self::allowed_hosts::AllowedHosts;
use self::cors_origins::CorsOrigins;
use self::sites::Sites;
use self::trusted_proxies::TrustedProxies;
use crate::auth::Access;
use crate::tls::TlsFiles;

/// Settings of a gateway.
#[derive(Debug, Clone)]
pub struct GatewayConfig {
    /// Address to listen on; port 0 selects a free port.
    pub listen: SocketAddr,
    /// Which credentials clients need.
    pub access: Access,
    /// Files for TLS; `None` for plain HTTP.
    pub tls: Option<TlsFiles>,
    /// Web origins whose pages may use the gateway.
    pub cors_origins: CorsOrigins,
    /// Host names by which clients may address the gateway if it requires no credentials.
    pub allowed_hosts: AllowedHosts,
    /// Classes that have a host name or a port of their own.
    pub sites: Sites,
    /// Every class has a site below `localhost`, such as `shop.localhost`. For development.
    pub has_local_sites: bool,
    /// With `Some`, clients can act as made-up users, who have these limits. For development; it
    /// has an effect only with [`Access::Open`].
    pub made_up_users: Option<RateLimits>,
    /// Limits of the requests without a token from one address; beyond them, `overloaded` (429).
    pub visitor_limits: RateLimits,
    /// Reverse proxies that may name the client in `X-Forwarded-For`.
    pub trusted_proxies: TrustedProxies,
    /// The consistency of requests that name none.
    pub default_consistency: Consistency,
    /// Maximum of concurrent calls of one class; beyond it, `overloaded` (429). The gateway admits
    /// a sixteenth more in total, so a class that uses its maximum does not lock out the others.
    pub concurrency_max: usize,
    /// Maximum of open connections; a further one is closed at once.
    pub connections_max: usize,
    /// Maximum of open event streams, WebSockets and their subscriptions; beyond it, `overloaded`
    /// (429).
    pub open_streams_max: usize,
    /// Memory for request bodies, without the first 64 KiB of each; beyond it, `overloaded` (429).
    pub request_buffer_bytes_max: usize,
    /// Memory for the events that resumed streams have read ahead, without the first 64 KiB of each
    /// stream; beyond it, a stream reads less ahead.
    pub replay_bytes_max: usize,
    /// Memory for the results that subscribers keep as the bases of their patches; beyond it, whole
    /// results are sent.
    pub kept_result_bytes_max: usize,
    /// Timeout for receiving a request body, unless the deadline of the request is sooner; then
    /// `deadline` (504).
    pub body_ms: u64,
    /// Timeout for the upload of a component.
    pub upload_ms: u64,
    /// The gateway closes a connection whose client has read nothing of a response, or has sent no
    /// request, for this long. With HTTP/2 it can take twice as long.
    pub idle_ms: u64,
    /// The gateway closes a new connection that has not sent the head of its first request in this
    /// time.
    pub header_ms: u64,
    /// Time that requests in progress have to finish at shutdown, before their connections are
    /// closed. By default it is longer than the deadline of any call, so it ends only slow
    /// transfers.
    pub drain_ms: u64,
    /// Further metrics of this process, for the metrics page of the gateway.
    pub metric_sources: MetricSources,
}

impl GatewayConfig {
    /// Whether the client has used TLS, to the gateway or to a trusted proxy.
    pub(crate) fn is_secure(&self, peer: Option<SocketAddr>, headers: &HeaderMap) -> bool {
        self.tls.is_some()
            || peer.is_some_and(|peer| self.trusted_proxies.reports_tls(peer, headers))
    }
}

/// Metrics of other parts of the process.
#[derive(Clone, Default)]
pub struct MetricSources(pub Vec<Arc<dyn MetricSource>>);

impl fmt::Debug for MetricSources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} sources", self.0.len())
    }
}

impl Default for GatewayConfig {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from(([127, 0, 0, 1], 8080)),
            access: Access::Open,
            tls: None,
            cors_origins: CorsOrigins::default(),
            allowed_hosts: AllowedHosts::default(),
            sites: Sites::default(),
            has_local_sites: false,
            made_up_users: None,
            visitor_limits: RateLimits {
                rate: 200,
                burst: 2_000,
                concurrency: 256,
                ..RateLimits::default()
            },
            trusted_proxies: TrustedProxies::default(),
            default_consistency: Consistency::Linearizable,
            concurrency_max: 1_024,
            connections_max: 16_384,
            // each stream can occupy a connection, and some must remain for calls
            open_streams_max: 10_000,
            request_buffer_bytes_max: 256 * MIB,
            replay_bytes_max: 64 * MIB,
            kept_result_bytes_max: 64 * MIB,
            body_ms: 30_000,
            upload_ms: 600_000,
            idle_ms: 60_000,
            header_ms: 10_000,
            drain_ms: DEADLINE_MS_MAX.max(WALL_MS.cap + HANDOVER_WAIT_MS_MAX) + 5_000,
            metric_sources: MetricSources::default(),
        }
    }
}
