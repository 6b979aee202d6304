//! `oprc cluster doctor`: checks a data directory, the settings of a server, this machine and a
//! cluster. It changes nothing. [`upgrade`] is `oprc cluster check-upgrade`, which checks whether a
//! cluster can be upgraded.
//!
//! Each check returns [`finding::Finding`]s. [`run`] prints them.

mod cluster;
mod finding;
mod machine;
mod settings;
mod storage;
pub(crate) mod upgrade;

use std::ffi::OsString;
use std::path::PathBuf;

use clap::Args;

use crate::client::{DEFAULT_SERVER, Remote};
use crate::failure::Result;
use crate::server::command::ServerSettings;
use crate::terminal::output::Format;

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
}

/// Runs all checks.
pub(super) async fn run(command: Remote<DoctorArgs>, settings: &ServerSettings) -> Result<()> {
    let Remote { args, client } = command;
    let is_default_server = client.server.to_string().trim_end_matches('/') == DEFAULT_SERVER;
    let is_server_expected = args.data_dir.is_none() || !is_default_server;
    let checked = settings::check(settings, &args.server_command);
    let existing = checked.data_dir.filter(|dir| dir.exists());
    let mut findings = Vec::new();
    if let Some(dir) = args.data_dir.or(existing) {
        findings.extend(storage::check(&dir, checked.disk_reserve_bytes));
    }
    findings.extend(checked.findings);
    findings.extend(machine::check());
    findings.extend(cluster::check(&client, is_server_expected).await);
    finding::report(&findings, client.output == Format::Json, "")
}
