//! The indexes of classes in a partition, as their log entries define and build them.
//!
//! Commits update the rows of an index from its definition on. So the entries that build it only
//! have to reach each object once, in any state, and a new leader can continue where the last one
//! ended.

use std::collections::BTreeMap;
use std::sync::Arc;

use oprc_types::id::ClassId;
use prost::Message as _;
use rocksdb::WriteBatch;

use super::expiry_rows::expiry_rows;
use super::keys::{EXPIRY_BIT, INCOMPLETE_BIT, row_key};
use super::outdated_rows::{
    PREPARED_SECTION, STALE_SECTION, delete_prepared, is_outdated, stored_version,
};
use super::rows::{ObjectWrite, RowWrite, keeps_fields, row_tag, written_values};
use super::values::IndexValues;
use crate::error::OdgmError;
use crate::objects::CommittedState as _;
use crate::records::{
    BuildIndex, Change, ClassIndexes, ClassRevisionRecord, DefineIndexes,
    INCARNATION_POSITION_BITS, IndexChange, IndexOperation, PrepareRows, PreparedRows, StoredIndex,
    row_value,
};
use crate::storage::ReplicaState;

/// Adds the writes of a change to the batch of its entry, which is at `position` in the log.
pub(crate) fn put_index_change(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    change: &IndexChange,
    position: u64,
) -> Result<(), OdgmError> {
    state.cached.stage_index_change();
    match &change.operation {
        Some(IndexOperation::Define(define)) => {
            define_indexes(state, batch, change.class, define, position)
        }
        Some(IndexOperation::Build(build)) => build_index(state, batch, change.class, build),
        Some(IndexOperation::Prepare(prepare)) => prepare_rows(state, batch, change.class, prepare),
        None => Err(OdgmError::corrupt(
            "a change of indexes in the log",
            "this build does not know it",
        )),
    }
}

/// Adds the [`StoredIndex::list_bits`] that the `rows` of an entry need to its batch. Only the
/// first list in a field causes a write.
pub(crate) fn put_list_bits<'a>(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    rows: impl Iterator<Item = &'a RowWrite<'a>>,
) -> Result<(), OdgmError> {
    let mut added: BTreeMap<ClassId, BTreeMap<u64, u32>> = BTreeMap::new();
    for row in rows.filter(|row| row.list_bits != 0) {
        let of_class = added.entry(row.class).or_default();
        *of_class.entry(row.index).or_default() |= row.list_bits;
    }

    for (class, bits) in added {
        let mut indexes = Arc::unwrap_or_clone(state.indexes(class)?);
        for index in &mut indexes.items {
            index.list_bits |= bits.get(&index.number).unwrap_or(&0);
        }
        state.cached.begin_write().indexes.remove(&class);
        batch.put(state.space().class_indexes(class), indexes.encode_to_vec());
    }
    Ok(())
}

fn define_indexes(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    class: ClassId,
    define: &DefineIndexes,
    position: u64,
) -> Result<(), OdgmError> {
    let space = state.space();
    let revision_key = space.class_revision(class);
    let revision: ClassRevisionRecord = state.db.newest().get(&revision_key)?.unwrap_or_default();
    if define.revision < revision.revision {
        return Ok(()); // The class was deployed again, or purged.
    }
    // From now on, no leader with an older catalog can restore the indexes of an older revision.
    let revision = ClassRevisionRecord {
        revision: define.revision,
        ..revision
    };
    batch.put(revision_key, revision.encode_to_vec());
    let mut before = state.indexes(class)?.items.clone();
    let mut items = Vec::new();
    for (number, definition) in (position << INCARNATION_POSITION_BITS..).zip(&define.indexes) {
        let mut kept = before.extract_if(.., |index| index.definition == *definition);
        items.push(kept.next().unwrap_or_else(|| StoredIndex {
            number,
            definition: definition.clone(),
            ..StoredIndex::default()
        }));
    }
    for dropped in before {
        let rows = space.index_rows_prefix(class, dropped.number);
        state.db.delete_index_rows(batch, rows);
    }
    batch.put(
        space.class_indexes(class),
        ClassIndexes { items }.encode_to_vec(),
    );
    Ok(())
}

