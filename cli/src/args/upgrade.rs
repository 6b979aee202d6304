//! Flags of `oprc upgrade`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::client::ClientArgs;
use crate::duration;

/// Default of `--max-backup-age`.
pub(crate) const DEFAULT_MAX_BACKUP_AGE: &str = "1d";

/// `oprc upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc upgrade check --to ./oprc --backups /var/backups/oprc")]
pub(crate) struct UpgradeArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: UpgradeAction,
    /// The oprc program that the hosts will run [default: this one]
    #[arg(long, value_name = "BINARY")]
    pub(crate) to: Option<PathBuf>,
    /// Directory or bucket of the backups, to check that the newest one is recent
    #[arg(long, value_name = "LOCATION")]
    pub(crate) backups: Option<PathBuf>,
    /// Maximum age of the newest backup
    #[arg(long, value_name = "DURATION", default_value = DEFAULT_MAX_BACKUP_AGE, value_parser = duration::parse)]
    pub(crate) max_backup_age: Duration,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc upgrade`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum UpgradeAction {
    /// Check hosts, replicas, versions and backups
    Check,
    /// Print the release and the log version of this program, for another one that checks an upgrade to it
    #[value(hide = true)]
    Release,
}
