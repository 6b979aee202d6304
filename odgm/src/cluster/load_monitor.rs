//! Measures the load of this host and the sizes of its partitions, and splits its busy and its
//! large groups.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use oprc_types::id::{GroupId, NodeId, PartitionId};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;

use super::automatic_split::{
    LedGroups, Load, Replication, WORK_INTERVAL, choose_split_by_load, choose_split_by_size,
    splittable_groups,
};
use crate::catalog::records::{CatalogCommand, SplitGroupCommand};
use crate::catalog_client::Catalog;
use crate::load_statistics::{ProcessorMonitor, SAMPLE_INTERVAL};
use crate::partition::local_partitions::LocalPartitions;

/// The unit tests of this crate run whole clusters in real time, and cannot wait for a minute
/// before each split. They report the work of calls themselves.
const SPEEDUP: u32 = if cfg!(test) { 10 } else { 1 };

/// Takes the samples of all load that this host reports.
pub(crate) struct LoadMonitor {
    pub(crate) me: NodeId,
    pub(crate) partitions: Arc<LocalPartitions>,
    pub(crate) catalog: Arc<Catalog>,
    pub(crate) processor: Arc<ProcessorMonitor>,
    pub(crate) live_hosts: watch::Receiver<BTreeSet<NodeId>>,
    /// The size beyond which this host splits a group that it leads. With `None`, it splits no
    /// group, not by load either.
    pub(crate) split_group_bytes: Option<u64>,
}

impl LoadMonitor {
    /// Runs until `stop` is cancelled.
    pub(crate) async fn run(self, stop: CancellationToken) {
        stop.run_until_cancelled(Box::pin(self.monitor())).await;
    }

    async fn monitor(&self) {
        let mut load = Load::default();
        let mut bytes = BTreeMap::new();
        let mut sampled = Instant::now();
        loop {
            sleep(WORK_INTERVAL / SPEEDUP).await;
            if sampled.elapsed() >= SAMPLE_INTERVAL {
                sampled = Instant::now();
                for partition in self.partitions.all() {
                    partition.state().commit_rate().sample(sampled);
                }
                self.processor.sample();
                bytes = self.sample_sizes().await;
            }
            let partitions = self.partitions.all().into_iter();
            let work = partitions.map(|partition| (partition.id(), partition.take_call_work()));
            load.record(work.collect());
            if let Some(split) = self.choose_split(&load, &bytes)
                && let Err(problem) = self.catalog.run(CatalogCommand::SplitGroup(split)).await
            {
                tracing::debug!(%problem, "a group is split later");
            }
        }
    }

    /// Estimates the size of each partition on this host.
    async fn sample_sizes(&self) -> BTreeMap<PartitionId, u64> {
        let partitions = self.partitions.all();
        let sample = move || {
            let sizes = partitions
                .iter()
                .map(|partition| (partition.id(), partition.state().sample_size()));
            sizes.collect::<BTreeMap<_, _>>()
        };
        // a panic only delays a split
        oprc_system::spawn_blocking(sample)
            .await
            .unwrap_or_default()
    }

    fn led_groups(&self) -> LedGroups {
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

    /// The split of a busy or large group that is due now. `bytes` has the size of each partition.
    fn choose_split(
        &self,
        load: &Load,
        bytes: &BTreeMap<PartitionId, u64>,
    ) -> Option<SplitGroupCommand> {
        let bytes_max = self.split_group_bytes?;
        let view = self.catalog.view();
        let groups = splittable_groups(
            &view,
            self.me,
            &self.led_groups(),
            &self.live_hosts.borrow(),
        );
        let by_load = |group: &GroupId| choose_split_by_load(&view, *group, load);
        let (cause, split) = match groups.iter().find_map(by_load) {
            Some(split) => ("load", split),
            None => (
                "size",
                choose_split_by_size(&view, &groups, bytes, bytes_max)?,
            ),
        };
        // A split stops the tasks of the partitions that move.
        if self
            .partitions
            .group(split.group)?
            .running_calls
            .defer_move()
        {
            return None;
        }
        tracing::info!(group = split.group.0, "splitting a group by {cause}");
        Some(split)
    }
}

#[cfg(test)]
#[path = "load_monitor_tests.rs"]
mod tests;
