//! The thread that writes the log of all groups.
//!
//! It takes all queued operations, writes them as one batch with one fsync, and then completes each
//! of them. Meanwhile the queue fills again, so the cost of an fsync is shared by all commits that
//! arrive during the previous one (group commit).
//!
//! Operations of a group are written in the order in which they were queued. The queue is bounded
//! by the number of entries that the groups have in flight (see `partition/batch_proposer.rs`).

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Instant;

use oprc_telemetry::metrics::{COUNTS, Histogram, SECONDS};
use oprc_types::id::GroupId;
use parking_lot::{Condvar, Mutex};
use prost::Message as _;
use rocksdb::WriteBatch;
use tokio::sync::{Notify, oneshot};

use super::failure_latch::Poison;
use super::log_db::{LogDb, StoredEntry};
use super::log_keys::{log_committed, log_entry, log_purged, log_tombstone, log_vote};
use super::pending_io::{IoGuard, PendingIo};
use crate::error::OdgmError;
use crate::records::{LogIdRecord, TombstoneRecord, VoteRecord};

/// One change of a group's log.
pub(crate) enum LogOp {
    Append(Vec<StoredEntry>),
    Vote(VoteRecord),
    /// Stores up to which entry a start applies the log without a leader.
    Committed(LogIdRecord),
    /// Deletes these entries, which conflict with those of a new leader.
    Truncate(Range<u64>),
    /// Deletes these entries, which a snapshot covers, and stores the purge position.
    Purge(Range<u64>, LogIdRecord),
    /// Deletes all entries of a destroyed replica and stores its tombstone. The vote remains.
    DestroyReplica(TombstoneRecord),
    /// Deletes everything of a group, its vote and tombstone too.
    DeleteGroup,
}

impl LogOp {
    /// Whether the operation must be durable before it is completed. A purge that a crash undoes is
    /// simply repeated. A commit position only has to be durable before later operations are.
    fn needs_sync(&self) -> bool {
        !matches!(self, Self::Purge(..) | Self::Committed(_))
    }

    pub(super) fn add_to(&self, group: GroupId, batch: &mut WriteBatch) {
        match self {
            Self::Append(entries) => {
                for entry in entries {
                    batch.put(log_entry(group, entry.index), &entry.bytes);
                }
            }
            Self::Vote(vote) => batch.put(log_vote(group), vote.encode_to_vec()),
            Self::Committed(last) => batch.put(log_committed(group), last.encode_to_vec()),
            Self::Truncate(indexes) => delete_entries(batch, group, indexes.clone()),
            Self::Purge(indexes, last) => {
                delete_entries(batch, group, indexes.clone());
                batch.put(log_purged(group), last.encode_to_vec());
            }
            Self::DestroyReplica(tombstone) => {
                batch.delete_range(log_entry(group, 0), log_tombstone(group));
                batch.delete(log_purged(group));
                batch.put(log_tombstone(group), tombstone.encode_to_vec());
            }
            Self::DeleteGroup => {
                batch.delete_range(log_entry(group, 0), log_vote(group));
                batch.delete(log_vote(group));
            }
        }
    }
}

/// Deletes entries one by one. A range tombstone would slow down every later read of the log.
fn delete_entries(batch: &mut WriteBatch, group: GroupId, indexes: Range<u64>) {
    for index in indexes {
        batch.delete(log_entry(group, index));
    }
}

/// Called once with the result of the write. It must not own a [`LogWriter`], because the last one
/// waits for the thread that calls it.
pub(crate) type OnWritten = Box<dyn FnOnce(io::Result<()>) + Send>;

struct QueuedOp {
    group: GroupId,
    op: LogOp,
    on_written: OnWritten,
    _pending: IoGuard,
}

#[derive(Default)]
struct Queue {
    ops: Vec<QueuedOp>,
    closed: bool,
}

