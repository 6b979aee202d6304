//! The values that a commit removes from the indexed fields of its object. Its event lists them, so
//! that only the live queries for these values run again.
//!
//! The list is an optimisation. If an event has no item for a changed field, all queries that an
//! object can leave through that field run again. So a field is left out whenever its old values
//! are unknown or too many, and a query need not know which indexes a partition has.

use std::collections::BTreeSet;

use oprc_types::dependencies::lost_hashes;
use oprc_types::indexes::IndexField;
use oprc_types::limits::INDEXED_VALUE_BYTES_MAX;
use oprc_types::wire::LostValues;

use super::expiry_rows::changes_times;
use super::outdated_rows::{is_outdated, stored_version};
use super::rows::{ObjectWrite, keeps_fields};
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::{Change, ClassIndexes, Head, TIME_PREFIX};

/// The hashes in one event. This number is part of the log's meaning.
pub(super) const LOST_VALUES_MAX: usize = 256;

/// The values that a write removes from the object with the head `before`. `state` is the one
/// before the write.
pub(crate) fn lost_values(
    state: &impl CommittedState,
    write: ObjectWrite<'_>,
    before: Head,
) -> Result<Vec<LostValues>, OdgmError> {
    let ObjectWrite { class, object, .. } = write;
    let indexes = state.indexes(class)?;
    let paths = changed_paths(&indexes, write);
    if paths.is_empty() || is_outdated_in_any(state, &indexes, write, before)? {
        return Ok(Vec::new());
    }

    let generation = before.field_generation;
    let mut all = Vec::new();
    let mut hashes_left = LOST_VALUES_MAX;
    for path in paths {
        let key = IndexField::ascending(path).key();
        let time_key = [TIME_PREFIX, key].concat();
        let had_expiry =
            state.read_field(class, object, generation, &time_key, |it| it.is_some())?;
        let hashes = state.read_field(class, object, generation, key, |old| {
            let unwritten = old.filter(|_| keeps_fields(write.change));
            let new = write.value(key).unwrap_or(unwritten);
            let mut contents = [old, new].into_iter().flatten();
            let is_small = contents.all(|content| content.len() <= INDEXED_VALUE_BYTES_MAX);
            // A value with a new expiry can be gone before a gateway reads it.
            let is_kept = write.change != Change::Delete && write.value(&time_key).is_none();
            let new = is_kept.then_some(new);
            is_small.then(|| lost_hashes(path, old, had_expiry, new))
        })?;
        if let Some(hashes) = hashes.filter(|hashes| hashes.len() <= hashes_left) {
            hashes_left -= hashes.len();
            let path = path.to_owned();
            all.push(LostValues { path, hashes });
        }
    }
    Ok(all)
}

/// The paths of the indexed fields whose value or expiry a write may change.
fn changed_paths<'i>(indexes: &'i ClassIndexes, write: ObjectWrite<'_>) -> BTreeSet<&'i str> {
    let has_times = changes_times(write.writes);
    let is_changed = |key: &str| {
        !keeps_fields(write.change)
            || write.value(key).is_some()
            || (has_times && write.value(&[TIME_PREFIX, key].concat()).is_some())
    };
    let fields = indexes.items.iter();
    let fields = fields.flat_map(|index| index.definition.parsed_fields());
    let changed = fields.filter(|field| !field.is_words && is_changed(field.key()));
    changed.map(|field| field.path).collect()
}

/// Whether queries may have found the object by prepared rows, which do not have its stored values.
fn is_outdated_in_any(
    state: &impl CommittedState,
    indexes: &ClassIndexes,
    write: ObjectWrite<'_>,
    before: Head,
) -> Result<bool, OdgmError> {
    let mut definitions = indexes.items.iter().map(|index| &index.definition);
    if definitions.clone().all(|index| index.state_version == 0) {
        return Ok(false);
    }
    let version = stored_version(state, write.class, write.object, before)?;
    Ok(definitions.any(|index| is_outdated(version, index)))
}
