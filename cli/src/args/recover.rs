//! Flags of `recover`.

use std::path::PathBuf;

use clap::Args;

/// `oprc cluster recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Data directory of the host that continues; the host must not run
    #[arg(long, env = "OPRC_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Make this host the only one of the cluster; without this flag, the command only shows what would be lost
    #[arg(long)]
    pub(crate) discard_other_hosts: bool,
}
