//! Checkpoints: one flush makes the applied state of all groups durable, then their logs are purged
//! up to it.
//!
//! They bound the size of the log, and the number of entries that are replayed after a crash.

use std::sync::Arc;
use std::time::{Duration, Instant};

use openraft::async_runtime::watch::WatchReceiver as _;
use oprc_types::catalog::CATALOG_GROUP;
use tokio_util::sync::CancellationToken;

use super::handle::Group;
use crate::error::OdgmError;
use crate::raft::log::{LogPins, largest_log};
use crate::storage::log_writer::LogWriter;
use crate::storage::{DatabaseSnapshot, StateDb, StateView};

/// Size of the entries that the logs of a host keep after a checkpoint, for replicas that are
/// slightly behind. Beyond it, the largest logs are purged further.
const KEPT_LOG_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// They also keep at most this part of the free disk space, because the compaction that frees
/// purged entries copies the kept ones.
const KEPT_LOGS_DIVISOR: u64 = 8;
/// A log can have this size while a replica receives a snapshot or catches up. Beyond it, the
/// replica needs another snapshot.
const NEEDED_LOG_BYTES_MAX: u64 = 2 * 1024 * 1024 * 1024;
/// All such logs can have this part of the available disk space. A compaction copies them, and
/// purged entries wait for one.
const NEEDED_LOGS_DIVISOR: u64 = 4;
/// While disk space is low, purged entries of this size are worth a compaction of their log.
const COMPACTED_BYTES_MIN: u64 = 32 * 1024 * 1024;
/// Pause after a checkpoint that has left work. Only writes make the next one due, and a quiet or
/// full host has none.
const REPEAT_PAUSE: Duration = Duration::from_secs(10);

/// Takes a checkpoint of all groups whenever the log writer signals that one is due, or the last
/// one has left work, until `stop` is cancelled.
pub(crate) async fn run(
    state: Arc<StateDb>,
    writer: LogWriter,
    groups: impl Fn() -> Vec<Arc<Group>>,
    stop: CancellationToken,
) {
    let kept_bytes = || KEPT_LOG_BYTES_MAX.min(state.disk.free_bytes() / KEPT_LOGS_DIVISOR);
    let mut has_work_left = false;
    loop {
        if state.disk.is_low() {
            has_work_left |=
                groups().iter().map(|group| group.log_bytes()).sum::<u64>() > kept_bytes();
            for group in groups() {
                group.compact_purged(COMPACTED_BYTES_MIN).await;
            }
        }
        tokio::select! {
            () = writer.checkpoint_due() => {}
            () = tokio::time::sleep(REPEAT_PAUSE) => if !has_work_left { continue },
            () = stop.cancelled() => return,
        }
        if !state.can_flush(0) {
            has_work_left = true;
            continue;
        }
        match take(&state, groups(), kept_bytes()).await {
            Ok(left) => has_work_left = left,
            // a failed flush has also poisoned the node
            Err(error) => tracing::error!(%error, "a checkpoint failed"),
        }
    }
}

/// Takes one checkpoint of these groups. If their logs have more than `log_bytes_max` bytes, purges
/// the largest ones up to the previous checkpoint.
///
/// Returns whether work may be left: the logs were too large, or a checkpoint waits for the
/// archive. The view of a waiting checkpoint keeps deleted data of all groups on the disk.
pub(crate) async fn take(
    state: &Arc<StateDb>,
    groups: Vec<Arc<Group>>,
    log_bytes_max: u64,
) -> Result<bool, OdgmError> {
    let changed: Vec<_> = groups
        .iter()
        .filter(|group| group.has_new_entries())
        .cloned()
        .collect();
    // Generations must be read before the view: see `Reader::snapshot`.
    let spaces: Vec<_> = changed.iter().map(|group| group.state().space()).collect();
    let flush = {
        let state = state.clone();
        move || {
            let view = Arc::new(DatabaseSnapshot::take(&state));
            state.flush_through(state.sequence())?;
            Ok(view)
        }
    };
    let panicked = |error| OdgmError::raft("checkpoint the state", CATALOG_GROUP, error);
    let view = oprc_system::spawn_blocking(flush)
        .await
        .map_err(panicked)??;
    let sizes: Vec<u64> = groups.iter().map(|group| group.log_bytes()).collect();
    let host_bytes: u64 = sizes.iter().sum();
    let mut has_work_left = host_bytes > log_bytes_max;
    // A gap in the archive is better than a host that refuses writes.
    let is_disk_low = state.disk.is_low();
    let first_pinned = |group: &Group| {
        group
            .rpc()
            .archive_pin()
            .first_pinned(group.id(), host_bytes, Instant::now())
            .filter(|_| !is_disk_low)
    };
    let kept_bytes = largest_log(sizes.clone(), log_bytes_max);
    let free_bytes = state
        .disk
        .free_bytes()
        .saturating_sub(state.disk.reserve_bytes());
    let needed_bytes = needed_log_bytes(sizes, free_bytes, log_bytes_max);
    for (group, space) in changed.into_iter().zip(spaces) {
        let checkpoint = StateView {
            view: view.clone(),
            space,
        };
        if let Some(first_pinned) = first_pinned(&group) {
            // The archive of a busy log is always behind the newest checkpoint. So an earlier one
            // waits until it is archived.
            let waiting = group.state().set_checkpoint_if_absent(checkpoint);
            let last = waiting.applied()?.last_applied;
            if last.is_some_and(|last| last.index >= first_pinned) {
                has_work_left = true;
                continue;
            }
        } else {
            group.state().set_checkpoint(checkpoint);
        }
        // A view that no snapshot takes would keep expired records on the disk.
        has_work_left |= group.is_log_needed(needed_bytes);
        group.snapshot_and_purge(needed_bytes).await;
    }
    for group in groups {
        group
            .purge_excess(kept_bytes, needed_bytes, first_pinned(&group))
            .await;
    }
    Ok(has_work_left)
}

