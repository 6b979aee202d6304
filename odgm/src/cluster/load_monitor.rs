//! Measures the load of this host and the sizes of its partitions, and splits its busy and its large logs.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use oprc_types::id::NodeId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::automatic_split::{
    ClusterLoad, LedLogs, Replication, StoredSizes, choose_split_by_load, choose_split_by_size,
};
use super::load_statistics::{ProcessorMonitor, SAMPLE_INTERVAL};
use crate::catalog::client::Catalog;
use crate::catalog::records::{CatalogCommand, SplitLogCommand};
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::RaftRpc;

/// Takes the samples of all load that this host reports.
pub(crate) struct LoadMonitor {
    pub(crate) me: NodeId,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) rpc: Arc<RaftRpc>,
    pub(crate) live_hosts: watch::Receiver<BTreeSet<NodeId>>,
    /// The size beyond which this host splits a log that it leads. With `None`, it splits no log, not by load either.
    pub(crate) split_log_bytes: Option<u64>,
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
            let bytes = self.sample_sizes().await;
            let Some(log_bytes_max) = self.split_log_bytes else {
                continue;
            };
            let led = self.led_logs();
            if let Some(own) = own {
                let load = ClusterLoad {
                    own,
                    machines: self.rpc.loads().reported(now),
                    commits: self.commits(),
                    since_last_split: now - newest_log_since,
                };
                stop.run_until_cancelled(self.split_busy_log(&led, &load))
                    .await;
            }
            let sizes = StoredSizes {
                bytes,
                log_bytes_max,
                live_hosts: self.live_hosts.borrow().clone(),
            };
            stop.run_until_cancelled(self.split_large_log(&led, &sizes))
                .await;
        }
    }

    /// Estimates the size of each partition on this host.
    async fn sample_sizes(&self) -> BTreeMap<u64, u64> {
        let partitions = self.partitions.all();
        let sample = move || {
            let sizes = partitions
                .iter()
                .map(|partition| (partition.group(), partition.state().sample_size()));
            sizes.collect::<BTreeMap<_, _>>()
        };
        // a panic only delays a split
        tokio::task::spawn_blocking(sample)
            .await
            .unwrap_or_default()
    }

    fn led_logs(&self) -> LedLogs {
        let groups = self.partitions.groups().into_iter();
        let led = groups.filter(|group| group.is_leader()).map(|group| {
            let replication = Replication {
                members: group.members(),
                progress: group.progress(),
                last_index: group.last_index(),
            };
            (group.id(), replication)
        });
        led.collect()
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
    async fn split_busy_log(&self, led: &LedLogs, load: &ClusterLoad) {
        let Some(split) = choose_split_by_load(&self.catalog.view(), self.me, led, load)
            .filter(|split| !self.is_deferred(split))
        else {
            return;
        };
        let machine_percent = load.own.machine_percent;
        tracing::info!(log = split.log, new_leader = %NodeId(split.leader), machine_percent, "splitting a log by load");
        self.request(split).await;
    }

    /// Splits a log that this host leads, if it is too large.
    async fn split_large_log(&self, led: &LedLogs, sizes: &StoredSizes) {
        let Some(split) = choose_split_by_size(&self.catalog.view(), self.me, led, sizes)
            .filter(|split| !self.is_deferred(split))
        else {
            return;
        };
        tracing::info!(
            log = split.log,
            bytes_max = sizes.log_bytes_max,
            "splitting a log by size"
        );
        self.request(split).await;
    }

    /// A split stops the tasks of the partitions that move.
    fn is_deferred(&self, split: &SplitLogCommand) -> bool {
        let mut groups = self.partitions.groups().into_iter();
        groups.any(|group| group.id() == split.log && group.running_tasks.defer_move())
    }

    async fn request(&self, split: SplitLogCommand) {
        if let Err(problem) = self.catalog.run(CatalogCommand::SplitLog(split)).await {
            tracing::debug!(%problem, "a log is split later");
        }
    }
}

#[cfg(test)]
#[path = "load_monitor_tests.rs"]
mod tests;
