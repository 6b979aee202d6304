//! Compacts parts of the state with many deleted keys. `RocksDB` removes deleted keys only when it merges files, which may not
//! happen for a long time.
//!
//! - Reads find ranges in which they step over many deleted keys, such as the beginning of a queue that an object keeps in its
//!   fields.
//! - If the disk has too little space, deletions must free some. The host accepts no new data then, so `RocksDB` would merge
//!   nothing by itself.
//! - The same holds for a team that exceeds its storage quota.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rocksdb::{BottommostLevelCompaction, CompactOptions};
use tokio_util::sync::CancellationToken;

use super::state_db::StateDb;
use crate::error::OdgmError;

/// The pause after a compaction is this much longer than the compaction.
const PAUSE_FACTOR: u32 = 4;
/// Interval at which the space of deleted data is freed while the disk has too little.
const SHORTAGE_INTERVAL: Duration = Duration::from_secs(5);

/// Compacts the state until `stop` is cancelled.
pub(crate) async fn run(state: Arc<StateDb>, stop: CancellationToken) {
    loop {
        tokio::select! {
            () = state.dense_deletions.found() => {}
            () = tokio::time::sleep(SHORTAGE_INTERVAL) => {}
            () = stop.cancelled() => return,
        }
        let begun = Instant::now();
        let database = state.clone();
        let stopped = stop.clone();
        match tokio::task::spawn_blocking(move || compact_due(&database, &stopped)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::warn!(%error, "cannot free the space of deleted data"),
            Err(error) => tracing::warn!(%error, "a compaction of the state has panicked"),
        }
        let pause = tokio::time::sleep(begun.elapsed() * PAUSE_FACTOR);
        let _ = stop.run_until_cancelled(pause).await;
    }
}

fn compact_due(state: &StateDb, stop: &CancellationToken) -> Result<(), OdgmError> {
    if let Some(range) = state.dense_deletions.take() {
        compact(state, range);
    }
    if state.disk.is_short() {
        free_deleted(state, stop)
    } else {
        Ok(())
    }
}

/// Frees the space of deleted data: merges the files with deletions into those with the data. Blocks.
fn free_deleted(state: &StateDb, stop: &CancellationToken) -> Result<(), OdgmError> {
    state.flush_through(state.sequence())?;
    let files = state
        .db
        .live_files()
        .map_err(OdgmError::database("list the files of the state"))?;
    let mut ends: Vec<&Vec<u8>> = files
        .iter()
        .filter_map(|file| file.end_key.as_ref())
        .collect();
    ends.sort_unstable();
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    for file in files.iter().filter(|file| file.num_deletions > 0) {
        let mut start = file.start_key.as_ref();
        let range = start..=file.end_key.as_ref();
        // In steps of about one file, because the disk must have space for the result of each step.
        for end in ends
            .iter()
            .copied()
            .filter(|end| range.contains(&Some(*end)))
        {
            if stop.is_cancelled() {
                return Ok(());
            }
            state.db.compact_range_opt(start, Some(end), &options);
            start = Some(end);
        }
    }
    Ok(())
}

/// Frees the space of deleted and overwritten data in these ranges, and returns an estimate of it in bytes. Blocks.
pub(crate) fn free_ranges(
    state: &StateDb,
    ranges: impl Iterator<Item = Range<Vec<u8>>>,
    stop: &CancellationToken,
) -> Result<u64, OdgmError> {
    state.flush_through(state.sequence())?;
    let files = state
        .db
        .live_files()
        .map_err(OdgmError::database("list the files of the state"))?;
    let ends: BTreeSet<Vec<u8>> = files.into_iter().filter_map(|file| file.end_key).collect();
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // All before the first compaction, which also frees other ranges in the same files.
    let stored: Vec<_> = ranges
        .map(|range| (state.estimate_bytes(&range), range))
        .filter(|(bytes, _)| *bytes > 0)
        .collect();
    let mut freed_bytes = 0;
    for (bytes, range) in stored {
        let mut start = &range.start;
        // In steps of about one file, so that a shutdown need not wait for the whole range.
        for end in ends.range(range.clone()).chain([&range.end]) {
            if stop.is_cancelled() {
                return Ok(freed_bytes);
            }
            state.db.compact_range_opt(Some(start), Some(end), &options);
            start = end;
        }
        freed_bytes += bytes.saturating_sub(state.estimate_bytes(&range));
    }
    Ok(freed_bytes)
}

/// Removes the deleted keys of a range. Blocks.
fn compact(state: &StateDb, range: Range<Vec<u8>>) {
    let mut options = CompactOptions::default();
    options.set_exclusive_manual_compaction(false);
    // otherwise a file may only be moved to this level, with its deleted keys
    options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
    state
        .db
        .compact_range_opt(Some(range.start), Some(range.end), &options);
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use oprc_types::wire::Tag;

    use super::*;
    use crate::commit::Change;
    use crate::storage::dense_deletions::SKIPPED_KEYS_MAX;
    use crate::storage::{FieldRange, Reader};
    use crate::testing::{TestDataDir, applied, commit, id};

    #[test]
    fn range_with_many_deleted_fields_is_compacted() {
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let deleted = SKIPPED_KEYS_MAX as usize;
        let keys: Vec<String> = (0..deleted + 2)
            .map(|number| format!("k{number:06}"))
            .collect();
        let write = |index, base: Tag, keys: &[String], value: Option<&'static str>| {
            let writes: Vec<_> = keys.iter().map(|key| (key.as_str(), value)).collect();
            applied(&group, index, commit("queue", base, Change::Merge, &writes))
        };
        let first_field = || {
            let reader = Reader::newest(group.clone());
            let head = reader.head(1, &id("queue")).unwrap().unwrap();
            let (fields, _) = reader
                .fields(1, &id("queue"), &head, FieldRange::first(1, 1_000))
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
    fn space_of_deleted_fields_is_freed() {
        const FIELDS: u64 = 100;
        let dir = TestDataDir::new();
        let group = dir.group(1);
        let state = &dir.store.state;
        let keys: Vec<String> = (0..FIELDS).map(|number| format!("k{number}")).collect();
        let write = |index, base: Tag, value: Option<&'static str>| {
            let writes: Vec<_> = keys.iter().map(|key| (key.as_str(), value)).collect();
            applied(&group, index, commit("a", base, Change::Merge, &writes))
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
