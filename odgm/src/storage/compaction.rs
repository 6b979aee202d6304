//! Compacts parts of the state with much deleted data. `RocksDB` removes deleted data only when it
//! merges files, which may not happen for a long time.
//!
//! - Deleted, overwritten or expired data occupies much disk space: see `garbage_estimate.rs`. The
//!   table files are merged first, and then `blob_collection.rs` frees the dead blobs.
//! - A mass deletion has ended, and has left deleted keys in a large part of the state. No read has
//!   to find them first.
//! - Reads find ranges in which they step over many deleted keys, such as the beginning of a queue
//!   that an object keeps in its fields.
//! - If the disk has too little space, deletions must free some. The host accepts no new data then,
//!   so `RocksDB` would merge nothing by itself.
//!
//! `RocksDB` can mark files with dense deletions itself. That is not used: message queues leave
//! such deletions in every flushed file, and each would be merged down to the last level, although
//! their readers skip them. It also misses the write buffer.

use std::collections::BTreeSet;
use std::iter::from_fn;
use std::mem::replace;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rocksdb::properties::NUM_DELETES_ACTIVE_MEM_TABLE;
use rocksdb::statistics::Ticker;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile};
use tokio_util::sync::CancellationToken;

use super::blob_collection::{self, BlobCollection};
use super::dense_deletions::SKIPPED_KEYS_MAX;
use super::expiry::Sweep;
use super::garbage_estimate::{GarbageEstimate, Sample};
use super::state_db::{EXPIRING_FAMILY, StateDb};
use crate::error::OdgmError;

/// The pause after a compaction is this much longer than the compaction.
const PAUSE_FACTOR: u32 = 4;
/// The time between two samples of the garbage.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// Compactions may leave these parts of the tolerated garbage: hidden in table files, and as dead
/// blobs. Together they are less than the tolerance, so the next compaction needs new garbage.
const LEFT_HIDDEN_DIVISOR: u64 = 4;
const LEFT_DEAD_DIVISOR: u64 = 2;
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A mass deletion has ended when the number of deleted keys changes by less than this between two
/// checks.
const QUIET_DELETIONS_MAX: u64 = 100;
/// The compaction after a mass deletion may rewrite all files. This bounds its cost for each
/// deleted key.
const RECORDS_PER_DELETION_MAX: u64 = 16;

/// What the task remembers between its checks.
struct Compactor {
    sweep: Sweep,
    garbage: GarbageEstimate,
    /// The time of the last sample of the garbage, and the sequence number of the database then.
    sampled_at: Instant,
    sampled_sequence: u64,
    blob_collection: Option<BlobCollection>,
    /// The deleted keys at the last check.
    deletions: u64,
    /// The deleted keys that the last compaction could not remove, because snapshots needed them.
    kept_deletions: u64,
}

/// Compacts the state until `stop` is cancelled.
pub(crate) async fn run(state: Arc<StateDb>, stop: CancellationToken) {
    let compactor = Arc::new(Mutex::new(Compactor::new()));
    loop {
        tokio::select! {
            () = state.dense_deletions.found() => {}
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            () = stop.cancelled() => return,
        }
        let begun = Instant::now();
        let database = state.clone();
        let stopped = stop.clone();
        let compactor = compactor.clone();
        let work = move || compactor.lock().check(&database, &stopped);
        match oprc_system::spawn_blocking(work).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot free the space of deleted data"),
            Err(error) => tracing::warn!(%error, "a compaction of the state has panicked"),
        }
        let pause = tokio::time::sleep(begun.elapsed() * PAUSE_FACTOR);
        let _ = stop.run_until_cancelled(pause).await;
    }
}

impl Compactor {
    fn new() -> Self {
        Self {
            sweep: Sweep::new(),
            garbage: GarbageEstimate::default(),
            sampled_at: Instant::now(),
            sampled_sequence: 0,
            blob_collection: None,
            deletions: 0,
            kept_deletions: 0,
        }
    }

