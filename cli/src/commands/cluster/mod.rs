//! `oprc cluster` and `oprc status`: the hosts, grids and replicas of a cluster.

mod audit;
mod backup_age;
mod doctor;
pub(crate) mod grid;
mod recover;
pub(crate) mod status;
mod verify;

use clap::{Args, Subcommand};
use oprc_gateway::documents::{BegunSplitDocument, FinalizedDocument, HostStateDocument};

use self::audit::AuditArgs;
use self::doctor::DoctorArgs;
use self::doctor::upgrade::UpgradeArgs;
use self::grid::GridCommand;
use self::recover::RecoverArgs;
use self::verify::VerifyArgs;
use crate::client::{Client, ClientArgs, Remote, RemoteGroup};
use crate::failure::Result;
use crate::server::command::ServerSettings;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Check a data directory, the settings of a server, this machine and a cluster, and say what
    /// to do
    ///
    /// Changes nothing. The exit code is 1 if there is an error, and 0 with warnings only.
    Doctor(Remote<DoctorArgs>),
    /// Verify that the replicas of each partition have the same state
    ///
    /// The hosts also run this check regularly. A replica that differs from the majority is
    /// rebuilt.
    Verify(Remote<VerifyArgs>),
    /// Continue a cluster with one host after most of its hosts were permanently lost
    Recover(RecoverArgs),
    /// Show which operations have changed the cluster, and who requested them
    ///
    /// Calls and writes of objects are not recorded. With `--output json`, each line is one record.
    Audit(Remote<AuditArgs>),
    /// Manage grids, which decide on which hosts classes store their objects and run
    Grid(RemoteGroup<GridCommand>),
    /// Move the partitions of a host to other hosts
    Drain(Remote<OfHost>),
    /// Let a drained host hold partitions again
    Undrain(Remote<OfHost>),
    /// Remove a host permanently; it must be drained, or dead with all its data replicated
    /// elsewhere
    Remove(Remote<OfHost>),
    /// Split the Raft group of a partition, so that another host can lead half of the partitions
    /// that share it
    Split(Remote<OfPartition>),
    /// Check whether the hosts of the cluster can be replaced by this version of oprc now, one
    /// after the other
    ///
    /// Changes nothing. The exit code is 1 if a problem must be solved first.
    CheckUpgrade(Remote<UpgradeArgs>),
    /// End an upgrade: turn on the formats and features of the new release
    ///
    /// All hosts and gateways must run that release. Afterwards, no host or gateway can go back to
    /// an earlier release.
    Finalize(ClientArgs),
}

#[derive(Debug, Args)]
pub(crate) struct OfHost {
    /// Id of the host, as `oprc status` shows it
    host: String,
}

#[derive(Debug, Args)]
pub(crate) struct OfPartition {
    /// A partition, such as `default/3`
    partition: String,
}

pub(crate) async fn run(command: ClusterCommand, settings: &ServerSettings) -> Result<()> {
    match command {
        ClusterCommand::Doctor(command) => doctor::run(command, settings).await,
        ClusterCommand::Verify(command) => command.run(verify::run).await,
        ClusterCommand::Recover(args) => recover::run(args).await,
        ClusterCommand::Audit(command) => command.run(audit::run).await,
        ClusterCommand::Grid(group) => group.run(grid::run).await,
        ClusterCommand::Drain(command) => change_host(command, "drain").await,
        ClusterCommand::Undrain(command) => change_host(command, "undrain").await,
        ClusterCommand::Remove(command) => change_host(command, "remove").await,
        ClusterCommand::Split(command) => command.run(split).await,
        ClusterCommand::CheckUpgrade(command) => command.run(doctor::upgrade::run).await,
        ClusterCommand::Finalize(args) => args.run(print_finalized).await,
    }
}

async fn change_host(command: Remote<OfHost>, action: &str) -> Result<()> {
    let client = Client::new(&command.client)?;
    let host = &command.args.host;
    let request = client.post(&["cluster", "hosts", host, action]);
    let change: HostStateDocument = request.read().await?;
    let result = match (change.state.as_str(), change.changed) {
        ("draining", true) => {
            "its partitions move to other hosts; `oprc status` shows how many it still holds"
        }
        ("draining", false) => "nothing has changed; it is draining already",
        ("removed", true) => "removed from the cluster; its data directory cannot join again",
        ("removed", false) => "nothing has changed; it has left the cluster before",
        (_, true) => "it receives partitions again",
        (_, false) => "nothing has changed; it is not draining",
    };
    client.print(&change, &format!("{host}: {result}"))
}

async fn split(client: &Client, of: OfPartition) -> Result<()> {
    let text = |BegunSplitDocument { group, partitions }| {
        let moved = format!("{} of its {partitions} partitions", partitions.div_ceil(2));
        format!("group {group}: {moved} move to a new group; see `oprc status`")
    };
    let request = client.post(&["cluster", "split"]);
    request.query("partition", [of.partition]).show(text).await
}

/// Makes the newest cluster version of the hosts the active one.
pub(crate) async fn finalize(client: &Client) -> Result<FinalizedDocument> {
    client.post(&["cluster", "finalize"]).read().await
}

async fn print_finalized(client: &Client) -> Result<()> {
    let finalized = finalize(client).await?;
    let active = finalized.cluster_version;
    let text = if finalized.previous_version == active {
        format!("nothing has changed: version {active} is active, and no host has a newer one")
    } else {
        format!("the cluster has version {active} now")
    };
    client.print(&finalized, &text)
}