fn build_index(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    class: ClassId,
    build: &BuildIndex,
) -> Result<(), OdgmError> {
    let space = state.space();
    let mut indexes = Arc::unwrap_or_clone(state.indexes(class)?);
    let Some(index) = indexes
        .items
        .iter_mut()
        .find(|index| index.number == build.index)
    else {
        return Ok(()); // It was replaced.
    };
    let mut values = IndexValues::new([&index.definition]);
    for object in &build.objects {
        let Some(record) = state.object(class, object)? else {
            continue;
        };
        let rows = space.index_rows_prefix(class, index.number);
        for row in expiry_rows(state, class, object, record.head, &index.definition)? {
            index.list_bits |= EXPIRY_BIT;
            batch.put(row_key(rows.clone(), &row, object), row_value(object, None));
        }
        if index.definition.state_version != 0 {
            let version = stored_version(state, class, object, record.head)?;
            if is_outdated(version, &index.definition) {
                let mark = row_key(rows, &[STALE_SECTION], object);
                batch.put(mark, row_value(object, None));
                continue;
            }
        }

        values.read(state, class, object, record.head)?;
        if values.is_incomplete(&index.definition) {
            index.list_bits |= INCOMPLETE_BIT;
            let mark = row_key(rows, &[STALE_SECTION], object);
            batch.put(mark, row_value(object, None));
            continue;
        }
        index.list_bits |= values.list_bits(&index.definition);
        for row in values.element_rows(&index.definition) {
            batch.put(row_key(rows.clone(), &row, object), row_value(object, None));
        }
        if let Some(row) = values.row(&index.definition) {
            batch.put(
                row_key(rows, &row, object),
                row_value(object, row_tag(&record)),
            );
        }
    }
    index.is_built |= build.is_last;
    index.built_through = build
        .objects
        .last()
        .filter(|_| !index.is_built)
        .cloned()
        .unwrap_or_default();
    batch.put(space.class_indexes(class), indexes.encode_to_vec());
    Ok(())
}

/// Replaces the marks or the prepared rows of outdated objects by the rows of their upgrades.
fn prepare_rows(
    state: &ReplicaState,
    batch: &mut WriteBatch,
    class: ClassId,
    prepare: &PrepareRows,
) -> Result<(), OdgmError> {
    let space = state.space();
    let mut indexes = Arc::unwrap_or_clone(state.indexes(class)?);
    let mut stored = IndexValues::new(&prepare.indexes);
    for upgrade in &prepare.upgrades {
        let object = upgrade.object.as_str();
        let head = state.head(class, object)?;
        let Some(head) = head.filter(|head| head.tag == upgrade.base) else {
            continue;
        };
        let write = ObjectWrite {
            class,
            object,
            base: upgrade.base,
            change: upgrade.change(),
            writes: &upgrade.writes,
            cleared: &upgrade.cleared,
        };
        stored.read(state, class, object, head)?;
        let upgraded = written_values(&stored, keeps_fields(write.change), write);
        let version = stored_version(state, class, object, head)?;

        for index in &mut indexes.items {
            let definition = &index.definition;
            if !prepare.indexes.contains(definition) || !is_outdated(version, definition) {
                continue;
            }
            let prefix = space.index_rows_prefix(class, index.number);
            let key = |values: &[u8]| row_key(prefix.clone(), values, object);
            let earlier = delete_prepared(state, batch, &prefix, object)?;

            let main = upgraded
                .row(definition)
                .filter(|_| write.change != Change::Delete);
            let prepared = PreparedRows {
                object: object.to_owned(),
                hook: prepare.hook.clone(),
                rows: upgraded
                    .element_rows(definition)
                    .into_iter()
                    .chain(main)
                    .collect(),
            };
            let is_confirmed = earlier.is_some_and(|earlier| earlier.rows == prepared.rows);
            // The real upgrade will compute another initial value than the dry run.
            let is_unknown = upgrade.is_unknown || stored.is_incomplete(definition);
            if is_unknown || (prepare.is_serving && !is_confirmed) {
                batch.put(key(&[STALE_SECTION]), row_value(object, None));
                continue;
            }

            batch.delete(key(&[STALE_SECTION]));
            for row in &prepared.rows {
                batch.put(key(row), row_value(object, None));
            }
            batch.put(key(&[PREPARED_SECTION]), prepared.encode_to_vec());
            index.list_bits |= upgraded.list_bits(definition);
        }
    }
    if !indexes.items.is_empty() {
        batch.put(space.class_indexes(class), indexes.encode_to_vec());
    }
    Ok(())
}

#[cfg(test)]
#[path = "definitions_tests.rs"]
mod tests;