struct Shared {
    db: Arc<LogDb>,
    poison: Poison,
    queue: Mutex<Queue>,
    /// Wakes the thread when the queue is filled or closed.
    queue_changed: Condvar,
    stats: Mutex<LogStats>,
    sync_metrics: SyncMetrics,
    checkpoint: CheckpointLimits,
    /// The statistics when the last checkpoint was due.
    last_checkpoint: Mutex<LogStats>,
    /// Notified when a checkpoint is due.
    checkpoint_due: Notify,
    #[cfg(test)]
    fault: Mutex<Option<io::Error>>,
}

/// Metrics of the synced writes.
pub(crate) struct SyncMetrics {
    pub(crate) duration: Histogram,
    /// Number of entries in one write.
    pub(crate) entries: Histogram,
}

/// The amount of log between two checkpoints: one is due when either limit is reached.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CheckpointLimits {
    pub(crate) bytes: u64,
    pub(crate) entries: u64,
}

/// Handle of the thread. Clones share it.
#[derive(Clone)]
pub(crate) struct LogWriter {
    pub(crate) pending: PendingIo,
    shared: Arc<Shared>,
    thread: Arc<Thread>,
}

/// Stops the thread when the last handle is dropped. A thread that ran on would close the database
/// while the process exits and destroys RocksDB's static objects.
struct Thread {
    shared: Arc<Shared>,
    join: Mutex<Option<JoinHandle<()>>>,
}

impl Thread {
    fn stop(&self) {
        self.shared.close();
        if let Some(thread) = self.join.lock().take()
            && thread.join().is_err()
        {
            self.shared.poison.latch(&"the log writer panicked");
        }
    }
}

impl Drop for Thread {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Statistics of the log since it was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LogStats {
    /// Synced writes.
    pub fsyncs: u64,
    /// Raft entries written.
    pub entries: u64,
    /// Bytes of those entries.
    pub bytes: u64,
}

impl LogWriter {
    /// Starts the thread.
    pub(crate) fn start(
        db: Arc<LogDb>,
        poison: Poison,
        checkpoint: CheckpointLimits,
    ) -> Result<Self, OdgmError> {
        let shared = Arc::new(Shared {
            db,
            poison,
            queue: Mutex::default(),
            queue_changed: Condvar::new(),
            stats: Mutex::default(),
            sync_metrics: SyncMetrics {
                duration: Histogram::new(&SECONDS),
                entries: Histogram::new(&COUNTS),
            },
            checkpoint,
            last_checkpoint: Mutex::default(),
            checkpoint_due: Notify::new(),
            #[cfg(test)]
            fault: Mutex::new(None),
        });
        let worker = shared.clone();
        let builder = std::thread::Builder::new().name("log-writer".into());
        let thread = (!oprc_system::is_simulated())
            .then(|| builder.spawn(move || worker.run()))
            .transpose()
            .map_err(OdgmError::io("start a thread for", Path::new("the log")))?;
        let thread = Arc::new(Thread {
            shared: shared.clone(),
            join: Mutex::new(thread),
        });
        Ok(Self {
            pending: PendingIo::default(),
            shared,
            thread,
        })
    }

    /// Queues an operation. `on_written` is called when it is durable, or has failed.
    pub(crate) fn submit(&self, group: GroupId, op: LogOp, on_written: OnWritten) {
        let mut queue = self.shared.queue.lock();
        if queue.closed {
            drop(queue);
            on_written(Err(io::Error::other("the log is closed")));
            return;
        }
        queue.ops.push(QueuedOp {
            group,
            op,
            on_written,
            _pending: self.pending.begin(),
        });
        let is_first = queue.ops.len() == 1;
        drop(queue);
        self.shared.queue_changed.notify_one();
        // A simulation has no thread, so each batch is a piece of blocking work.
        if is_first && oprc_system::is_simulated() {
            let shared = self.shared.clone();
            oprc_system::spawn_blocking(move || shared.write_next());
        }
    }

    /// Queues an operation and waits until it is durable.
    pub(crate) async fn write(&self, group: GroupId, op: LogOp) -> io::Result<()> {
        let (sender, receiver) = oneshot::channel();
        self.submit(group, op, Box::new(move |result| drop(sender.send(result))));
        receiver
            .await
            .unwrap_or_else(|_| Err(io::Error::other("the log writer has stopped")))
    }

