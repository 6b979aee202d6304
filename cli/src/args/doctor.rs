//! Flags of `doctor`.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use super::client::ClientArgs;

/// `oprc cluster doctor`.
#[derive(Debug, Args)]
#[command(
    after_help = "Examples:\n  oprc cluster doctor --data-dir /var/lib/oprc\n  oprc cluster doctor --config /etc/oprc/oprc.toml -- host"
)]
pub(crate) struct DoctorArgs {
    /// Data directory to check [default: that of the server command or of `oprc up`, if it exists]
    ///
    /// With this flag, it is no error if no server answers at the default URL.
    #[arg(long, env = "OPRC_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Server command whose settings are checked, with its flags, such as `-- host --zone a`
    #[arg(last = true, value_name = "COMMAND")]
    pub(crate) server_command: Vec<OsString>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}
