//! Compacts parts of the state with many deleted keys. `RocksDB` removes deleted keys only when it
//! merges files, which may not happen for a long time.
//!
//! - A mass deletion has ended, and has left deleted keys in a large part of the state. No read has
//!   to find them first.
//! - Reads find ranges in which they step over many deleted keys, such as the beginning of a queue
//!   that an object keeps in its fields.
//! - If the disk has too little space, deletions must free some. The host accepts no new data then,
//!   so `RocksDB` would merge nothing by itself.
//! - A blob file is deleted only when none of its values is in use. If much of the blob files is
//!   garbage, the remaining values must move to new ones.
//!
//! `RocksDB` can mark files with dense deletions itself. That is not used: message queues leave
//! such deletions in every flushed file, and each would be merged down to the last level, although
//! their readers skip them. It also misses the write buffer.

use std::iter::from_fn;
use std::mem::replace;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rocksdb::properties::NUM_DELETES_ACTIVE_MEM_TABLE;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile};
use tokio_util::sync::CancellationToken;

use super::dense_deletions::SKIPPED_KEYS_MAX;
use super::expiry::Sweep;
use super::state_db::{EXPIRING_FAMILY, StateDb};
use crate::error::OdgmError;

/// The pause after a compaction is this much longer than the compaction.
const PAUSE_FACTOR: u32 = 4;
/// Size of the blob files that one compaction rewrites.
const MOVED_BLOB_BYTES_MAX: u64 = 1024 * 1024 * 1024;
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
    blob_percent: Option<u64>,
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
            blob_percent: None,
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
            free_deleted(state, stop)?;
            self.kept_deletions = count_deletions(state)?.0;
        }
        let percent = blob_percent_to_move(state);
        if percent != self.blob_percent {
            collect_blobs(state, percent)?;
            self.blob_percent = percent;
        }
        Ok(())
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

/// Frees the space of deleted data: merges the files with deletions into those with the data.
/// Blocks.
fn free_deleted(state: &StateDb, stop: &CancellationToken) -> Result<(), OdgmError> {
    state.flush_through(state.sequence())?;
    let mut files = main_files(state)?;
    files.sort_unstable_by(|left, right| left.end_key.cmp(&right.end_key));
    // In steps of about one file, because the disk must have space for the result of each step.
    let mut start = vec![0];
    for (done, file) in files.iter().enumerate() {
        let end = file.end_key.clone().unwrap_or_default();
        let range = replace(&mut start, [&end[..], &[0]].concat())..end;
        let deletes_here =
            |other: &LiveFile| other.num_deletions > 0 && other.start_key <= file.end_key;
        if range.start <= range.end
            && files[done..].iter().any(deletes_here)
            && !stop.is_cancelled()
        {
            compact(state, range);
        }
    }
    Ok(())
}

/// The part of the blob files, from the oldest one on, whose values compactions should move now.
/// `None` if there is little garbage.
///
/// This is not always on. The table files are small beside the blob files, so most compactions
/// cover all keys, and each of them would rewrite this part of all large values.
fn blob_percent_to_move(state: &StateDb) -> Option<u64> {
    let property = |name: &str| state.db.property_int_value(name).ok().flatten();
    let total = property("rocksdb.live-blob-file-size")?;
    let garbage = property("rocksdb.live-blob-file-garbage-size")?;
    let tolerated = if state.disk.is_low() {
        total / 16
    } else {
        (total / 2).max(MOVED_BLOB_BYTES_MAX / 4)
    };
    // The disk must have space for the copies.
    let moved = MOVED_BLOB_BYTES_MAX.min(state.disk.free_bytes() / 2);
    (garbage > tolerated).then(|| (100 * moved / total.max(1)).clamp(1, 100))
}

/// Switches the garbage collection of blob files on or off. While it is on, `RocksDB` starts the
/// compactions for it. Blocks.
fn collect_blobs(state: &StateDb, percent: Option<u64>) -> Result<(), OdgmError> {
    let is_on = percent.is_some().to_string();
    let cutoff = (f64::from(percent.unwrap_or(0) as u32) / 100.0).to_string();
    let options = [
        ("enable_blob_garbage_collection", is_on.as_str()),
        ("blob_garbage_collection_age_cutoff", cutoff.as_str()),
        // The oldest files move even without garbage, because the collection reaches no others
        // before them.
        ("blob_garbage_collection_force_threshold", "0"),
    ];
    state
        .db
        .set_options(&options)
        .map_err(OdgmError::database("set the options of blob files"))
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
    use oprc_types::id::{ClassId, PartitionId};
    use oprc_types::wire::Tag;

    use super::*;
    use crate::objects::field_range::FieldRange;
    use crate::objects::reader::Reader;
    use crate::records::Change;
    use crate::storage::read_meter::skipped_keys;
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

    #[test]
    fn space_of_a_deleted_large_value_is_freed() {
        let dir = TestDataDir::new();
        let replica = dir.state(PartitionId(1));
        let state = &dir.store.state;
        let garbage = || {
            state
                .db
                .property_int_value("rocksdb.live-blob-file-garbage-size")
                .unwrap()
                .unwrap()
        };
        let large = "v".repeat(100_000);
        let both = ["x", "y"].map(|key| (key, Some(large.as_str())));
        let tag = applied(
            &replica,
            1,
            commit("a", Tag::default(), Change::Merge, &both),
        );
        state.flush_through(state.sequence()).unwrap();
        applied(&replica, 2, commit("a", tag, Change::Merge, &[("x", None)]));
        free_deleted(state, &CancellationToken::new()).unwrap();
        assert!(garbage() > 0);
        collect_blobs(state, Some(100)).unwrap();
        let is_freed = (0..6_000).any(|_| {
            std::thread::sleep(Duration::from_millis(10));
            garbage() == 0
        });
        collect_blobs(state, None).unwrap();
        assert!(is_freed);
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
        free_deleted(state, &CancellationToken::new()).unwrap();
        assert!(stored() < FIELDS, "{} records are left", stored());
    }
}
