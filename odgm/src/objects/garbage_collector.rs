//! Deletes what no object refers to: fields of deleted and replaced objects, and states that snapshots have replaced.
//!
//! Neither readers nor log entries ever read these records. So each replica deletes them by itself, and
//! replicas may differ in them. Everything else is deleted by log entries alone.

use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_types::limits::MIB_U64;
use rocksdb::WriteBatch;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::error::OdgmError;
use crate::storage::dense_deletions::SKIPPED_KEYS_MAX;
use crate::storage::group_state::GroupState;
use crate::storage::key_encoding::prefix_end;
use crate::storage::read_meter;
use crate::storage::read_meter::{bytes_read, read_within};
use crate::storage::state_db::{StateDb, scan_through};
use crate::storage::state_key::StateKey;

/// A batch takes no further orphan once it deletes this many records.
const BATCH_RECORDS: usize = 2_000;
/// A batch takes no further orphan once it has read more than this. A larger orphan is deleted as one range, because reading
/// the keys of its fields also decompresses their values.
const BATCH_BYTES: u64 = 16 * MIB_U64;
/// From this number on, the fields of an object are deleted as one range. Many small ranges would slow down all reads.
const RANGE_FIELDS_MIN: usize = SKIPPED_KEYS_MAX as usize;
/// Delay before a group without garbage is searched again, so that a busy partition's garbage is collected in few rounds.
const DELAY: Duration = Duration::from_millis(100);

/// Runs until `stop` is cancelled. Searches all groups at the start, and after each notification of `garbage`.
pub(crate) async fn run(
    garbage: Arc<Notify>,
    groups: impl Fn() -> Vec<Arc<GroupState>>,
    stop: CancellationToken,
) {
    let rounds = async move {
        let mut unfinished = Vec::new();
        let mut searched = Instant::now();
        loop {
            let searches_all = unfinished.is_empty() || searched.elapsed() >= DELAY;
            if searches_all {
                unfinished = groups();
            }
            unfinished = run_round(unfinished).await;
            if searches_all {
                searched = Instant::now();
            }
            if unfinished.is_empty() {
                garbage.notified().await;
                tokio::time::sleep(DELAY).await;
            }
        }
    };
    stop.run_until_cancelled(rounds).await;
}

/// Collects in each group once. Returns those that may have more garbage.
async fn run_round(groups: Vec<Arc<GroupState>>) -> Vec<Arc<GroupState>> {
    let mut unfinished = Vec::new();
    for group in groups {
        let state = group.clone();
        match tokio::task::spawn_blocking(move || collect(&state)).await {
            Ok(Ok(true)) => unfinished.push(group),
            Ok(Ok(false)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "could not collect garbage"),
            Err(error) => tracing::warn!(%error, "the garbage collector has panicked"),
        }
    }
    unfinished
}

/// Deletes the replaced generations of a group, and one batch of orphans. Returns whether more may be left. Blocks.
fn collect(group: &GroupState) -> Result<bool, OdgmError> {
    group.delete_replaced_generations()?;
    let db = &*group.db;
    let prefix = group.space().orphans_prefix();
    let mut markers = db.newest().scan(prefix.clone(), prefix);
    let mut batch = OrphanBatch {
        db,
        deletions: WriteBatch::default(),
        bytes_before: bytes_read(),
        range: None,
    };
    while let Some(marker) = markers.key().filter(|_| !batch.is_full()) {
        batch.add(Orphan::parse(marker)?)?;
        markers.advance();
    }
    markers
        .status()
        .map_err(OdgmError::database("read the state"))?;
    drop(markers);
    if batch.deletions.is_empty() {
        return Ok(false);
    }
    let is_full = batch.is_full();
    db.write(batch.deletions)?;
    if let Some(range) = batch.range {
        // Frees the space. Until then, a listing of objects may step over these keys.
        db.dense_deletions.report(range);
    }
    Ok(is_full)
}

/// A field generation that no object refers to.
struct Orphan {
    /// The key that marks it as orphaned.
    marker: Vec<u8>,
    /// Prefix of the keys of its fields.
    fields: Vec<u8>,
}

impl Orphan {
    fn parse(marker: &[u8]) -> Result<Self, OdgmError> {
        match StateKey::parse(marker) {
            Some((
                space,
                StateKey::Orphan {
                    class,
                    object,
                    field_generation,
                },
            )) => Ok(Self {
                marker: marker.to_vec(),
                fields: space.fields_prefix(class, &object, field_generation, ""),
            }),
            _ => Err(OdgmError::corrupt("a marker of orphaned fields", "its key")),
        }
    }
}

/// The deletions of whole orphans. So no later batch reads an orphan again.
struct OrphanBatch<'db> {
    db: &'db StateDb,
    deletions: WriteBatch,
    /// The count of the [`read_meter`] when the batch began.
    bytes_before: u64,
    /// The fields of a large orphan, which ends the batch.
    range: Option<Range<Vec<u8>>>,
}

impl OrphanBatch<'_> {
    fn is_full(&self) -> bool {
        self.range.is_some()
            || self.deletions.len() >= BATCH_RECORDS
            || bytes_read() - self.bytes_before > BATCH_BYTES
    }

    fn add(&mut self, orphan: Orphan) -> Result<(), OdgmError> {
        let end = prefix_end(orphan.fields.clone()).unwrap_or_default();
        let fields = orphan.fields..end;
        let keys = read_within(BATCH_BYTES, || list_fields(self.db, &fields)).transpose()?;
        if let Some(keys) = keys.filter(|keys| keys.len() < RANGE_FIELDS_MIN) {
            for key in keys {
                self.deletions.delete(key);
            }
        } else {
            self.deletions.delete_range(&fields.start, &fields.end);
            self.range = Some(fields);
        }
        self.deletions.delete(orphan.marker);
        Ok(())
    }
}

/// Up to [`RANGE_FIELDS_MIN`] keys of the fields of an orphan. Fails at the limit of the [`read_meter`].
fn list_fields(db: &StateDb, fields: &Range<Vec<u8>>) -> Result<Vec<Vec<u8>>, OdgmError> {
    let mut options = scan_through(fields.start.clone());
    options.fill_cache(false);
    let mut stored = db.newest().scan_range(options, fields.clone(), false);
    let mut keys = Vec::new();
    while let Some((key, value)) = stored.item().filter(|_| keys.len() < RANGE_FIELDS_MIN) {
        read_meter::count(value.len());
        read_meter::check()?;
        keys.push(key.to_vec());
        stored.advance();
    }
    stored
        .status()
        .map_err(OdgmError::database("read the state"))?;
    Ok(keys)
}

#[cfg(test)]
#[path = "garbage_collector_tests.rs"]
mod tests;
