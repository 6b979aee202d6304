//! Flags about a gateway's limits and timeouts, and about requests of web pages.

use std::time::Duration;

use clap::Args;
use oprc_gateway::{AllowedHosts, CorsOrigins, GatewayConfig, TrustedProxies};
use oprc_types::access::ClassPattern;

use super::class_pattern::class_pattern;
use crate::consistency::DefaultConsistency;
use crate::duration;
use crate::failure::Failure;

/// Limits, timeouts, allowed origins and hosts, and the default consistency of a gateway.
#[derive(Debug, Args)]
#[command(next_help_heading = "Limits")]
pub(crate) struct LimitArgs {
    /// Maximum number of concurrent calls of one class; the gateway admits a sixteenth more in total
    #[arg(
        long,
        env = "OPRC_MAX_CONCURRENCY",
        value_name = "CALLS",
        default_value_t = GatewayConfig::default().concurrency_max as u32,
        value_parser = clap::value_parser!(u32).range(1..=100_000),
        hide_short_help = true
    )]
    pub(crate) max_concurrency: u32,
    /// Maximum number of connections; the gateway closes another one at once
    #[arg(
        long,
        env = "OPRC_MAX_CONNECTIONS",
        value_name = "COUNT",
        default_value_t = GatewayConfig::default().connections_max as u32,
        value_parser = clap::value_parser!(u32).range(1..=1_000_000),
        hide_short_help = true
    )]
    pub(crate) max_connections: u32,
    /// Maximum number of open streams; the gateway rejects another one
    ///
    /// Each event stream, each WebSocket and each of its subscriptions counts. Keep --max-connections above the number of
    /// connections that they occupy.
    #[arg(
        long,
        env = "OPRC_MAX_STREAMS",
        value_name = "COUNT",
        default_value_t = GatewayConfig::default().open_streams_max as u32,
        value_parser = clap::value_parser!(u32).range(1..=1_000_000),
        hide_short_help = true
    )]
    pub(crate) max_streams: u32,
    /// Time after which the gateway closes a connection whose client sends no request, or reads nothing of a response
    #[arg(
        long,
        env = "OPRC_IDLE_TIMEOUT",
        value_name = "DURATION",
        default_value = "60s",
        value_parser = duration::parse,
        hide_short_help = true
    )]
    pub(crate) idle_timeout: Duration,
    /// Time to receive the headers of the first request of a connection
    #[arg(
        long,
        env = "OPRC_HEADER_TIMEOUT",
        value_name = "DURATION",
        default_value = "10s",
        value_parser = duration::parse,
        hide_short_help = true
    )]
    pub(crate) header_timeout: Duration,
    /// Time to receive the body of a request, except the upload of a component
    #[arg(
        long,
        env = "OPRC_BODY_TIMEOUT",
        value_name = "DURATION",
        default_value = "30s",
        value_parser = duration::parse,
        hide_short_help = true
    )]
    pub(crate) body_timeout: Duration,
    /// Web origin that may use the API (CORS), such as `https://app.example`, or * for all; can be repeated
    #[arg(
        long,
        env = "OPRC_CORS_ORIGIN",
        value_name = "ORIGIN",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) cors_origin: Vec<String>,
    /// Host name by which clients may address a gateway without --auth, such as `oprc.example`; can be repeated
    ///
    /// IP addresses and localhost are always allowed. The owner of any other name could let it point to this gateway, and
    /// web pages under that name would have full access (DNS rebinding).
    #[arg(
        long,
        env = "OPRC_ALLOWED_HOST",
        value_name = "NAME",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) allowed_host: Vec<String>,
    /// Class whose web pages run without a sandbox, such as `Shop` or `Shop*`; can be repeated
    ///
    /// Such pages have the origin of the gateway. They can do everything that the browser of their user can do there.
    #[arg(
        long,
        env = "OPRC_TRUSTED_PAGES",
        value_name = "CLASS",
        value_delimiter = ',',
        value_parser = class_pattern,
        hide_short_help = true
    )]
    pub(crate) trusted_pages: Vec<ClassPattern>,
    /// Network of the reverse proxies in front of the gateway, such as `10.0.0.0/8`; can be repeated
    ///
    /// For requests from this network, the gateway takes the address of the client from `X-Forwarded-For`.
    /// The audit log records this address.
    #[arg(
        long,
        env = "OPRC_TRUSTED_PROXY",
        value_name = "NETWORK",
        value_delimiter = ',',
        hide_short_help = true
    )]
    pub(crate) trusted_proxy: Vec<String>,
    /// Consistency of requests that name none
    #[arg(
        long,
        env = "OPRC_DEFAULT_CONSISTENCY",
        value_name = "CONSISTENCY",
        default_value = "lease",
        hide_short_help = true
    )]
    pub(crate) default_consistency: DefaultConsistency,
}

impl LimitArgs {
    /// The gateway's settings from these flags, with defaults for all others.
    ///
    /// # Errors
    /// A CORS origin, a host name or a network of proxies is not valid.
    pub(crate) fn config(&self) -> Result<GatewayConfig, Failure> {
        let ms = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX).max(1);
        let origins = CorsOrigins::parse(&self.cors_origin);
        Ok(GatewayConfig {
            cors_origins: origins
                .map_err(|error| Failure::Usage(format!("--cors-origin: {error}")))?,
            allowed_hosts: AllowedHosts::parse(&self.allowed_host)
                .map_err(|error| Failure::Usage(format!("--allowed-host: {error}")))?,
            trusted_pages: self.trusted_pages.clone(),
            trusted_proxies: TrustedProxies::parse(&self.trusted_proxy)
                .map_err(|error| Failure::Usage(format!("--trusted-proxy: {error}")))?,
            default_consistency: self.default_consistency.into(),
            concurrency_max: self.max_concurrency as usize,
            connections_max: self.max_connections as usize,
            open_streams_max: self.max_streams as usize,
            idle_ms: ms(self.idle_timeout),
            header_ms: ms(self.header_timeout),
            body_ms: ms(self.body_timeout),
            ..GatewayConfig::default()
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use clap::Parser;

    #[derive(Parser)]
    struct Parsed {
        #[command(flatten)]
        limits: LimitArgs,
    }

    #[test]
    fn flags_override_the_defaults_of_the_gateway() {
        let config = Parsed::parse_from(["oprc"]).limits.config().unwrap();
        assert_eq!(
            format!("{config:?}"),
            format!("{:?}", GatewayConfig::default())
        );
        let given = Parsed::parse_from([
            "oprc",
            "--header-timeout",
            "2s",
            "--cors-origin",
            "https://a.example",
        ]);
        let given = given.limits.config().unwrap();
        assert_eq!(given.header_ms, 2_000);
        assert!(
            matches!(given.cors_origins, CorsOrigins::Only(origins) if origins == ["https://a.example"])
        );
        let bad = Parsed::parse_from(["oprc", "--cors-origin", "a.example"])
            .limits
            .config();
        assert!(bad.unwrap_err().to_string().contains("--cors-origin"));
        let bad = Parsed::parse_from(["oprc", "--allowed-host", "http://a.example"])
            .limits
            .config();
        assert!(bad.unwrap_err().to_string().contains("--allowed-host"));
        let bad = Parsed::parse_from(["oprc", "--trusted-proxy", "proxy.example"])
            .limits
            .config();
        assert!(bad.unwrap_err().to_string().contains("--trusted-proxy"));
    }
}
