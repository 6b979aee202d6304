//! The rows of objects that have another state version than their index.
//!
//! The stored fields of such an object do not say where it belongs, because its upgrade may change
//! any of them. In each index, it is in one of these states:
//!
//! ```text
//! stale -> prepared      a deployment has tried its upgrade, and has added the rows of the result
//! prepared -> stale      it is written without an upgrade, or another trial contradicts its rows
//! either -> ordinary     it is upgraded
//! ```
//!
//! An object that lacks an indexed field with a computed initial value is stale too, until an
//! upgrade stores that value.
//!
//! A stale object has only a mark, and no query is answered while there is one. A prepared object
//! has rows like any other, and a record that lists them. Its rows have no version, so a page reads
//! the object, and then finds that it needs the upgrade.

use oprc_types::catalog::{Index, STATE_VERSION_FIELD, stored_state_version};
use oprc_types::id::ClassId;
use rocksdb::WriteBatch;

use super::keys::row_key;
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::{Head, PreparedRows};
use crate::storage::ReplicaState;

/// The section with the [`PreparedRows`] of each prepared object.
pub(super) const PREPARED_SECTION: u8 = 0xf0;
/// The section with the mark of each stale object. It follows the other one, so that a pass over
/// both misses no object that is written meanwhile.
pub(super) const STALE_SECTION: u8 = 0xf1;

/// The state version in the value of its field. 0, which no index has, if it is malformed.
pub(super) fn version_in(value: Option<&[u8]>) -> u32 {
    stored_state_version(value).unwrap_or(0)
}

/// The state version of a stored object.
pub(super) fn stored_version(
    state: &impl CommittedState,
    class: ClassId,
    object: &str,
    head: Head,
) -> Result<u32, OdgmError> {
    state.read_field(
        class,
        object,
        head.field_generation,
        STATE_VERSION_FIELD,
        version_in,
    )
}

/// Whether an object with this state version is outdated in `index`.
pub(super) fn is_outdated(version: u32, index: &Index) -> bool {
    index.state_version != 0 && version != index.state_version
}

/// The prepared rows of an object, if it has any. `rows` is the prefix of the index.
pub(super) fn read_prepared(
    state: &ReplicaState,
    rows: &[u8],
    object: &str,
) -> Result<Option<PreparedRows>, OdgmError> {
    let key = row_key(rows.to_vec(), &[PREPARED_SECTION], object);
    state.db.newest().get(&key)
}

/// Deletes and returns the prepared rows of an object, if it has any.
/// `rows` is the prefix of the index.
///
/// This reads the state before the entry. Deleting them again is harmless, because only an object
/// without ordinary rows has them deleted.
pub(super) fn delete_prepared(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    rows: &[u8],
    object: &str,
) -> Result<Option<PreparedRows>, OdgmError> {
    let key = |values: &[u8]| row_key(rows.to_vec(), values, object);
    let prepared = read_prepared(state, rows, object)?;
    if let Some(prepared) = &prepared {
        for row in &prepared.rows {
            batch.delete(key(row));
        }
        batch.delete(key(&[PREPARED_SECTION]));
    }
    Ok(prepared)
}
