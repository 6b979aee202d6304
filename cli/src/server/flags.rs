//! The flags of the commands that run a server.
//!
//! The first paragraph of a flag's comment is its help text in `-h` and in the reference; `--help`
//! adds the others.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{Arg, Args};
use oprc_gateway::{AllowedHosts, CorsOrigins, GatewayConfig, Sites, TrustedProxies};
use oprc_types::access::ClassPattern;
use oprc_types::id::Label;
use oprc_types::limits::GRID_PARTITIONS_MAX;

use super::authentication::{AccessArgs, TlsArgs};
use super::default_data_dir::DEFAULT_DATA_DIR;
use super::mesh_config::{LinkArgs, MeshArgs};
use crate::arguments::class_pattern;
use crate::arguments::consistency::DefaultConsistency;
use crate::failure::{Failure, Result};
use crate::settings::tuning::variable_of;
use crate::telemetry::trace_flags::TraceArgs;

/// The flags that most users need. `-h` shows only these.
const COMMON_FLAGS: [&str; 9] = [
    "data-dir",
    "listen",
    "health-listen",
    "auth",
    "tls-cert",
    "tls-key",
    "join",
    "mesh-listen",
    "bootstrap-expect",
];

/// Completes a flag of a server: each has an environment variable that is named after it, unless a
/// standard gives it another name.
pub(super) fn server_flag(mut flag: Arg) -> Arg {
    let name = flag.get_long().unwrap_or_default().to_owned();
    if flag.get_env().is_none() {
        flag = flag.env(&*variable_of(&name).leak());
    }
    flag.hide_short_help(!COMMON_FLAGS.contains(&name.as_str()))
}

/// `oprc up`: a host and a gateway.
#[derive(Debug, Args)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    pub(crate) node: NodeArgs,

    #[command(flatten)]
    pub(crate) gateway: GatewayArgs,
}

/// `oprc host`.
#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    #[command(flatten)]
    pub(crate) node: NodeArgs,
    /// Address that serves /healthz, /readyz and /metrics [default: none]
    #[arg(long, value_name = "ADDR")]
    pub(crate) health_listen: Option<SocketAddr>,

    #[command(flatten)]
    pub(crate) listen: MeshListenArgs,
    #[command(flatten)]
    pub(crate) mesh: MeshArgs,
    #[command(flatten)]
    pub(crate) traces: TraceArgs,
}

/// `oprc gateway`.
#[derive(Debug, Args)]
pub(crate) struct GatewayArgs {
    /// Address of the HTTP and gRPC API; port 0 selects a free port
    #[arg(long, value_name = "ADDR", default_value = "127.0.0.1:8080")]
    pub(crate) listen: SocketAddr,
    #[command(flatten)]
    pub(crate) access: AccessArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    #[command(flatten)]
    pub(crate) requests: RequestArgs,
    #[command(flatten)]
    pub(crate) traces: TraceArgs,
    /// Mesh endpoint on which this process accepts connections, from other hosts, or from workers
    /// and Zenoh clients, which are experimental [default: none]
    #[arg(
        long,
        value_name = "ENDPOINT",
        value_delimiter = ',',
        help_heading = "Mesh"
    )]
    pub(crate) mesh_listen: Vec<String>,
    #[command(flatten)]
    pub(crate) mesh: MeshArgs,
}

/// `oprc router`.
#[derive(Debug, Args)]
pub(crate) struct RouterArgs {
    #[command(flatten)]
    pub(crate) listen: MeshListenArgs,
    #[command(flatten)]
    pub(crate) links: LinkArgs,
}

/// Where a host or router accepts connections.
#[derive(Debug, Args)]
#[command(next_help_heading = "Mesh")]
pub(crate) struct MeshListenArgs {
    /// Mesh endpoint on which this process accepts connections; can be repeated
    ///
    /// The default is tcp/127.0.0.1:7447, or the endpoints of the file that --zenoh-config names.
    /// Workers and Zenoh clients can connect too; both are experimental.
    #[arg(long, value_name = "ENDPOINT", value_delimiter = ',')]
    pub(crate) mesh_listen: Vec<String>,
}

