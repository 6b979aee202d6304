//! Deletes what no object refers to: fields of deleted and replaced objects, and states that snapshots have replaced.
//!
//! Neither readers nor log entries ever read these records. So each replica deletes them by itself, and
//! replicas may differ in them. Everything else is deleted by log entries alone.

use std::sync::Arc;
use std::time::Duration;

use rocksdb::WriteBatch;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use super::dense_deletions::SKIPPED_KEYS_MAX;
use super::group_state::GroupState;
use super::key_encoding::prefix_end;
use super::state_key::StateKey;
use crate::error::OdgmError;

/// Records that one batch deletes. Other work gets its turn between two batches.
const BATCH_RECORDS: usize = 2_000;
/// From this number on, the fields of an object are deleted as one range. One by one it would take quadratic time, because each
/// batch steps over the keys of the earlier ones. Many small ranges would slow down all reads.
const RANGE_FIELDS_MIN: usize = SKIPPED_KEYS_MAX as usize;
/// Delay before a pass, so that a busy partition's garbage is collected in few passes.
const DELAY: Duration = Duration::from_millis(100);

/// Runs until `stop` is cancelled: one pass over all groups at the start, then one after each notification of
/// `garbage`.
pub(crate) async fn run(
    garbage: Arc<Notify>,
    groups: impl Fn() -> Vec<Arc<GroupState>>,
    stop: CancellationToken,
) {
    loop {
        for group in groups() {
            match stop.run_until_cancelled(collect(group)).await {
                None => return,
                Some(Ok(())) => {}
                Some(Err(error)) => tracing::warn!(%error, "could not collect garbage"),
            }
        }
        tokio::select! {
            () = garbage.notified() => {}
            () = stop.cancelled() => return,
        }
        tokio::select! {
            () = tokio::time::sleep(DELAY) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// Deletes all garbage of one group.
async fn collect(group: Arc<GroupState>) -> Result<(), OdgmError> {
    loop {
        let group = group.clone();
        let step = move || {
            group.delete_replaced_generations()?;
            delete_orphans(&group, BATCH_RECORDS)
        };
        let panicked = |error| OdgmError::raft("collect the garbage", 0, error);
        let more = tokio::task::spawn_blocking(step)
            .await
            .map_err(panicked)??;
        if !more {
            return Ok(());
        }
    }
}

/// Deletes up to `limit` orphaned fields, and the markers of field generations that are empty then. Returns
/// whether more may be left.
fn delete_orphans(group: &GroupState, limit: usize) -> Result<bool, OdgmError> {
    let mut batch = WriteBatch::default();
    for OrphanedFields { marker, fields } in group.orphans(limit)? {
        let left = limit.saturating_sub(batch.len());
        let keys = group.keys(&fields, left)?;
        let is_emptied = keys.len() < left;
        if !is_emptied
            && group.keys(&fields, RANGE_FIELDS_MIN)?.len() == RANGE_FIELDS_MIN
            && let Some(end) = prefix_end(fields.clone())
        {
            batch.delete_range(&fields, &end);
            batch.delete(marker);
            group.db.write(batch)?;
            // Frees the space. Until then, a listing of objects may step over these keys.
            group.db.dense_deletions.report(fields..end);
            return Ok(true);
        }
        for key in &keys {
            batch.delete(key);
        }
        if !is_emptied {
            break;
        }
        batch.delete(marker);
    }
    let more = batch.len() >= limit;
    if !batch.is_empty() {
        group.db.write(batch)?;
    }
    Ok(more)
}

/// A field generation that no object refers to.
#[derive(Debug, PartialEq, Eq)]
struct OrphanedFields {
    /// The key that marks it as orphaned.
    marker: Vec<u8>,
    /// Prefix of the keys of its fields.
    fields: Vec<u8>,
}

impl GroupState {
    /// Up to `limit` orphaned field generations.
    fn orphans(&self, limit: usize) -> Result<Vec<OrphanedFields>, OdgmError> {
        let space = self.space();
        let markers = self.keys(&space.orphans_prefix(), limit)?;
        let orphans = markers
            .into_iter()
            .map(|marker| match StateKey::parse(&marker) {
                Some((
                    _,
                    StateKey::Orphan {
                        class,
                        object,
                        field_generation,
                    },
                )) => {
                    let fields = space.fields_prefix(class, &object, field_generation, "");
                    Ok(OrphanedFields { marker, fields })
                }
                _ => Err(OdgmError::corrupt("a marker of orphaned fields", "its key")),
            });
        orphans.collect()
    }
}

#[cfg(test)]
#[path = "garbage_collector_tests.rs"]
mod tests;