/// The size up to which one of the logs with these `sizes` waits for a replica. Together they can
/// always have `total_min`.
pub(super) fn needed_log_bytes(sizes: Vec<u64>, free_bytes: u64, total_min: u64) -> u64 {
    let space_bytes = free_bytes.saturating_add(sizes.iter().sum()) / NEEDED_LOGS_DIVISOR;
    largest_log(sizes, space_bytes.max(total_min)).min(NEEDED_LOG_BYTES_MAX)
}

impl Group {
    /// Whether entries were applied since the last snapshot.
    pub(super) fn has_new_entries(&self) -> bool {
        let metrics = self.raft().metrics();
        let metrics = metrics.borrow_watched();
        metrics.last_applied > metrics.snapshot
    }

    /// The size of the log's entries.
    pub(super) fn log_bytes(&self) -> u64 {
        self.log().memory.lock().sizes.total()
    }

    /// Whether another replica will need the log, because a snapshot is sent to it.
    /// A snapshot counts only while the log has at most `needed_bytes`.
    fn is_log_needed(&self, needed_bytes: u64) -> bool {
        self.log_pins().contains(self.id()) && self.log_bytes() <= needed_bytes
    }

    /// The pinned logs of the host.
    pub(crate) fn log_pins(&self) -> &LogPins {
        &self.rpc().snapshot_senders().log_pins
    }

    /// Declares the applied state a snapshot, after which openraft purges the log before it, except
    /// for a number of entries. Does nothing while another replica will need the log.
    async fn snapshot_and_purge(&self, needed_bytes: u64) {
        if !self.is_log_needed(needed_bytes) {
            // an error means that the group has stopped; then there is nothing to purge
            let _ = self.raft().trigger().snapshot().await;
        }
    }

    /// Purges the oldest entries of a log with more than `bytes_max` bytes, if the last snapshot
    /// covers them and no other replica will need them. The entries from `first_pinned` on remain.
    /// Beyond `needed_bytes`, it waits for no replica.
    async fn purge_excess(&self, bytes_max: u64, needed_bytes: u64, first_pinned: Option<u64>) {
        let Some(last) = self.log().memory.lock().sizes.excess(bytes_max) else {
            return;
        };
        let Some(archived) = first_pinned.map_or(Some(last), |first| first.checked_sub(1)) else {
            return;
        };
        let last = last.min(archived);
        let covered = self.snapshot_index();
        if let Some(covered) = covered
            && !self.is_log_needed(needed_bytes)
        {
            let is_too_large = self.log_bytes() > needed_bytes;
            let _ = self.raft().trigger().purge_log(last.min(covered)).await;
            if is_too_large {
                self.peers().interrupt_streams(covered);
            }
        }
    }

    /// Frees the disk space of purged entries, if they have at least `bytes_min`. The database does
    /// that by itself only after further writes, which a full host refuses.
    pub(super) async fn compact_purged(&self, bytes_min: u64) {
        let Some(purged) = self.purged() else { return };
        let db = self.log().db.clone();
        if !self.state().db().can_flush(db.buffered_bytes()) {
            return;
        }
        let group = self.id();
        let compaction = oprc_system::spawn_blocking(move || {
            if db.approximate_bytes(group, 0, purged + 1) >= bytes_min {
                db.compact_before(group, purged + 1);
            }
        });
        let _ = compaction.await; // If it has failed, the next round tries again.
    }

    /// Whether a new replica would apply this log from its first entry, although the log was split.
    /// It would then claim the partitions that have moved, and halt if its host has their new group
    /// already.
    pub(super) fn would_replay_split(&self) -> bool {
        let state = self.state();
        // If the database cannot be read, the host stops anyway.
        let was_split = || {
            state
                .group_partitions(state.space())
                .is_ok_and(|partitions| partitions.last_split.is_some())
        };
        self.purged().is_none() && was_split()
    }

    /// Takes the next step to purge the first entries of a log that was split, so that a new
    /// replica begins with a snapshot. Replicas that are only behind keep the entries that they
    /// need.
    pub(crate) async fn purge_start_after_split(&self) {
        if !self.would_replay_split() {
            return;
        }
        let covered = self.snapshot_index();
        let trigger = self.raft().trigger();
        // An error means that the group has stopped.
        let _ = if covered >= Some(1) {
            trigger.purge_log(1).await
        } else {
            trigger.snapshot().await
        };
    }

    /// The index of the last entry that a snapshot covers.
    fn snapshot_index(&self) -> Option<u64> {
        Some(self.raft().data_metrics().borrow_watched().snapshot?.index)
    }

    /// The index of the last purged entry.
    pub(crate) fn purged(&self) -> Option<u64> {
        Some(self.raft().metrics().borrow_watched().purged?.index)
    }
}
