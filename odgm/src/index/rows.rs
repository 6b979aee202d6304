//! The rows of indexes: they change with the objects, in the same commit. So an index is never
//! behind.

use oprc_types::id::ClassId;
use oprc_types::wire::{FieldWrite, Tag};
use rocksdb::WriteBatch;

use super::keys::row_key;
use super::values::{IndexValues, ROW_OVERHEAD_BYTES};
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::{
    Change, ClassIndexes, Commit, Head, ObjectRecord, StoredIndex, TIME_PREFIX, row_value,
};
use crate::storage::key_layout::KeySpace;

/// The part of a commit that changes the fields of one object.
#[derive(Debug, Clone, Copy)]
pub struct ObjectWrite<'a> {
    /// The number of the object's class.
    pub class: ClassId,
    /// The object's id.
    pub object: &'a str,
    /// See [`crate::Commit::base`].
    pub base: Tag,
    /// What happens to the object as a whole.
    pub change: Change,
    /// See [`crate::Commit::writes`].
    pub writes: &'a [FieldWrite],
}

/// Moves an object in an index, from the row with the `old` values to the one with the `new`
/// values.
#[derive(Debug, PartialEq)]
pub(crate) struct RowWrite<'a> {
    pub(crate) class: ClassId,
    pub(crate) index: u64,
    pub(crate) object: &'a str,
    pub(crate) old: Option<Vec<u8>>,
    pub(crate) new: Option<Vec<u8>>,
    /// The version in the new row, if it has one.
    pub(crate) tag: Option<Tag>,
    /// What [`StoredIndex::list_bits`] lacks for the new values of the object.
    pub(crate) list_bits: u32,
}

impl RowWrite<'_> {
    /// Adds the move to the batch of its entry.
    pub(crate) fn put(&self, batch: &mut WriteBatch, space: KeySpace) {
        let key = |values| {
            let prefix = space.index_rows_prefix(self.class, self.index);
            row_key(prefix, values, self.object)
        };
        if let Some(old) = self.old.as_ref().filter(|_| self.old != self.new) {
            batch.delete(key(old));
        }
        if let Some(new) = &self.new {
            batch.put(key(new), row_value(self.object, self.tag));
        }
    }
}

/// Moves an object in the indexes of its class as a commit demands. `state` is the one before the
/// commit.
///
/// An index that is being built gets the rows of all changed objects too. If the object had no row
/// yet, the deletion of the old one has no effect.
pub(crate) fn write_index_rows<'a>(
    state: &impl CommittedState,
    commit: &'a Commit,
    before: Option<Head>,
    after: Option<Head>,
    mut write_row: impl FnMut(RowWrite<'a>),
) -> Result<(), OdgmError> {
    let class = commit.class;
    let object = commit.object.as_str();
    let keeps_fields =
        before.map(|head| head.field_generation) == after.map(|head| head.field_generation);
    let indexes = state.indexes(class)?;
    if indexes.items.is_empty() {
        return Ok(());
    }
    let stored = state.object(class, object)?;
    let kept = stored.as_ref().filter(|_| keeps_fields);
    let record = after.and_then(|head| ObjectRecord::small(head, kept, &commit.writes));
    let tag = record.as_ref().and_then(row_tag);
    let has_same_tag = tag == stored.as_ref().and_then(row_tag);
    let touched = touched_indexes(&indexes, keeps_fields && has_same_tag, &commit.writes);
    if touched.is_empty() {
        return Ok(());
    }
    let mut old = IndexValues::new(touched.iter().map(|index| &index.definition));
    if let Some(head) = before {
        old.read(state, class, object, head)?;
    }
    let writes = after.map_or(&[][..], |_| &commit.writes[..]);
    let new = written_values(&old, keeps_fields, writes);
    for index in touched {
        let list_bits = new.list_bits(&index.definition) & !index.list_bits;

        // The rows of elements have no version, so a commit writes only those that change.
        let [removed, added] = old.element_changes(&new, &index.definition);
        let removed = removed.into_iter().map(|row| (Some(row), None));
        for (old, new) in removed.chain(added.into_iter().map(|row| (None, Some(row)))) {
            write_row(RowWrite {
                class,
                index: index.number,
                object,
                old,
                new,
                tag: None,
                list_bits,
            });
        }

        let old = before.map(|_| old.row(&index.definition));
        let new = after.map(|_| new.row(&index.definition));
        if old != new || !has_same_tag {
            write_row(RowWrite {
                class,
                index: index.number,
                object,
                old,
                new,
                tag,
                list_bits,
            });
        }
    }
    Ok(())
}

