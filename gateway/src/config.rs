//! Settings of a gateway, with their limits and the error that a client gets beyond them.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use crate::auth::Access;
use crate::http::allowed_hosts::AllowedHosts;
use crate::http::client_address::TrustedProxies;
use crate::http::cors::CorsOrigins;
use crate::server::tls::TlsFiles;
use oprc_telemetry::metrics::MetricSource;
use oprc_types::access::ClassPattern;
use oprc_types::limits::{DEADLINE_MS_MAX, REQUEST_BYTES_MAX};
use oprc_types::wire::Consistency;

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
    /// Classes whose pages have the origin of the gateway. Browsers show those of others in a sandbox.
    pub trusted_pages: Vec<ClassPattern>,
    /// Reverse proxies that may name the client in `X-Forwarded-For`, for the audit log.
    pub trusted_proxies: TrustedProxies,
    /// The consistency of requests that name none.
    pub default_consistency: Consistency,
    /// Maximum of concurrent calls; beyond it, `overloaded` (429). The adaptive limit is lower under load.
    pub concurrency_max: usize,
    /// The adaptive limit of concurrent calls never falls below this.
    pub concurrency_min: usize,
    /// The adaptive limit falls if most calls wait longer than this in queues. Clients that wait for their
    /// responses are served best if none is rejected: a rejection costs processor time, and they retry.
    pub queue_delay_ms_max: u64,
    /// Maximum of open connections. A further one evicts an unauthenticated or idle connection, or waits. If the gateway
    /// requires credentials, it has spare places beyond this, and callers evict each other's connections down to equal shares.
    pub connections_max: usize,
    /// Maximum of open event streams, WebSockets and their subscriptions; beyond it, `overloaded` (429).
    pub open_streams_max: usize,
    /// Maximum of partitions whose events the gateway reads, counted once for each hub; beyond it, `overloaded`
    /// (429). Each has a request waiting at a host.
    pub event_readers_max: usize,
    /// Memory for events and log lines that clients have not read yet. If a caller exceeds its share, its
    /// streams end with `slow-reader`.
    pub event_buffer_bytes_max: usize,
    /// Memory for request bodies, without the first 64 KiB of each; beyond it, `overloaded` (429).
    pub request_buffer_bytes_max: usize,
    /// Memory for responses that clients have not read yet. From half of it on, the gateway aborts slow
    /// responses; when all is used, it rejects requests with `overloaded` (429). Callers with a name are
    /// rejected only if they have used their share.
    pub response_buffer_bytes_max: usize,
    /// Timeout for receiving a request body, unless the deadline of the request is sooner; then `deadline`
    /// (504).
    pub body_ms: u64,
    /// Timeout for the upload of a component.
    pub upload_ms: u64,
    /// Timeout of a connection without requests.
    pub idle_ms: u64,
    /// Timeout for receiving a request head, from its first byte. For the first request of a connection it
    /// starts when the connection is opened. The gateway then closes the connection.
    pub header_ms: u64,
    /// Minimum data rate of clients in bytes per second. The gateway aborts a request body that arrives more
    /// slowly over 10 s, and a response that is read more slowly over 30 s.
    pub bytes_per_s_min: u64,
    /// Time that requests in progress have to finish at shutdown, before their connections are closed.
    pub drain_ms: u64,
    /// Further metrics of this process, for the metrics page of the gateway.
    pub metric_sources: MetricSources,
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
            trusted_pages: Vec::new(),
            trusted_proxies: TrustedProxies::default(),
            default_consistency: Consistency::Lease,
            concurrency_max: 1_024,
            concurrency_min: 64,
            queue_delay_ms_max: 500,
            connections_max: CONNECTIONS_DEFAULT,
            open_streams_max: STREAMS_DEFAULT,
            event_readers_max: 4_096,
            event_buffer_bytes_max: 512 * 1024 * 1024,
            request_buffer_bytes_max: REQUEST_BUFFER_BYTES_DEFAULT,
            response_buffer_bytes_max: 256 * 1024 * 1024,
            body_ms: 30_000,
            upload_ms: 600_000,
            idle_ms: 60_000,
            header_ms: 10_000,
            bytes_per_s_min: 256,
            drain_ms: 15_000,
            metric_sources: MetricSources::default(),
        }
    }
}