    /// Totals since the start.
    pub(crate) fn stats(&self) -> LogStats {
        *self.shared.stats.lock()
    }

    /// Metrics of the synced writes since the start.
    pub(crate) fn sync_metrics(&self) -> &SyncMetrics {
        &self.shared.sync_metrics
    }

    /// Waits until a checkpoint is due.
    pub(crate) async fn checkpoint_due(&self) {
        self.shared.checkpoint_due.notified().await;
    }

    /// Writes what is queued, then ends the thread. Blocks. Later operations fail.
    pub(crate) fn stop(&self) {
        self.thread.stop();
    }

    /// Makes the next write fail before anything is written, like a full or broken disk.
    #[cfg(test)]
    pub(crate) fn fail_next(&self, error: io::Error) {
        *self.shared.fault.lock() = Some(error);
    }
}

impl Shared {
    fn run(&self) {
        while self.write_next() {}
    }

    /// Waits for operations and writes them as one batch. Returns false when the queue is closed
    /// and empty.
    fn write_next(&self) -> bool {
        let Some(ops) = self.next_ops() else {
            return false;
        };
        let written = self.write(&ops).map_err(|error| error.to_string());
        for QueuedOp { on_written, .. } in ops {
            on_written(written.clone().map_err(io::Error::other));
        }
        let now = *self.stats.lock();
        let mut last_checkpoint = self.last_checkpoint.lock();
        let bytes = now.bytes - last_checkpoint.bytes;
        let entries = now.entries - last_checkpoint.entries;
        if bytes >= self.checkpoint.bytes || entries >= self.checkpoint.entries {
            *last_checkpoint = now;
            self.checkpoint_due.notify_one();
        }
        true
    }

    fn close(&self) {
        self.queue.lock().closed = true;
        self.queue_changed.notify_one();
    }

    /// Waits for operations and takes all of them. `None` when the queue is closed and empty.
    fn next_ops(&self) -> Option<Vec<QueuedOp>> {
        let mut queue = self.queue.lock();
        while queue.ops.is_empty() {
            if queue.closed {
                return None;
            }
            self.queue_changed.wait(&mut queue);
        }
        Some(std::mem::take(&mut queue.ops))
    }

    fn write(&self, ops: &[QueuedOp]) -> Result<(), OdgmError> {
        // after a failure the content of the file is unknown, so nothing may be appended to it
        self.poison.check()?;
        let mut batch = WriteBatch::default();
        let mut sync = false;
        let mut entries = 0;
        let mut bytes = 0;
        for QueuedOp { group, op, .. } in ops {
            op.add_to(*group, &mut batch);
            sync |= op.needs_sync();
            if let LogOp::Append(new) = op {
                entries += new.len() as u64;
                bytes += new.iter().map(|entry| entry.bytes.len()).sum::<usize>();
            }
        }
        debug_assert!(
            sync || entries == 0,
            "invariant 1: entries are fsynced before Raft counts them"
        );

        let start = Instant::now();
        self.write_batch(batch, sync)
            .map_err(|error| self.poison.latch(&error))?;
        if sync {
            self.sync_metrics.duration.observe_duration(start.elapsed());
            self.sync_metrics.entries.observe(entries);
        }
        let mut stats = self.stats.lock();
        stats.fsyncs += u64::from(sync);
        stats.entries += entries;
        stats.bytes += bytes as u64;
        Ok(())
    }

    fn write_batch(&self, batch: WriteBatch, sync: bool) -> Result<(), OdgmError> {
        #[cfg(test)]
        if let Some(source) = self.fault.lock().take() {
            return Err(OdgmError::Database {
                operation: "write the log",
                source: Box::new(source),
            });
        }
        self.db.write(batch, sync)
    }
}

#[cfg(test)]
#[path = "log_writer_tests.rs"]
mod tests;