    /// Runs the compactions that are due. Blocks.
    fn check(&mut self, state: &StateDb, stop: &CancellationToken) -> Result<(), OdgmError> {
        // The latch has reported an error.
        if state.check_background_work().is_err() || !state.can_flush(0) {
            return Ok(());
        }
        self.sweep.step(state, stop)?;
        // Ranges that are reported meanwhile wait for the pause.
        let ranges: Vec<_> = from_fn(|| state.dense_deletions.take()).collect();
        for range in ranges.into_iter().take_while(|_| !stop.is_cancelled()) {
            compact(state, range);
        }
        let (deletions, records) = count_deletions(state)?;
        let is_quiet =
            replace(&mut self.deletions, deletions).abs_diff(deletions) < QUIET_DELETIONS_MAX;
        self.kept_deletions = self.kept_deletions.min(deletions);
        let tolerated = SKIPPED_KEYS_MAX.max(records / RECORDS_PER_DELETION_MAX);
        if state.disk.is_short() || (is_quiet && deletions > self.kept_deletions + tolerated) {
            merge(state, has_deletions, stop)?;
            self.kept_deletions = count_deletions(state)?.0;
        }
        if self.sampled_at.elapsed() >= SAMPLE_INTERVAL {
            self.reclaim(state, stop)?;
        }
        self.blob_collection.take_if(|it| it.has_ended(state));
        if let Some(collection) = &self.blob_collection {
            collection.step(state, stop)?;
        }
        Ok(())
    }

    /// Samples the garbage. If there is too much, merges the table files, and begins a collection
    /// of the blob files. Blocks.
    fn reclaim(&mut self, state: &StateDb, stop: &CancellationToken) -> Result<(), OdgmError> {
        self.sampled_at = Instant::now();
        self.garbage.add(sample(state));
        self.publish(state);

        // A merge keeps what snapshots see, and the estimate would then forget that garbage.
        let previous = replace(&mut self.sampled_sequence, state.sequence());
        let is_pinned = state.has_snapshot_before(previous);
        let has_orphans = state.garbage.has_orphans.swap(false, Ordering::Relaxed);

        if self.garbage.is_sweep_due() && !is_pinned {
            self.sweep.run(state, stop)?;
            self.garbage.swept();
        }
        if let Some(tolerated) = self.garbage.exceeded_tolerance() {
            let is_worth_merging = self.garbage.hidden_bytes() > tolerated / LEFT_HIDDEN_DIVISOR;
            let lacks_tombstones = has_orphans || self.garbage.is_deleting();
            if is_worth_merging && !is_pinned && !lacks_tombstones {
                merge(state, may_have_garbage, stop)?;
                self.garbage.merged(sample(state));
            }
            self.blob_collection = Some(BlobCollection::new(state, tolerated / LEFT_DEAD_DIVISOR));
        }
        self.publish(state);
        Ok(())
    }

    fn publish(&self, state: &StateDb) {
        let shared = &state.garbage.reclaimable_bytes;
        shared.store(self.garbage.reclaimable_bytes(), Ordering::Relaxed);
    }
}

fn sample(state: &StateDb) -> Sample {
    let usage = state.usage.total();
    let table_bytes = |is_expiring| {
        let family = state.family(is_expiring);
        state.db.get_column_family_metadata_cf(family).size
    };
    Sample {
        class_bytes: (usage.object_bytes + usage.message_bytes)
            .max(0)
            .unsigned_abs(),
        outcome_bytes: usage.outcome_bytes.max(0).unsigned_abs(),
        table_bytes: table_bytes(false),
        expiring_bytes: table_bytes(true),
        blob_bytes: blob_collection::live_bytes(state),
        dead_blob_bytes: blob_collection::dead_bytes(state),
        buffered_bytes: state.buffered_bytes(),
        dropped_bytes: state.garbage.dropped_bytes.load(Ordering::Relaxed),
        written_bytes: state.ticker(Ticker::BytesWritten),
        available_bytes: state.disk.available_bytes(),
    }
}

/// The table files, without those of expiring records, which [`Sweep`] compacts.
fn main_files(state: &StateDb) -> Result<Vec<LiveFile>, OdgmError> {
    let files = state.db.live_files();
    let mut files = files.map_err(OdgmError::database("list the files of the state"))?;
    files.retain(|file| file.column_family_name != EXPIRING_FAMILY);
    Ok(files)
}

/// The deleted keys in files and in the write buffer, and all records in files.
fn count_deletions(state: &StateDb) -> Result<(u64, u64), OdgmError> {
    let files = main_files(state)?;
    let buffered = state.db.property_int_value(NUM_DELETES_ACTIVE_MEM_TABLE);
    let deletions = files.iter().map(|file| file.num_deletions);
    let deletions = deletions.chain(buffered.ok().flatten()).sum();
    Ok((deletions, files.iter().map(|file| file.num_entries).sum()))
}

/// Whether any of the table files of a range has tombstones.
fn has_deletions(files: &[LiveFile]) -> bool {
    files.iter().any(|file| file.num_deletions > 0)
}

/// Whether the table files of a range can have deleted or overwritten values.
fn may_have_garbage(files: &[LiveFile]) -> bool {
    files.len() > 1 || has_deletions(files)
}