impl GatewayConfig {
    /// Returns a value for `connections_max` with which the gateway has at most `sockets` connections, including spare places.
    pub fn connections_within(&self, sockets: usize) -> usize {
        sockets - self.spare_places(sockets.div_ceil(2))
    }

    /// Maximum of open connections, including spare places.
    pub(crate) fn sockets_max(&self) -> usize {
        let spare = self.spare_places(self.connections_max);
        self.connections_max.saturating_add(spare)
    }

    /// Places that callers cannot keep. In them, a full gateway reads the credentials of new connections.
    fn spare_places(&self, connections: usize) -> usize {
        match self.access {
            Access::Open => 0,
            Access::Keys { .. } => connections.min(SPARE_PLACES_MAX),
        }
    }
}

const CONNECTIONS_DEFAULT: usize = 16_384;
/// A new connection can keep its place for a second. So while callers have all other places, a gateway may accept only this many
/// in a second. With few, a slow flood would fill the backlog of the listener.
const SPARE_PLACES_MAX: usize = 1_024;
const STREAMS_DEFAULT: usize = 10_000;
const REQUEST_BUFFER_BYTES_DEFAULT: usize = 256 * 1024 * 1024;

/// Maximum of open log streams; beyond it, `overloaded` (429). Each log stream has a request waiting at every
/// host.
pub(crate) const LOG_STREAMS_MAX: usize = 128;

/// Maximum of reads of log lines in progress, without streams; beyond it, `overloaded` (429). Each gets a page from every host.
pub(crate) const LOG_READS_MAX: usize = 64;

/// Maximum of partitions in all live queries together; beyond it, `overloaded` (429). Each query can have a request waiting
/// at each partition. It allows 64 queries of classes with 16 partitions.
pub(crate) const LIVE_QUERY_PARTITIONS_MAX: usize = 1_024;

/// Maximum of open gRPC reflection streams, which need no credentials. One more resets the oldest of the largest source.
pub(crate) const REFLECTION_STREAMS_MAX: usize = 256;

/// Maximum of each kind of wait without credentials: health requests without their message, health watches, and bodies that the
/// gateway discards. One more ends the oldest of the largest source.
pub(crate) const KEYLESS_WAITS_MAX: usize = 1_024;

// the largest request body must fit
const _: () = assert!(REQUEST_BUFFER_BYTES_DEFAULT >= REQUEST_BYTES_MAX);
// an upload may take longer than any call
const _: () = assert!(DEADLINE_MS_MAX < 600_000);
// each stream occupies a connection: some must remain for calls
const _: () = assert!(STREAMS_DEFAULT < CONNECTIONS_DEFAULT);

#[cfg(test)]
mod tests {
    use super::*;

    fn with_keys(connections_max: usize) -> GatewayConfig {
        GatewayConfig {
            access: Access::Keys {
                root: None,
                jwt: None,
            },
            connections_max,
            ..GatewayConfig::default()
        }
    }

    #[test]
    fn gateway_with_keys_has_a_spare_place_for_each_connection_up_to_the_maximum() {
        for (connections, spare) in [(4, 4), (1_024, 1_024), (1_025, 1_024)] {
            assert_eq!(with_keys(connections).sockets_max(), connections + spare);
        }
        assert_eq!(GatewayConfig::default().sockets_max(), CONNECTIONS_DEFAULT);
    }

    #[test]
    fn connections_and_spare_places_fit_into_the_sockets() {
        for sockets in [128, 129, 2_047, 2_048, 2_049, 20_000] {
            let connections = with_keys(0).connections_within(sockets);
            assert!(with_keys(connections).sockets_max() <= sockets);
            assert!(with_keys(connections + 1).sockets_max() > sockets);
        }
    }
}
