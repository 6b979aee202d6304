//! `oprc cluster recover`: continues a cluster with one host after a majority of the hosts was lost
//! for good. It needs no server.

use std::path::PathBuf;

use clap::Args;
use oprc_odgm::{OdgmConfig, SurvivingHost};
use oprc_types::catalog::CATALOG_GROUP;

use crate::failure::{Failure, Result, cannot_read};
use crate::terminal::{message, output};

/// `oprc cluster recover`.
#[derive(Debug, Args)]
pub(crate) struct RecoverArgs {
    /// Data directory of the host that continues; the host must not run
    #[arg(long, env = "OPRC_DATA_DIR", value_name = "DIR")]
    pub(crate) data_dir: PathBuf,
    /// Make this host the only one of the cluster; without this flag, the command only shows what
    /// would be lost
    #[arg(long)]
    pub(crate) discard_other_hosts: bool,
}

pub(crate) async fn run(args: RecoverArgs) -> Result<()> {
    let data_dir = args.data_dir;
    let path = data_dir.display().to_string();
    // Opening a missing directory would create it.
    std::fs::metadata(&data_dir).map_err(cannot_read(&path))?;
    let failed = |error| Failure::operation(format!("recovering the cluster from {path}"), error);
    let host = SurvivingHost::open(OdgmConfig::new(&data_dir))
        .await
        .map_err(failed)?;
    let others = host.other_hosts();
    let lost = host.lost_partitions();
    let names: Vec<_> = others.iter().map(ToString::to_string).collect();
    output::line(&format!(
        "host {} has data of {} of {} partitions",
        host.node_id(),
        host.partitions() - lost,
        host.partitions()
    ))?;
    let names = output::list_or(&names, "none");
    output::line(&format!("other hosts of the cluster: {names}"))?;
    if !args.discard_other_hosts {
        let ends = host.log_ends().map_err(failed)?.into_iter();
        let rows = ends.map(|(group, (term, index))| {
            let name = match group {
                CATALOG_GROUP => "(catalog)".to_owned(),
                _ => group.to_string(),
            };
            [name, term.to_string(), index.to_string()]
        });
        output::line(&output::table(["group", "term", "last entry"], rows))?;
        message::print(
            "warning: with --discard-other-hosts, everything that only other hosts have is permanently lost: their partitions, and the \
             last writes\nhint: first try to start the other hosts; of several disks, choose the one with the most partitions, and \
             then with the highest terms and entries",
        );
        return Ok(());
    }
    host.discard_other_hosts().await.map_err(failed)?;
    output::line(
        "this host is now the only one of the cluster: start it, restart all gateways, and start other hosts with empty data \
         directories",
    )
}