/// Merges the table files of each range for whose files `is_due` holds. Blocks.
fn merge(
    state: &StateDb,
    is_due: fn(&[LiveFile]) -> bool,
    stop: &CancellationToken,
) -> Result<(), OdgmError> {
    state.flush_through(state.sequence())?;
    let files = main_files(state)?.into_iter();
    let ends: BTreeSet<Vec<u8>> = files.filter_map(|file| file.end_key).collect();
    // In steps of about one file, because the disk must have space for the result of each step.
    let mut start = vec![0];
    for end in ends.into_iter().take_while(|_| !stop.is_cancelled()) {
        let range = replace(&mut start, [&end[..], &[0]].concat())..end;
        // An earlier step may have merged the files of this range too.
        let mut files = main_files(state)?;
        files.retain(|file| {
            file.start_key.as_ref() <= Some(&range.end)
                && file.end_key.as_ref() >= Some(&range.start)
        });
        if range.start <= range.end && is_due(&files) {
            compact(state, range);
        }
    }
    Ok(())
}

/// Removes the deleted keys of a range. Blocks.
fn compact(state: &StateDb, range: Range<Vec<u8>>) {
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // otherwise a file may only be moved to this level, with its deleted keys
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    state.db.compact_range_cf_opt(
        state.family_of(&range.start),
        Some(range.start),
        Some(range.end),
        &options,
    );
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};

    use oprc_types::id::{ClassId, PartitionId};
    use oprc_types::wire::Tag;

    use super::*;
    use crate::objects::field_range::FieldRange;
    use crate::objects::reader::Reader;
    use crate::records::Change;
    use crate::storage::read_meter::skipped_keys;
    use crate::storage::{DatabaseSnapshot, ReplicaState};
    use crate::testing::{TestDataDir, applied, commit, id};

    #[test]
    fn range_with_many_deleted_fields_is_compacted() {
        let dir = TestDataDir::new();
        let state = dir.state(PartitionId(1));
        let deleted = SKIPPED_KEYS_MAX as usize;
        let keys: Vec<String> = (0..deleted + 2)
            .map(|number| format!("k{number:06}"))
            .collect();
        let write = |index, base: Tag, keys: &[String], value: Option<&'static str>| {
            let writes: Vec<_> = keys.iter().map(|key| (key.as_str(), value)).collect();
            applied(&state, index, commit("queue", base, Change::Merge, &writes))
        };
        let first_field = || {
            let reader = Reader::newest(state.clone());
            let head = reader.head(ClassId(1), &id("queue")).unwrap().unwrap();
            let (fields, _) = reader
                .fields(ClassId(1), &id("queue"), &head, FieldRange::first(1, 1_000))
                .unwrap();
            (
                fields[0].key.clone(),
                dir.store.state.dense_deletions.take(),
            )
        };
        let created = write(1, Tag::default(), &keys, Some("1"));
        let popped = write(2, created, &keys[..deleted], None);
        assert_eq!(first_field(), (keys[deleted].clone(), None));
        write(3, popped, &keys[deleted..=deleted], None);
        let (first, range) = first_field();
        assert_eq!(first, keys[deleted + 1]);
        compact(&dir.store.state, range.unwrap());
        assert_eq!(first_field(), (first, None));
    }

    #[test]
    fn listing_steps_over_nothing_after_a_mass_deletion() {
        // Too few keys in each partition for a scan to report them; or enough, and the deletion may
        // still go on.
        for (count, checks) in [(SKIPPED_KEYS_MAX / 2, 2), (SKIPPED_KEYS_MAX + 1, 1)] {
            let dir = TestDataDir::new();
            let state = &dir.store.state;
            let states = [1, 2, 3].map(|id| dir.state(PartitionId(id)));
            // The database drops a deletion at once if it hides nothing.
            let mut batch = rocksdb::WriteBatch::default();
            for replica in &states {
                // As in a real partition, the search for states finds a record before the deleted
                // ones.
                batch.put(replica.space().class_revision(ClassId(1)), []);
                for number in 0..count {
                    batch.put(replica.space().head(ClassId(1), &number.to_string()), []);
                }
            }
            state.write(batch).unwrap();
            for replica in &states {
                // Only the last partition's deletions stay in the write buffer.
                state.flush_through(state.sequence()).unwrap();
                let mut batch = rocksdb::WriteBatch::default();
                for number in 0..count {
                    batch.delete(replica.space().head(ClassId(1), &number.to_string()));
                }
                state.write(batch).unwrap();
            }
            let skipped = || {
                let before = skipped_keys();
                for replica in &states {
                    Reader::snapshot(replica)
                        .objects(ClassId(1), "", "", 1)
                        .unwrap();
                }
                skipped_keys() - before
            };
            let mut compactor = Compactor::new();
            for _ in 0..checks {
                assert_eq!(skipped(), 3 * count);
                compactor.check(state, &CancellationToken::new()).unwrap();
            }
            assert_eq!(skipped(), 0);
        }
    }

    const VALUE_BYTES: u64 = 512 * 1024;
    const VALUES: u64 = 32;
    /// Half of the lowest tolerance.
    const LEFT_VALUES: u64 = 4;

    /// Objects with one incompressible value each, and their compactor.
    struct Values {
        replica: Arc<ReplicaState>,
        tags: Vec<Tag>,
        index: u64,
        compactor: Compactor,
    }

    impl Values {
        fn new(dir: &TestDataDir) -> Self {
            let mut values = Self {
                replica: dir.state(PartitionId(1)),
                tags: vec![Tag::default(); VALUES as usize],
                index: 0,
                compactor: Compactor::new(),
            };
            values.write_every(1, VALUE_BYTES);
            values.run(1);
            values
        }

        /// Overwrites every `nth` value, or with 0 `bytes` deletes it, and flushes.
        fn write_every(&mut self, nth: usize, bytes: u64) {
            for (number, tag) in self.tags.iter_mut().enumerate().step_by(nth) {
                self.index += 1;
                let hasher = BuildHasherDefault::<DefaultHasher>::new();
                let noise = (0..bytes / 8)
                    .flat_map(|part| hasher.hash_one((self.index, part)).to_le_bytes());
                let value: String = noise.map(|byte| char::from(byte / 2)).collect();
                let writes = [("x", (bytes > 0).then_some(value.as_str()))];
                let change = commit(&number.to_string(), *tag, Change::Merge, &writes);
                *tag = applied(&self.replica, self.index, change);
            }
            let state = self.replica.db();
            state.flush_through(state.sequence()).unwrap();
        }

        /// Takes samples, and runs their compactions. Returns how many values would fit into the
        /// blob files.
        fn run(&mut self, samples: usize) -> u64 {
            let state = self.replica.db();
            let stop = CancellationToken::new();
            for _ in 0..samples {
                self.compactor.reclaim(state, &stop).unwrap();
                while self.compactor.blob_collection.is_some() {
                    self.compactor.check(state, &stop).unwrap();
                }
            }
            state.property("rocksdb.live-blob-file-size") / VALUE_BYTES
        }
    }

    #[test]
    fn space_of_few_large_deleted_values_is_freed_when_no_snapshot_sees_them() {
        let dir = TestDataDir::new();
        let mut values = Values::new(&dir);
        let snapshot = DatabaseSnapshot::take(&dir.store.state);
        values.write_every(2, 0);
        assert_eq!(values.run(3), VALUES);
        let reclaimable = || dir.store.state.garbage.reclaimable_bytes() / VALUE_BYTES;
        assert_eq!(reclaimable(), VALUES / 2);

        drop(snapshot);
        assert!(values.run(2) <= VALUES / 2 + LEFT_VALUES);
        assert!(values.run(1) >= VALUES / 2 && reclaimable() <= LEFT_VALUES);
    }

    #[test]
    fn space_of_overwritten_large_values_is_freed_once_the_writes_have_ended() {
        let dir = TestDataDir::new();
        let mut values = Values::new(&dir);
        values.write_every(2, VALUE_BYTES);
        assert_eq!(values.run(1), VALUES + VALUES / 2);
        assert!(values.run(7) <= VALUES + LEFT_VALUES);

        let moved = || dir.store.state.ticker(Ticker::BlobDbGcBytesRelocated);
        assert!(moved() <= 3 * VALUES * VALUE_BYTES, "{}", moved());
    }

    #[test]
    fn space_of_deleted_fields_is_freed() {
        const FIELDS: u64 = 100;
        let dir = TestDataDir::new();
        let replica = dir.state(PartitionId(1));
        let state = &dir.store.state;
        let keys: Vec<String> = (0..FIELDS).map(|number| format!("k{number}")).collect();
        let write = |index, base: Tag, value: Option<&'static str>| {
            let writes: Vec<_> = keys.iter().map(|key| (key.as_str(), value)).collect();
            applied(&replica, index, commit("a", base, Change::Merge, &writes))
        };
        let stored = || {
            state
                .db
                .live_files()
                .unwrap()
                .iter()
                .map(|file| file.num_entries)
                .sum::<u64>()
        };
        let created = write(1, Tag::default(), Some("1"));
        state.flush_through(state.sequence()).unwrap();
        assert!(stored() > FIELDS);
        write(2, created, None);
        merge(state, has_deletions, &CancellationToken::new()).unwrap();
        assert!(stored() < FIELDS, "{} records are left", stored());
    }
}
