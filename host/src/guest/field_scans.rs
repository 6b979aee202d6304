//! Reads of many fields of a run's own object: the snapshot below the run's writes.

use oprc_types::error::Problem;
use oprc_types::key_range::KeyRange;
use oprc_types::limits::{PAGE_BYTES_MAX, PAGE_ITEMS_MAX};
use oprc_types::wire::Field;

use crate::changes::write_buffer::WriteBuffer;
use crate::turn::snapshot::TurnSnapshot;

/// The first `limit` fields among `keys`, and whether more follow. The fields that the run has
/// deleted are read too, so this can take several steps.
///
/// # Errors
/// The database cannot be read.
pub(super) async fn page(
    snapshot: &TurnSnapshot,
    written: &WriteBuffer,
    mut keys: KeyRange,
    limit: usize,
) -> Result<(Vec<Field>, bool), Problem> {
    let mut found = Vec::new();
    let mut bytes = 0;
    loop {
        // The run may have deleted many pages of fields.
        tokio::task::coop::consume_budget().await;

        // One more than requested: only then it is certain that a field follows which this run has
        // not deleted.
        let missing = limit + 1 - found.len();
        let (page, more) = if written.shows_committed() {
            snapshot.live_fields(&keys, missing)?
        } else {
            (Vec::new(), false)
        };

        let merged = written.merge(page, more, &keys, missing);
        found.reserve(merged.items.len());
        for field in merged.items {
            bytes += field.key.len() + field.value.len();
            found.push(field);
        }
        match merged.resume {
            Some(rest) if found.is_empty() || bytes < PAGE_BYTES_MAX => keys = rest,
            _ => {
                let more = merged.more || found.len() > limit;
                found.truncate(limit);
                return Ok((found, more));
            }
        }
    }
}

/// The number of entries of a collection.
///
/// # Errors
/// The database cannot be read.
pub(super) async fn collection_entries(
    snapshot: &TurnSnapshot,
    written: &WriteBuffer,
    name: &str,
) -> Result<u64, Problem> {
    let keys = KeyRange::of_collection(name);
    if !written.shows_collection(name) {
        let writes = written.writes_in(&keys);
        return Ok(writes.filter(|(_, value)| value.is_some()).count() as u64);
    }

    let Some(mut entries) = snapshot.collection_entries(name)? else {
        return count(snapshot, written, keys).await;
    };
    for (key, value) in written.writes_in(&keys) {
        let is_counted = snapshot.live_field(key)?.is_some();
        entries = (entries + u64::from(value.is_some())).saturating_sub(is_counted.into());
    }
    Ok(entries)
}

async fn count(
    snapshot: &TurnSnapshot,
    written: &WriteBuffer,
    mut keys: KeyRange,
) -> Result<u64, Problem> {
    let mut entries = 0;
    loop {
        let (items, more) = page(snapshot, written, keys.clone(), PAGE_ITEMS_MAX).await?;
        entries += items.len() as u64;
        match items.last().filter(|_| more) {
            Some(last) => keys = keys.after(&last.key),
            None => return Ok(entries),
        }
    }
}
