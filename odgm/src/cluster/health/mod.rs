//! The [`Health`] of this host, and its effect on leaderships.
//!
//! 1. [`HealthMonitor::current`] collects the conditions from the components that know them. Those
//!    that need measurements over time come from the [`detector`].
//! 2. Heartbeats carry the highest [`Severity`] to the other hosts (`raft/rpc/health_reports.rs`).
//! 3. A leader transfers its group to a replica with a lower severity, if there is one. Otherwise
//!    it goes on leading.
//! 4. An unhealthy replica begins elections later than the others, and gets no leadership from a
//!    healthier one.
//!
//! A leader may be unable to transfer. If it hangs or receives nothing, its group's heartbeats end
//! (`raft/network/connections.rs`). Its report wakes the followers that hibernate, and they elect
//! another leader.

mod detector;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use oprc_types::catalog::{CATALOG_GROUP, Grid};
use oprc_types::id::NodeId;
use oprc_types::wire::{ConditionKind, Health, Severity};
use parking_lot::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::detector::{Detector, ROUND, Sample};
use super::leadership_drain::{drain, led_groups};
use crate::catalog::SharedCatalog;
use crate::error::blocking;
use crate::partition::local_partitions::LocalPartitions;
use crate::raft::{Group, GroupContext, HealthReport};
use crate::storage::log_writer::LogOp;
use crate::storage::pending_io::PendingIo;

/// The pause between two reads that probe the disk.
const READ_PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// Determines the health of one host.
pub(crate) struct HealthMonitor {
    context: GroupContext,
    catalog: Arc<SharedCatalog>,
    local: Arc<LocalPartitions>,
    /// The last result of the detector.
    detected: Mutex<Health>,
    read_probe: PendingIo,
    /// See [`crate::Odgm::report_compiling`].
    uncompiled: AtomicUsize,
}

impl HealthMonitor {
    pub(crate) fn new(
        context: GroupContext,
        catalog: Arc<SharedCatalog>,
        local: Arc<LocalPartitions>,
    ) -> Arc<Self> {
        Arc::new(Self {
            context,
            catalog,
            local,
            detected: Mutex::default(),
            read_probe: PendingIo::default(),
            uncompiled: AtomicUsize::new(0),
        })
    }

    pub(crate) fn set_uncompiled(&self, components: usize) {
        self.uncompiled.store(components, Ordering::Relaxed);
    }

    /// All conditions of the host and of its replicas. Does not wait for the disk.
    pub(crate) fn current(&self) -> Health {
        let mut health = self.of_host();
        for (group, reason) in &*self.context.poison.watch_halted().borrow() {
            health.add(ConditionKind::GroupHalted, Some(*group), reason);
        }
        for group in self.local.running_groups() {
            if let Err(reason) = group.check_quarantine() {
                health.add(
                    ConditionKind::StateDamaged,
                    Some(group.id()),
                    reason.to_string(),
                );
            } else if self.context.store.is_rebuilt && group.is_behind_tombstone() {
                let detail = "the replica is being rebuilt, because a file was damaged";
                health.add(ConditionKind::StateDamaged, Some(group.id()), detail);
            }
        }
        health
    }

    fn of_host(&self) -> Health {
        let GroupContext {
            poison, store, rpc, ..
        } = &self.context;
        let mut health = self.detected.lock().clone();
        if let Some(reason) = &*poison.watch().borrow() {
            health.add(ConditionKind::StorageFailed, None, reason);
        }
        if let Some(error) = poison.damage() {
            health.add(
                ConditionKind::FileDamaged,
                None,
                format!("a file is damaged: {error}"),
            );
        }
        if let Some(shortage) = store.state.disk.shortage() {
            // A failed host accepts no deletions either.
            let has_failed = health.has(ConditionKind::StorageFailed);
            let detail = if has_failed {
                "its disk is full"
            } else {
                &shortage
            };
            health.add(ConditionKind::DiskFull, None, detail);
        }
        if let Some(ahead_ms) = rpc.clock().wrong_by_ms() {
            let side = if ahead_ms > 0 { "ahead of" } else { "behind" };
            let seconds = (ahead_ms.unsigned_abs() + 500) / 1_000;
            let detail = format!("its clock is {seconds} s {side} the others");
            health.add(ConditionKind::WrongClock, None, detail);
        }
        let uncompiled = self.uncompiled.load(Ordering::Relaxed);
        if uncompiled > 0 {
            let detail = format!("it compiles the deployed classes ({uncompiled} left)");
            health.add(ConditionKind::Compiling, None, detail);
        }
        if rpc.health().severity() == Severity::Stopping {
            health.add(
                ConditionKind::Stopping,
                None,
                "it is draining before it stops",
            );
        }
        health
    }

