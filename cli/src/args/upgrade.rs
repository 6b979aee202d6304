//! Flags of `oprc upgrade`.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};

use super::client::ClientArgs;
use crate::duration;

/// `oprc upgrade`.
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  oprc cluster check-upgrade --backups /var/backups/oprc")]
pub(crate) struct UpgradeArgs {
    /// What to do
    #[arg(value_name = "ACTION")]
    pub(crate) action: UpgradeAction,
    /// Directory or bucket of the backups, to check that the newest one is recent
    #[arg(long, value_name = "LOCATION")]
    pub(crate) backups: Option<PathBuf>,
    /// Maximum age of the newest backup
    #[arg(long, value_name = "DURATION", default_value = "1d", value_parser = duration::parse)]
    pub(crate) max_backup_age: Duration,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Actions of `oprc upgrade`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum UpgradeAction {
    /// Check hosts, replicas, versions and backups
    Check,
}