/// The flags of a host, alone or in `oprc up`.
#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// Directory of all durable data; one process at a time can use it
    #[arg(long, value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    pub(crate) data_dir: PathBuf,

    /// File with the keys that encrypt the secrets of classes, outside the data directory; all
    /// hosts need the same one
    ///
    /// Each line is a key, as `openssl rand -hex 32` prints. The first key encrypts new secrets.
    /// Only the owner may have access to the file.
    #[arg(long, value_name = "FILE")]
    pub(crate) secrets_key_file: Option<PathBuf>,
    /// Create a cluster once this number of hosts is present, unless one already exists
    ///
    /// The number includes this host. By default a host with --join waits for an existing cluster,
    /// and a host without --join creates a new cluster.
    #[arg(long, value_name = "HOSTS", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) bootstrap_expect: Option<u32>,
    /// Replicas of each partition of the grid `default`; takes effect when the cluster is created
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=7))]
    pub(crate) replicas: u32,
    /// Failure zone of this host; replicas of a partition are placed in different zones
    #[arg(long, value_name = "ZONE", default_value = "")]
    pub(crate) zone: String,
    /// Label by which grids select this host, such as `disk=ssd`; can be repeated
    #[arg(long, value_name = "KEY=VALUE", value_delimiter = ',')]
    pub(crate) label: Vec<Label>,
    /// Give this host a label, such as `tenant=acme`, and reserve the host for the grids whose
    /// selectors name that label
    #[arg(long, value_name = "KEY=VALUE")]
    pub(crate) reserved_for: Option<Label>,
    /// Partitions of the grid `default`; at most this many hosts can share its calls [default: 16]
    ///
    /// The number is fixed when the cluster is created. A host that is given another number logs a
    /// warning.
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(GRID_PARTITIONS_MAX)))]
    pub(crate) partitions: Option<u32>,

    /// Let classes that were deployed with a key for only some classes use async functions and WASI
    /// 0.3; set it on all hosts
    #[arg(long)]
    pub(crate) allow_team_async: bool,
    /// Run no code of these classes, such as `Order,Shop*` or `*`, so that you can remove a class
    /// that crashes its host
    ///
    /// Their calls fail, and their messages wait.
    #[arg(long, value_name = "CLASS", value_delimiter = ',', value_parser = class_pattern::parse)]
    pub(crate) pause_classes: Vec<ClassPattern>,
}

/// The allowed origins and hosts, and the default consistency of a gateway.
#[derive(Debug, Args)]
#[command(next_help_heading = "Requests")]
pub(crate) struct RequestArgs {
    /// Web origin that may use the API (CORS), such as `https://app.example`, or * for all; can be
    /// repeated
    #[arg(long, value_name = "ORIGIN", value_delimiter = ',')]
    pub(crate) cors_origin: Vec<String>,
    /// Host name by which clients may address a gateway without --auth, such as `oprc.example`; can
    /// be repeated
    ///
    /// IP addresses and localhost are always allowed. The owner of any other name could let it
    /// point to this gateway, and web pages under that name would have full access (DNS rebinding).
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    pub(crate) allowed_host: Vec<String>,
    /// Host name or port at which a class is served at `/`, such as `Shop=shop.example.com` or
    /// `Shop=:8081`; can be repeated
    ///
    /// A site has only the HTTP handler and the assets of its class, and neither the API nor the
    /// console. A port is opened on the IP address of --listen, with the same TLS settings.
    #[arg(long, value_name = "CLASS=ADDRESS", value_delimiter = ',')]
    pub(crate) site: Vec<String>,
    /// Network of the reverse proxies in front of the gateway, such as `10.0.0.0/8`; can be
    /// repeated
    ///
    /// For requests from this network, the gateway takes the address of the client from
    /// `X-Forwarded-For`. The audit log records this address. HTTP handlers get the scheme in
    /// `X-Forwarded-Proto`.
    #[arg(long, value_name = "NETWORK", value_delimiter = ',')]
    pub(crate) trusted_proxy: Vec<String>,
    /// Consistency of requests that name none
    #[arg(long, value_name = "CONSISTENCY", default_value = "linearizable")]
    pub(crate) default_consistency: DefaultConsistency,
}

impl RequestArgs {
    /// Adds these flags to the configuration of a gateway.
    ///
    /// # Errors
    /// A CORS origin, a host name, a site or a network of proxies is not valid.
    pub(super) fn config(&self, tuned: GatewayConfig) -> Result<GatewayConfig> {
        Ok(GatewayConfig {
            cors_origins: CorsOrigins::parse(&self.cors_origin)
                .map_err(|error| Failure::Usage(format!("--cors-origin: {error}")))?,
            allowed_hosts: AllowedHosts::parse(&self.allowed_host)
                .map_err(|error| Failure::Usage(format!("--allowed-host: {error}")))?,
            sites: Sites::parse(&self.site)
                .map_err(|error| Failure::Usage(format!("--site: {error}")))?,
            trusted_proxies: TrustedProxies::parse(&self.trusted_proxy)
                .map_err(|error| Failure::Usage(format!("--trusted-proxy: {error}")))?,
            default_consistency: self.default_consistency.into(),
            ..tuned
        })
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Parsed {
        #[command(flatten)]
        requests: RequestArgs,
    }

    #[test]
    fn flags_override_the_defaults_of_the_gateway() {
        let config = |line: &[&str]| {
            Parsed::parse_from(line)
                .requests
                .config(GatewayConfig::default())
        };
        assert_eq!(
            format!("{:?}", config(&["oprc"]).unwrap()),
            format!("{:?}", GatewayConfig::default())
        );
        let origin = "https://a.example";
        let given = config(&["oprc", "--cors-origin", origin]).unwrap();
        assert!(matches!(given.cors_origins, CorsOrigins::Only(origins) if origins == [origin]));
        for (flag, bad) in [
            ("--cors-origin", "a.example"),
            ("--allowed-host", "http://a.example"),
            ("--site", "Shop"),
            ("--trusted-proxy", "proxy.example"),
        ] {
            assert!(
                config(&["oprc", flag, bad])
                    .unwrap_err()
                    .to_string()
                    .contains(flag)
            );
        }
    }
}
