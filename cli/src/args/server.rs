//! Flags of the commands that run a server: `up`, `host`, `gateway` and `router`.

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::{ArgAction, Args};
use oprc_types::limits::SPLIT_LOG_MIB_DEFAULT;

use super::authentication::{AccessArgs, TlsArgs};
use super::cluster::ClusterArgs;
use super::compiler::CompilerArgs;
use super::gateway_limits::LimitArgs;
use super::mesh::{LinkArgs, MESH_HEADING, MeshArgs, MeshListenArgs};
use super::traces::TraceArgs;

/// The data directory of a host, by default.
pub(crate) const DEFAULT_DATA_DIR: &str = ".oprc";

/// `oprc up`: a host and a gateway.
#[derive(Debug, Args)]
pub(crate) struct UpArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    #[command(flatten)]
    pub(crate) compiler: CompilerArgs,
    #[command(flatten)]
    pub(crate) gateway: GatewayArgs,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
}

/// `oprc host`.
#[derive(Debug, Args)]
pub(crate) struct HostArgs {
    #[command(flatten)]
    pub(crate) store: StoreArgs,
    /// Address that serves /healthz, /readyz and /metrics [default: none]
    #[arg(long, env = "OPRC_HEALTH_LISTEN", value_name = "ADDR")]
    pub(crate) health_listen: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) cluster: ClusterArgs,
    #[command(flatten)]
    pub(crate) compiler: CompilerArgs,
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
    #[arg(
        long,
        env = "OPRC_LISTEN",
        value_name = "ADDR",
        default_value = "127.0.0.1:8080"
    )]
    pub(crate) listen: SocketAddr,
    #[command(flatten)]
    pub(crate) access: AccessArgs,
    #[command(flatten)]
    pub(crate) tls: TlsArgs,
    #[command(flatten)]
    pub(crate) limits: LimitArgs,
    #[command(flatten)]
    pub(crate) traces: TraceArgs,
    /// Mesh endpoint on which this process accepts connections, from other hosts or Zenoh clients [default: none]
    #[arg(
        long,
        env = "OPRC_MESH_LISTEN",
        value_name = "ENDPOINT",
        value_delimiter = ',',
        help_heading = MESH_HEADING,
        hide_short_help = true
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

/// Storage of a host.
#[derive(Debug, Args)]
pub(crate) struct StoreArgs {
    /// Directory of all durable data; one process at a time can use it
    #[arg(long, env = "OPRC_DATA_DIR", value_name = "DIR", default_value = DEFAULT_DATA_DIR)]
    pub(crate) data_dir: PathBuf,
    /// Memory for the block cache of the store, in MiB
    #[arg(
        long,
        env = "OPRC_BLOCK_CACHE_MIB",
        value_name = "MIB",
        default_value_t = 32,
        value_parser = clap::value_parser!(u32).range(1..),
        hide_short_help = true
    )]
    pub(crate) block_cache_mib: u32,
    /// File with the keys that encrypt the secrets of classes, outside the data directory; all hosts need the same one
    ///
    /// Each line is a key, as `openssl rand -hex 32` prints. The first one encrypts new secrets. Only the owner may have access
    /// to the file.
    #[arg(
        long,
        env = "OPRC_SECRETS_KEY_FILE",
        value_name = "FILE",
        hide_short_help = true
    )]
    pub(crate) secrets_key_file: Option<PathBuf>,
    /// Free disk space below which the host accepts only reads and deletions, in MiB [default: a twentieth of the disk, from 128
    /// to 2048]
    #[arg(
        long,
        env = "OPRC_DISK_RESERVE_MIB",
        value_name = "MIB",
        hide_short_help = true
    )]
    pub(crate) disk_reserve_mib: Option<u64>,
    /// Logs that the partitions of the shared grid use at first; takes effect when the cluster is created
    ///
    /// One log commits the calls of all its partitions together. Hosts add logs unless --split-logs is false, and so
    /// does `oprc cluster split`.
    #[arg(
        long,
        env = "OPRC_LOGS",
        value_name = "COUNT",
        default_value_t = 1,
        value_parser = clap::value_parser!(u32).range(1..=16),
        hide_short_help = true
    )]
    pub(crate) logs: u32,
    /// Split a shared log that this host leads if it is large, or if its calls need much processor time
    #[arg(long, env = "OPRC_SPLIT_LOGS", value_name = "BOOL", default_value_t = true, action = ArgAction::Set, hide_short_help = true)]
    pub(crate) split_logs: bool,
    /// Disk space of the partitions that share a log, beyond which the log is split
    ///
    /// A log is copied to another host as a whole. A single partition is never split. Use the same value on all hosts.
    #[arg(
        long,
        env = "OPRC_SPLIT_LOG_MIB",
        value_name = "MIB",
        default_value_t = SPLIT_LOG_MIB_DEFAULT,
        value_parser = clap::value_parser!(u64).range(1..),
        hide_short_help = true
    )]
    pub(crate) split_log_mib: u64,
}

impl StoreArgs {
    /// Free disk space below which the host accepts only reads and deletions; `None` for the default.
    pub(crate) fn disk_reserve_bytes(&self) -> Option<u64> {
        self.disk_reserve_mib.map(|mib| mib.saturating_mul(1 << 20))
    }
}
