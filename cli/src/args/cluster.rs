//! Flags about clusters: how a host joins one, `oprc cluster verify` and `oprc node`.

use std::time::Duration;

use clap::{Args, ValueEnum};
use oprc_types::limits::GRID_PARTITIONS_MAX;

use super::client::ClientArgs;
use crate::duration;

/// How a host joins its cluster.
#[derive(Debug, Args)]
#[command(next_help_heading = "Cluster")]
pub(crate) struct ClusterArgs {
    /// Create a cluster once this number of hosts is present, unless one already exists
    ///
    /// The number includes this host. By default a host with --join waits for an existing cluster, and a host
    /// without it creates a cluster of its own.
    #[arg(long, env = "OPRC_BOOTSTRAP_EXPECT", value_name = "HOSTS", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) bootstrap_expect: Option<u32>,
    /// Replicas of each partition of the shared grid; takes effect when the cluster is created
    #[arg(long, env = "OPRC_REPLICAS", value_name = "COUNT", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=7), hide_short_help = true)]
    pub(crate) replicas: u32,
    /// Failure zone of this host; replicas of a partition are placed in different zones
    #[arg(
        long,
        env = "OPRC_ZONE",
        value_name = "ZONE",
        default_value = "",
        hide_short_help = true
    )]
    pub(crate) zone: String,
    /// Partitions of the shared grid; at most this many hosts can share its calls [default: 16]
    ///
    /// The number is fixed when the cluster is created. A host that is given another number logs a warning.
    #[arg(long, env = "OPRC_PARTITIONS", value_name = "COUNT", value_parser = clap::value_parser!(u32).range(1..=i64::from(GRID_PARTITIONS_MAX)), hide_short_help = true)]
    pub(crate) partitions: Option<u32>,
    /// Time after which the replicas of an unreachable host are replaced
    #[arg(long, env = "OPRC_REPLACE_AFTER", value_name = "DURATION", default_value = "5m", value_parser = duration::parse, hide_short_help = true)]
    pub(crate) replace_after: Duration,
    /// Time in which the replicas of each partition are compared once, if the partition has changed
    #[arg(long, env = "OPRC_VERIFY_INTERVAL", value_name = "DURATION", default_value = "1d", value_parser = duration::parse, hide_short_help = true)]
    pub(crate) verify_interval: Duration,
}

/// `oprc cluster verify`.
#[derive(Debug, Args)]
pub(crate) struct VerifyArgs {
    /// Wait up to this time for the results; large partitions take longer
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = duration::parse)]
    pub(crate) timeout: Duration,
    /// If no majority of the partition's replicas has the same state, replace the others by that of this host
    #[arg(long, value_name = "HOST", requires = "partition")]
    pub(crate) trust: Option<String>,
    /// The partition that `--trust` is about, such as `default/3`, or `catalog`. Partitions that share its log are compared and replaced with it
    #[arg(long, value_name = "PARTITION", requires = "trust")]
    pub(crate) partition: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc partition`.
#[derive(Debug, Args)]
pub(crate) struct PartitionArgs {
    /// What to do with the partition
    #[arg(value_name = "ACTION")]
    pub(crate) action: PartitionAction,
    /// A partition, such as `default/3`
    #[arg(value_name = "PARTITION")]
    pub(crate) partition: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc partition`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum PartitionAction {
    /// Split its log: half of the partitions that share it get a new one, which another host can lead
    Split,
}

/// `oprc node`.
#[derive(Debug, Args)]
pub(crate) struct NodeArgs {
    /// What to do with the host
    #[arg(value_name = "ACTION")]
    pub(crate) action: NodeAction,
    /// Id of the host, as `oprc status` shows it
    #[arg(value_name = "HOST")]
    pub(crate) node: String,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc node`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum NodeAction {
    /// Move its partitions to other hosts
    Drain,
    /// Let it hold partitions again
    Undrain,
    /// Remove it for good; it must be drained, or dead with all its data replicated elsewhere
    Remove,
}
