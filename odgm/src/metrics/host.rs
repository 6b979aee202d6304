//! The page of metrics: storage, classes, messages, object locks and verifications.

use std::cmp::Reverse;
use std::fmt;
use std::sync::Arc;

use oprc_telemetry::metrics::{Encoder, MetricSource};
use oprc_types::wire::{ConditionKind, StorageLimit, VerificationResult};

use super::groups::{encode_grids, encode_groups};
use crate::messaging::QueueDepths;
use crate::node::Odgm;
use crate::partition::handle::Partition;

/// Messages, timers and dead letters that are counted for one scrape. If there are more, the
/// metrics show about this number.
const COUNTED_MAX: u64 = 100_000;
/// The same for one kind in one partition.
const COUNTED_IN_PARTITION_MAX: u64 = 10_000;
/// Classes that have series of their own in each metric: those that use the most.
const CLASS_SERIES_MAX: usize = 100;

impl MetricSource for Odgm {
    fn encode(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        self.encode_log(encoder)?;
        self.encode_state(encoder)?;
        self.encode_classes(encoder)?;
        self.encode_queries(encoder)?;
        encode_groups(&self.partitions.all_groups(), encoder)?;
        encoder.counter(
            "oprc_odgm_leader_changes",
            "Changes of the leader of a group on this host.",
            self.leadership.leader_changes(),
        )?;
        encode_grids(&self.catalog().view(), &self.partitions(), encoder)?;
        self.encode_messages(encoder)?;
        self.encode_object_locks(encoder)?;
        self.encode_verifications(encoder)
    }
}

impl Odgm {
    fn led_partitions(&self) -> impl Iterator<Item = Arc<Partition>> {
        let all = self.partitions().into_iter();
        all.filter(|partition| partition.leader_term().is_ok())
    }

    fn encode_log(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let stats = self.context.writer.stats();
        let syncs = self.context.writer.sync_metrics();
        encoder.counter(
            "oprc_odgm_log_fsyncs",
            "Synced writes of the log.",
            stats.fsyncs,
        )?;
        encoder.counter(
            "oprc_odgm_log_entries",
            "Raft entries written to the log.",
            stats.entries,
        )?;
        encoder.counter(
            "oprc_odgm_log_written_bytes",
            "Bytes of those entries.",
            stats.bytes,
        )?;
        let name = "oprc_odgm_log_fsync_duration_seconds";
        encoder.histogram(
            name,
            "Duration of a synced write of the log.",
            &syncs.duration,
        )?;
        let name = "oprc_odgm_log_entries_per_fsync";
        encoder.histogram(name, "Raft entries in one synced write.", &syncs.entries)
    }

