//! Measures the load of this host, and splits its logs by load.

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::id::NodeId;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::automatic_split::{ClusterLoad, choose_split};
use crate::catalog::client::Catalog;
use crate::load_statistics::{ProcessorMonitor, SAMPLE_INTERVAL};
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::RaftRpc;
use crate::storage::records::CatalogCommand;

/// Takes the samples of all load that this host reports.
pub(crate) struct LoadMonitor {
    pub(crate) me: NodeId,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) rpc: Arc<RaftRpc>,
    /// Whether this host splits the logs that it leads.
    pub(crate) splits_logs: bool,
}

impl LoadMonitor {
    /// Runs until `stop` is cancelled.
    pub(crate) async fn run(self, stop: CancellationToken) {
        let mut processor = ProcessorMonitor::default();
        let mut newest_log = None;
        let mut newest_log_since = Instant::now();
        while stop
            .run_until_cancelled(sleep(SAMPLE_INTERVAL))
            .await
            .is_some()
        {
            let now = Instant::now();
            for partition in self.partitions.all() {
                partition.state().commit_rate().sample(now);
            }
            let own = processor.sample();
            self.rpc
                .loads()
                .set_own(own.map(|load| load.machine_percent));
            let newest = self
                .catalog
                .view()
                .logs()
                .last_key_value()
                .map(|(log, _)| *log);
            if newest != newest_log {
                newest_log = newest;
                newest_log_since = now;
            }
            if let Some(own) = own.filter(|_| self.splits_logs) {
                let load = ClusterLoad {
                    own,
                    machines: self.rpc.loads().reported(now),
                    commits: self.commits(),
                    since_last_split: now - newest_log_since,
                };
                stop.run_until_cancelled(self.split_log(&load)).await;
            }
        }
    }

    /// The commits per minute of each partition that this host leads.
    fn commits(&self) -> BTreeMap<u64, u64> {
        let led = self
            .partitions
            .all()
            .into_iter()
            .filter(|partition| partition.leader_term().is_ok());
        led.map(|partition| {
            (
                partition.group(),
                partition.state().commit_rate().per_minute(),
            )
        })
        .collect()
    }

    /// Splits a log that this host leads, if the load demands it.
    async fn split_log(&self, load: &ClusterLoad) {
        let Some(split) = choose_split(&self.catalog.view(), self.me, load) else {
            return;
        };
        let machine_percent = load.own.machine_percent;
        tracing::info!(log = split.log, new_leader = %NodeId(split.leader), machine_percent, "splitting a log by load");
        if let Err(problem) = self.catalog.run(CatalogCommand::SplitLog(split)).await {
            tracing::debug!(%problem, "a log is split later");
        }
    }
}

#[cfg(test)]
#[path = "load_monitor_tests.rs"]
mod tests;
