//! `oprc cluster recover`: continues a cluster with one host after a majority of the hosts was lost for good. It needs no server.

use oprc_odgm::{OdgmConfig, SurvivingHost};

use crate::args::RecoverArgs;
use crate::failure::Failure;
use crate::{message, output};

pub(crate) async fn run(args: RecoverArgs) -> Result<(), Failure> {
    let RecoverArgs {
        data_dir,
        discard_other_hosts,
    } = args;
    let path = data_dir.display().to_string();
    // Opening a missing directory would create it.
    std::fs::metadata(&data_dir).map_err(|source| Failure::Read {
        what: path.clone(),
        source,
    })?;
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
    output::line(&format!(
        "other hosts of the cluster: {}",
        if names.is_empty() {
            "none".into()
        } else {
            names.join(", ")
        }
    ))?;
    if !discard_other_hosts {
        message::print(
            "warning: with --discard-other-hosts, everything that only other hosts have is lost for good: their partitions, and the \
             last writes\nhint: first try to start the other hosts; if more than one disk is left, compare what each host has",
        );
        return Ok(());
    }
    host.discard_other_hosts().await.map_err(failed)?;
    output::line(
        "this host is now the only one of the cluster: start it, restart all gateways, and start other hosts with empty data \
         directories",
    )
}
