//! `oprc cluster doctor`: checks a data directory, the settings of a server, this machine and a cluster. It changes nothing.
//! [`upgrade`] is `oprc upgrade`, which checks whether a cluster can be upgraded.
//!
//! Each check returns [`finding::Finding`]s. [`run`] prints them.

mod cluster;
mod finding;
mod machine;
mod settings;
mod storage;
pub(crate) mod upgrade;

use std::path::PathBuf;

use serde::Serialize;

use self::finding::{Finding, count_errors};
use crate::args::{DEFAULT_SERVER, DoctorArgs, Format};
use crate::failure::Failure;
use crate::output;

/// The JSON output.
#[derive(Serialize)]
struct Report<'f> {
    items: &'f [Finding],
}

/// Runs all checks. `config` is the settings file that the command line names.
pub(crate) async fn run(args: DoctorArgs, config: Option<PathBuf>) -> Result<(), Failure> {
    let DoctorArgs {
        data_dir,
        server_command,
        client,
    } = args;
    let is_default_server = client.server.to_string().trim_end_matches('/') == DEFAULT_SERVER;
    let is_server_expected = data_dir.is_none() || !is_default_server;
    let settings = settings::check(config, server_command);
    let mut findings = Vec::new();
    if let Some(dir) = data_dir.or_else(|| settings.data_dir.filter(|dir| dir.exists())) {
        findings.extend(storage::check(&dir, settings.disk_reserve_bytes));
    }
    findings.extend(settings.findings);
    findings.extend(machine::check());
    findings.extend(cluster::check(&client, is_server_expected).await);
    match client.output {
        Format::Table => findings
            .iter()
            .try_for_each(|finding| output::line(&finding.text()))?,
        Format::Json => output::json(&Report { items: &findings })?,
    }
    match count_errors(&findings) {
        0 => Ok(()),
        errors => Err(Failure::Unhealthy(format!(
            "{errors} of {} results are errors",
            findings.len()
        ))),
    }
}
