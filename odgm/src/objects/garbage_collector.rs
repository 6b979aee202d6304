//! Deletes what no object refers to: fields of deleted and replaced large objects, and states that
//! snapshots have replaced.
//!
//! Neither readers nor log entries ever read these records. So each replica deletes them by itself,
//! and replicas may differ in them. Everything else is deleted by log entries alone.

use std::sync::Arc;
use std::time::{Duration, Instant};

use oprc_types::limits::MIB_U64;
use rocksdb::WriteBatch;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::error::OdgmError;
use crate::storage::ReplicaState;
use crate::storage::dense_deletions::SKIPPED_KEYS_MAX;
use crate::storage::key_encoding::prefix_end;
use crate::storage::read_meter::{bytes_read, read_within};
use crate::storage::state_key::StateKey;

/// A batch takes no further orphan once it deletes this many records.
const BATCH_RECORDS: usize = 2_000;
/// A batch takes no further orphan once it has read more than this. A larger orphan is deleted as
/// one range, because reading the keys of its fields also decompresses their values.
const BATCH_BYTES: u64 = 16 * MIB_U64;
/// From this number on, the fields of an object are deleted as one range. Many small ranges would
/// slow down all reads.
const RANGE_FIELDS_MIN: usize = 5 * SKIPPED_KEYS_MAX as usize;
/// Delay before a state without garbage is searched again, so that a busy partition's garbage is
/// collected in few rounds.
const DELAY: Duration = Duration::from_millis(100);

/// Runs until `stop` is cancelled. Searches all states at the start, and after each notification of
/// `garbage`.
pub(crate) async fn run(
    garbage: Arc<Notify>,
    states: impl Fn() -> Vec<Arc<ReplicaState>>,
    stop: CancellationToken,
) {
    let rounds = async move {
        let mut unfinished = Vec::new();
        let mut searched = Instant::now();
        loop {
            let searches_all = unfinished.is_empty() || searched.elapsed() >= DELAY;
            if searches_all {
                unfinished = states();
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

/// Collects in each state once. Returns those that may have more garbage.
async fn run_round(states: Vec<Arc<ReplicaState>>) -> Vec<Arc<ReplicaState>> {
    let mut unfinished = Vec::new();
    for state in states {
        let cloned = state.clone();
        match oprc_system::spawn_blocking(move || collect(&cloned)).await {
            Ok(Ok(true)) => {
                state.db.garbage.report_orphans();
                unfinished.push(state);
            }
            Ok(Ok(false)) => {}
            Ok(Err(error)) => tracing::warn!(%error, "could not collect garbage"),
            Err(error) => tracing::warn!(%error, "the garbage collector has panicked"),
        }
    }
    unfinished
}

/// Deletes the replaced generations of a state, and one batch of orphans. Returns whether more may
/// be left. Blocks.
fn collect(state: &ReplicaState) -> Result<bool, OdgmError> {
    state.delete_replaced_generations()?;
    let db = &*state.db;
    let mut markers = db.newest().prefix(state.space().orphans_prefix());
    let mut batch = WriteBatch::default();
    let bytes_before = bytes_read();
    let mut is_full = false;
    // A batch deletes whole orphans, so that no later one reads them again.
    while !is_full && let Some((marker, _)) = markers.next_record()? {
        batch.delete(marker);
        let fields = fields_of(marker)?;
        let stored = db.newest().prefix(fields.clone()).uncached().keys();
        let list = || stored.take(RANGE_FIELDS_MIN).collect();
        let keys: Option<Vec<_>> =
            read_within::<Result<_, OdgmError>>(BATCH_BYTES, list).transpose()?;
        let Some(keys) = keys.filter(|keys| keys.len() < RANGE_FIELDS_MIN) else {
            let end = prefix_end(fields.clone()).unwrap_or_default();
            batch.delete_range(&fields, &end);
            db.write(batch)?;
            // Frees the space. Until then, a listing of objects may step over these keys.
            db.dense_deletions.report(fields..end);
            return Ok(true);
        };
        for key in keys {
            batch.delete(key);
        }
        is_full = batch.len() >= BATCH_RECORDS || bytes_read() - bytes_before > BATCH_BYTES;
    }
    if !batch.is_empty() {
        db.write(batch)?;
    }
    Ok(is_full)
}

/// The prefix of the fields that a marker names as orphaned.
fn fields_of(marker: &[u8]) -> Result<Vec<u8>, OdgmError> {
    match StateKey::parse(marker) {
        Some((
            space,
            StateKey::Orphan {
                class,
                object,
                field_generation,
            },
        )) => Ok(space.field(class, &object, field_generation, "")),
        _ => Err(OdgmError::corrupt("a marker of orphaned fields", "its key")),
    }
}

#[cfg(test)]
#[path = "garbage_collector_tests.rs"]
mod tests;