    #[allow(clippy::cast_precision_loss, reason = "no clock is wrong by 2^52 ms")]
    fn encode_state(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let context = &self.context;
        let counts = &context.store.state.counters;
        let usage = context.store.usage();
        let health = self.health();
        let count =
            |kind: ConditionKind| ([("condition", kind.name())], health.of_kind(kind).count());
        encoder.gauges(
            "oprc_odgm_unhealthy",
            "1 while the host has this condition, or the number of its replicas that have it.",
            ConditionKind::all().map(count),
        )?;
        self.encode_disk(encoder)?;
        let name = "oprc_odgm_entries_applied";
        encoder.counter(
            name,
            "Applied Raft entries of all groups.",
            counts.entries.get(),
        )?;
        let commits = [
            ("committed", &counts.committed),
            ("duplicate", &counts.duplicates),
            ("rejected", &counts.rejected),
        ];
        let commits = commits.map(|(result, count)| ([("result", result)], count.get()));
        encoder.counters("oprc_odgm_commits", "Applied commits, by result.", commits)?;
        encoder.counter(
            "oprc_odgm_cross_partition_commits",
            "Atomic methods that changed several partitions with one entry.",
            counts.cross_partition.get(),
        )?;
        let operations = context.store.state.operations();
        encoder.counters(
            "oprc_odgm_state_operations",
            "Operations of the state database, by kind.",
            operations.map(|(kind, count)| ([("kind", kind)], count)),
        )?;
        let wrong_by_ms = context.rpc.clock().wrong_by_ms().unwrap_or_default();
        encoder.gauge(
            "oprc_odgm_clock_wrong_seconds",
            "Difference of the host's clock from those of most hosts; 0 if it is right.",
            wrong_by_ms as f64 / 1_000.0,
        )?;
        let snapshots = [
            ("built", counts.snapshots_built.get()),
            ("sent", context.rpc.snapshots_sent()),
            ("installed", counts.snapshots_installed.get()),
        ];
        let snapshots = snapshots.map(|(step, count)| ([("step", step)], count));
        encoder.counters(
            "oprc_odgm_snapshots",
            "Snapshots built, sent and installed.",
            snapshots,
        )?;
        encoder.counter(
            "oprc_odgm_block_cache_hits",
            "Blocks found in the cache.",
            usage.hits,
        )?;
        encoder.counter(
            "oprc_odgm_block_cache_misses",
            "Blocks read from the disk.",
            usage.misses,
        )?;
        encoder.gauge(
            "oprc_odgm_block_cache_bytes",
            "Size of the cached blocks.",
            usage.cache_bytes,
        )?;
        encoder.gauge(
            "oprc_odgm_object_cache_bytes",
            "Size of the cached objects.",
            usage.object_bytes,
        )?;
        let memtables = [("log", usage.log_bytes), ("state", usage.state_bytes)];
        let memtables = memtables.map(|(database, bytes)| ([("database", database)], bytes));
        encoder.gauges(
            "oprc_odgm_memtable_bytes",
            "Data that is not in files yet, by database.",
            memtables,
        )
    }

    fn encode_queries(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let counts = &self.context.store.state.counters;
        let help = "Pages and steps of counts that this host has read for queries.";
        encoder.counter("oprc_odgm_queries", help, counts.queries.get())?;
        let reads = [
            ("row", &counts.query_rows),
            ("object", &counts.query_objects),
        ];
        let reads = reads.map(|(kind, count)| ([("kind", kind)], count.get()));
        let help = "Index rows and objects that were read for them.";
        encoder.counters("oprc_odgm_query_reads", help, reads)
    }

    fn encode_classes(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let mut classes = self.stored_classes();
        for (limit, name, help) in [
            (
                StorageLimit::Bytes,
                "oprc_odgm_class_storage_bytes",
                "What a class stores on this host, before compression.",
            ),
            (
                StorageLimit::Backlog,
                "oprc_odgm_class_backlog",
                "Messages from a class, and asynchronous calls of it, that wait on this host.",
            ),
            (
                StorageLimit::Outcomes,
                "oprc_odgm_class_outcomes",
                "Outcomes that a class stores under the keys of clients on this host.",
            ),
        ] {
            classes.sort_by_key(|(_, storage)| Reverse(storage.of(limit).used));
            let largest = classes.iter().take(CLASS_SERIES_MAX);
            encoder.gauges(
                name,
                help,
                largest
                    .map(|(class, storage)| ([("class", class.as_str())], storage.of(limit).used)),
            )?;
        }
        classes.retain(|(_, storage)| storage.reached().next().is_some());
        encoder.gauge(
            "oprc_odgm_classes_at_limit",
            "Classes that have reached one of these limits on this host.",
            classes.len(),
        )?;
        encoder.counter(
            "oprc_odgm_limit_refusals",
            "Commits and asynchronous calls refused at such a limit.",
            self.context.store.state.counters.refused.get(),
        )
    }

    fn encode_disk(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let disk = &self.context.store.state.disk;
        let free = disk.free_bytes();
        encoder.gauge(
            "oprc_odgm_disk_free_bytes",
            "Free space on the disk of the data directory.",
            free,
        )?;
        encoder.gauge(
            "oprc_odgm_disk_reserve_bytes",
            "Free space below which the host accepts only deletions.",
            disk.reserve_bytes(),
        )?;
        encoder.gauge(
            "oprc_odgm_disk_low",
            "1 while the free space is less than twice the reserve.",
            u64::from(disk.is_low()),
        )
    }