/// The values of an object after these writes.
fn written_values<'i>(
    old: &IndexValues<'i>,
    keeps_fields: bool,
    writes: &[FieldWrite],
) -> IndexValues<'i> {
    let mut new = old.clone();
    for field in new.fields_mut() {
        match last_write(writes, field.key) {
            Some(write) => field.set(write.value.as_deref()),
            None if keeps_fields => {}
            None => field.set(None),
        }
    }
    new
}

/// The version that the main rows of an object contain, so that a page of a query need not read the
/// object. Each commit then writes all of them, so large objects have none. Nor have objects with
/// fields that expire, which a query must check.
pub(super) fn row_tag(record: &ObjectRecord) -> Option<Tag> {
    let has_times = record.fields().any(|(key, _)| key.starts_with(TIME_PREFIX));
    (record.is_small() && !has_times).then_some(record.head.tag)
}

/// Estimates the bytes that [`write_index_rows`] reads, parses and writes for a write that is not
/// proposed yet, besides those in the log entry.
pub(crate) fn index_work(
    state: &impl CommittedState,
    indexes: &ClassIndexes,
    write: ObjectWrite<'_>,
) -> Result<usize, OdgmError> {
    let exists = write.base != Tag::default();
    let keeps_fields = exists && write.change == Change::Merge;
    let touched = touched_indexes(indexes, keeps_fields, write.writes);
    let mut bytes = 0;
    if touched.is_empty() {
        return Ok(bytes);
    }
    for index in &touched {
        let paths = index.definition.fields.iter().map(String::len);
        bytes += ROW_OVERHEAD_BYTES + paths.sum::<usize>();
    }
    let head = state.head(write.class, write.object)?.filter(|_| exists);
    let mut old = IndexValues::new(touched.iter().map(|index| &index.definition));
    if let Some(head) = head {
        old.read(state, write.class, write.object, head)?;
    }
    let new = written_values(&old, keeps_fields, write.writes);
    for index in &touched {
        for row in old
            .element_changes(&new, &index.definition)
            .iter()
            .flatten()
        {
            bytes += ROW_OVERHEAD_BYTES + row.len();
        }
    }

    for field in old.fields() {
        let stored = match head {
            Some(head) => state.field_bytes(write.class, write.object, head, field.key)?,
            None => 0,
        };
        let value = last_write(write.writes, field.key).and_then(|write| write.value.as_deref());
        let written = value.map_or(0, <[u8]>::len);
        bytes += field.work_bytes(stored);
        bytes += field.work_bytes(written) - written;
    }
    Ok(bytes)
}

/// The indexes in which the object may move. `keeps_fields` says whether it keeps the fields that
/// are not written.
fn touched_indexes<'i>(
    indexes: &'i ClassIndexes,
    keeps_fields: bool,
    writes: &[FieldWrite],
) -> Vec<&'i StoredIndex> {
    let is_touched = |index: &&StoredIndex| {
        let mut fields = index.definition.parsed_fields();
        !keeps_fields || fields.any(|field| last_write(writes, field.key()).is_some())
    };
    indexes.items.iter().filter(is_touched).collect()
}

/// The last write to a field, which is the one that counts.
fn last_write<'w>(writes: &'w [FieldWrite], key: &str) -> Option<&'w FieldWrite> {
    writes.iter().rfind(|write| write.key == key)
}