    /// Measures and publishes the health until it is dropped.
    pub(crate) async fn measure(self: Arc<Self>) {
        let GroupContext {
            store, writer, rpc, ..
        } = &self.context;
        let mut detector = Detector::default();
        let mut before = Health::default();
        loop {
            let peers = rpc.health().reachable();
            let reached_hosts = peers.len() as u32;
            let log_age = writer.pending.oldest_age();
            let sample = Sample {
                io_age: log_age
                    .max(store.state.applying.oldest_age())
                    .max(self.read_probe.oldest_age())
                    .unwrap_or_default(),
                available_bytes: store.state.disk.available_bytes(),
                largest_class_bytes: store.state.usage.largest_bytes(),
                // After a storage failure the host has gone offline by itself, and its links are
                // not to blame.
                is_isolated: self.context.poison.check().is_ok() && self.is_isolated(&peers),
                round_trip: self.median_round_trip(&peers),
                peers: self.with_same_load(peers),
            };
            *self.detected.lock() = detector.next(&sample);
            if log_age.is_none() && detector.needs_probe(&sample) {
                writer.submit(CATALOG_GROUP, LogOp::Append(Vec::new()), Box::new(drop));
            }
            self.context
                .poison
                .set_others_can_write(rpc.health().can_any_write(&self.partners()));
            let health = self.of_host();
            rpc.health().publish(HealthReport {
                severity: health.severity(None) as i32,
                io_age_ms: detector.highest_age().as_millis() as u64,
                available_bytes: sample.available_bytes,
                reached_hosts,
                round_trip_ms: sample.round_trip.as_millis() as u64,
                ..HealthReport::default()
            });
            log_changes(&before, &health);
            before = health;
            sleep(ROUND).await;
        }
    }

    /// Reads from the disk regularly until `stop` is cancelled, if there are hosts that could take
    /// over.
    ///
    /// A call reads before it writes, so a disk can hang without any pending write. The reads of
    /// calls are not timed themselves: they can run on threads of low priority, where a busy
    /// processor looks like a slow disk.
    pub(crate) async fn probe_reads(self: Arc<Self>, stop: CancellationToken) {
        while stop
            .run_until_cancelled(sleep(READ_PROBE_INTERVAL))
            .await
            .is_some()
        {
            if self.context.rpc.health().reachable().is_empty() {
                continue;
            }
            let dir = self.context.store.dir().clone();
            let _pending = self.read_probe.begin();
            // Only the time matters: the databases report the errors of their own files.
            drop(blocking(move || dir.read_from_disk()).await);
        }
    }

    /// The hosts that serve a grid together with this one. Only they can take over its work, so the
    /// hosts of another tenant say nothing about its health.
    fn partners(&self) -> BTreeSet<u64> {
        let view = self.catalog.view();
        let is_own = |grid: &&Grid| view.serves_grid(self.context.node, grid);
        let own: Vec<&Grid> = view.grids.iter().filter(is_own).collect();

        // A host without a grid has only the catalog, which all hosts share.
        let is_partner = |node: &u64| {
            own.is_empty() || own.iter().any(|grid| view.serves_grid(NodeId(*node), grid))
        };
        view.nodes
            .iter()
            .map(|node| node.id)
            .filter(is_partner)
            .collect()
    }

    /// Whether a reachable partner reports less than `severity`.
    pub(crate) fn has_healthier_partner(&self, severity: Severity) -> bool {
        let reports = self.context.rpc.health().reachable();
        self.partners()
            .iter()
            .filter_map(|node| reports.get(node))
            .any(|report| report.severity() < severity)
    }

    /// The reports of the hosts that have replicas of the same active partitions, or of all
    /// partners if there are none. Other hosts may be idle, and would make a busy disk look sick.
    fn with_same_load(&self, mut peers: BTreeMap<u64, HealthReport>) -> Vec<HealthReport> {
        let groups = self.local.running_groups().into_iter();
        let groups = groups.filter(|group| group.id() != CATALOG_GROUP && !group.is_hibernating());
        let mut hosts: BTreeSet<u64> = groups.flat_map(|group| group.members().voters).collect();
        if !peers.keys().any(|node| hosts.contains(node)) {
            hosts = self.partners();
        }
        peers.retain(|node, _| hosts.contains(node));
        peers.into_values().collect()
    }

    /// With an even number of peers it is the shorter one in the middle, because this host
    /// completes the majority.
    fn median_round_trip(&self, peers: &BTreeMap<u64, HealthReport>) -> Duration {
        let round_trip = |node: &u64| self.context.rpc.health().round_trip(*node);
        let mut times: Vec<_> = peers.keys().filter_map(round_trip).collect();
        times.sort_unstable();
        times
            .get(times.len().saturating_sub(1) / 2)
            .copied()
            .unwrap_or_default()
    }

    /// Whether this host is in groups, and reaches a majority of the voters in none of them.
    fn is_isolated(&self, peers: &BTreeMap<u64, HealthReport>) -> bool {
        let is_reached = |node: &&u64| **node == self.context.node.0 || peers.contains_key(node);
        let has_majority =
            |voters: BTreeSet<u64>| voters.iter().filter(is_reached).count() > voters.len() / 2;
        let groups = self.local.running_groups().into_iter();
        let voters = groups.map(|group| group.members().voters);
        let mut voters = voters.filter(|voters| !voters.is_empty()).peekable();
        voters.peek().is_some() && !voters.any(has_majority)
    }

    /// Transfers leaderships to healthier replicas until it is dropped.
    pub(crate) async fn hand_over(self: Arc<Self>) {
        loop {
            sleep(ROUND).await;
            let led = led_groups(&self.local, Group::should_hand_over);
            drain(led, self.context.rpc.peers(), self.context.node).await;
        }
    }
}

fn log_changes(before: &Health, now: &Health) {
    let ordinary = [ConditionKind::Compiling, ConditionKind::Stopping];
    for kind in ConditionKind::all().filter(|kind| !ordinary.contains(kind)) {
        let condition = kind.name();
        match (before.has(kind), now.of_kind(kind).next()) {
            (false, Some(new)) => {
                tracing::warn!(condition, "this host is unhealthy: {}", new.detail);
            }
            (true, None) => tracing::info!(condition, "a condition of this host has ended"),
            _ => {}
        }
    }
}