    fn encode_verifications(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        encoder.counter(
            "oprc_odgm_quarantines",
            "Replicas on this host whose states differed from the others.",
            self.context.store.state.counters.quarantines.get(),
        )?;
        encoder.gauge(
            "oprc_odgm_rebuilt",
            "1 if this process began with a rebuild, because a file was damaged.",
            u64::from(self.context.store.is_rebuilt),
        )?;
        let last = self.verifications();
        let undecided = last
            .iter()
            .filter(|last| last.result() == VerificationResult::Undecided);
        encoder.gauge(
            "oprc_odgm_groups_undecided",
            "Groups that this host leads whose replicas differ without a majority.",
            undecided.count(),
        )
    }

    /// The durable turns of the partitions that this host leads.
    #[allow(clippy::cast_precision_loss, reason = "nothing is locked for 2^52 ms")]
    fn encode_object_locks(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let mut turns = 0;
        let mut oldest_ms = 0;
        for partition in self.led_partitions() {
            turns += partition.lock_totals().turns;
            let age_ms = partition
                .oldest_lock_ms()
                .map(|ms| partition.now_ms().saturating_sub(ms));
            oldest_ms = oldest_ms.max(age_ms.unwrap_or_default());
        }
        encoder.gauge(
            "oprc_odgm_object_locks",
            "Turns that hold their objects because they call others, in partitions that this host leads.",
            turns,
        )?;
        encoder.gauge(
            "oprc_odgm_object_locks_oldest_seconds",
            "Age of the oldest of them.",
            oldest_ms as f64 / 1_000.0,
        )
    }

    #[allow(clippy::cast_precision_loss, reason = "nothing waits for 2^52 ms")]
    fn encode_messages(&self, encoder: &mut Encoder<'_>) -> fmt::Result {
        let mut remaining = COUNTED_MAX;
        let mut total = QueueDepths::default();
        let mut waiting_ms = 0;
        for partition in self.led_partitions() {
            let depths = QueueDepths::count(
                partition.messages(),
                remaining.min(COUNTED_IN_PARTITION_MAX),
                partition.now_ms(),
            );
            // If the database cannot be read, `oprc_odgm_unhealthy` shows it.
            let depths = depths.unwrap_or_default();
            let age_ms = depths
                .ready_ms
                .map_or(0, |ready_ms| partition.now_ms().saturating_sub(ready_ms));
            waiting_ms = waiting_ms.max(age_ms);
            remaining = remaining.saturating_sub(depths.counted());
            total = total.plus(depths);
        }
        let groups = self.partitions.groups().into_iter();
        let tasks: usize = groups.map(|group| group.running_calls.task_count()).sum();
        encoder.gauge(
            "oprc_odgm_running_tasks",
            "Tasks that run on this host.",
            tasks as u64,
        )?;
        encoder.gauge(
            "oprc_odgm_inbox_messages",
            "Accepted messages that are not settled, in partitions that this host leads.",
            total.inbox,
        )?;
        encoder.gauge(
            "oprc_odgm_inbox_oldest_seconds",
            "Age of the oldest message that is ready to run.",
            waiting_ms as f64 / 1_000.0,
        )?;
        let name = "oprc_odgm_outbox_messages";
        encoder.gauge(
            name,
            "Messages that the receivers' partitions have not accepted yet.",
            total.outbox,
        )?;
        encoder.gauge(
            "oprc_odgm_timers",
            "Messages that are not due yet.",
            total.timers,
        )?;
        encoder.gauge(
            "oprc_odgm_dead_letters",
            "Messages that have used up their attempts.",
            total.dead,
        )?;
        encoder.gauge(
            "oprc_odgm_paused_workflows",
            "Workflows that wait for an operator to retry them.",
            total.paused,
        )
    }
}
