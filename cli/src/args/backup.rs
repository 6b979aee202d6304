//! Flags of `backup` and `rewind`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use super::client::ClientArgs;
use crate::duration;
use crate::object_address::Address;
use crate::past_time::PastTime;

/// `oprc backup`.
#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    #[command(subcommand)]
    pub(crate) action: BackupAction,
}

/// Subcommands of `oprc backup`.
#[derive(Debug, Subcommand)]
pub(crate) enum BackupAction {
    /// Back up the running cluster to a directory or an object store
    ///
    /// What an earlier backup in the location has already is not stored again. Credentials and endpoint of an object store come
    /// from the standard environment variables, such as `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and `AWS_ENDPOINT_URL`.
    Create(CreateBackupArgs),
    /// Store the changes since the last backup, so that the times between backups can be restored
    ///
    /// Each run adds one time that can be restored; --follow adds one in each interval. If there is no backup yet, or the hosts
    /// no longer have all changes, the command creates a backup.
    Archive(ArchiveArgs),
    /// Delete the part of the archive that only earlier times need; this needs no server
    ///
    /// The archive then begins with the last backup before the time. All backups remain.
    PruneArchive(PruneArchiveArgs),
    /// List the backups in a location
    Ls(BackupDirArgs),
    /// Check that the backups in a location are complete; this needs no server
    Verify(BackupDirArgs),
    /// Create a new cluster from a backup; this needs no server
    ///
    /// Start the host with the new data directory afterwards. Other hosts can join it.
    Restore(RestoreArgs),
    /// Write objects of a backup into the running cluster
    ///
    /// Only their fields are restored. The class must be deployed. Objects that exist are not changed, unless --overwrite is set.
    RestoreObjects(RestoreObjectsArgs),
}

/// `oprc backup create`.
#[derive(Debug, Args)]
pub(crate) struct CreateBackupArgs {
    /// Location of the backups: a directory, which is created if it does not exist, or a bucket as `s3://BUCKET/PREFIX`,
    /// `gs://BUCKET/PREFIX` or `az://CONTAINER/PREFIX`
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc backup archive`.
#[derive(Debug, Args)]
pub(crate) struct ArchiveArgs {
    /// Location of the backups, as for `oprc backup create`
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
    /// Continue until the command is interrupted
    #[arg(long, short)]
    pub(crate) follow: bool,
    /// With --follow, the pause between two times that can be restored; at each of them, writes wait for some milliseconds
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = duration::parse)]
    pub(crate) interval: Duration,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc backup prune-archive`.
#[derive(Debug, Args)]
pub(crate) struct PruneArchiveArgs {
    /// Location of the backups and their archive
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
    /// The earliest time that must remain, such as '7d ago'
    #[arg(long, value_name = "TIME")]
    pub(crate) before: PastTime,
}

/// `oprc backup ls` and `oprc backup verify`.
#[derive(Debug, Args)]
pub(crate) struct BackupDirArgs {
    /// Location of the backups, as for `oprc backup create`
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
}

/// `oprc backup restore`.
#[derive(Debug, Args)]
pub(crate) struct RestoreArgs {
    /// Location of the backups, as for `oprc backup create`
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
    /// Data directory of the first host of the new cluster; it must be empty, or not exist
    #[arg(long, env = "OPRC_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Name of the backup, as `oprc backup ls` shows it [default: the newest]
    #[arg(long, value_name = "NAME")]
    pub(crate) backup: Option<String>,
    /// Restore the state of this time from the archive, such as 2026-12-01T14:05:00Z or '10m ago'
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<PastTime>,
}

/// `oprc backup restore-objects`.
#[derive(Debug, Args)]
pub(crate) struct RestoreObjectsArgs {
    /// Location of the backups, as for `oprc backup create`
    #[arg(value_name = "LOCATION")]
    pub(crate) dir: PathBuf,
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]")]
    pub(crate) address: Address,
    /// Name of the backup, as `oprc backup ls` shows it [default: the newest]
    #[arg(long, value_name = "NAME")]
    pub(crate) backup: Option<String>,
    /// Restore the state of this time from the archive, such as 2026-12-01T14:05:00Z or '10m ago'
    #[arg(long, value_name = "TIME")]
    pub(crate) at: Option<PastTime>,
    /// Replace objects that exist by those of the backup
    #[arg(long)]
    pub(crate) overwrite: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// `oprc backup rewind`.
#[derive(Debug, Args)]
pub(crate) struct RewindArgs {
    /// An object, or a class for all its objects
    #[arg(value_name = "CLASS[/ID]")]
    address: Address,
    /// The time, such as 2026-12-01T14:05:00Z or '10m ago'
    #[arg(long, value_name = "TIME")]
    to: PastTime,
    /// Location of the backups and their archive
    #[arg(long, value_name = "LOCATION")]
    backups: PathBuf,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

impl From<RewindArgs> for RestoreObjectsArgs {
    fn from(args: RewindArgs) -> Self {
        Self {
            dir: args.backups,
            address: args.address,
            backup: None,
            at: Some(args.to),
            overwrite: true,
            client: args.client,
        }
    }
}

impl BackupAction {
    /// The flags that name the server, if the action sends requests to one.
    pub(crate) fn client(&self) -> Option<&ClientArgs> {
        match self {
            Self::Create(args) => Some(&args.client),
            Self::Archive(args) => Some(&args.client),
            Self::RestoreObjects(args) => Some(&args.client),
            Self::PruneArchive(_) | Self::Ls(_) | Self::Verify(_) | Self::Restore(_) => None,
        }
    }
}
