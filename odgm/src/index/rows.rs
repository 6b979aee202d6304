//! The rows of indexes: they change with the objects, in the same commit. So an index is never
//! behind.

use oprc_types::catalog::STATE_VERSION_FIELD;
use oprc_types::id::ClassId;
use oprc_types::wire::{FieldWrite, Tag};
use rocksdb::WriteBatch;

use super::expiry_rows::{changes_times, expiry_moves};
use super::keys::{EXPIRY_BIT, INCOMPLETE_BIT, row_key};
use super::outdated_rows::{
    STALE_SECTION, delete_prepared, is_outdated, stored_version, version_in,
};
use super::values::{IndexValues, ROW_OVERHEAD_BYTES};
use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::{
    Change, ClassIndexes, Commit, Head, ObjectRecord, StoredIndex, TIME_PREFIX, is_entry_of,
    row_value,
};
use crate::storage::ReplicaState;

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
    /// See [`crate::Commit::cleared`].
    pub cleared: &'a [String],
}

impl<'a> ObjectWrite<'a> {
    /// That part of a commit.
    pub(crate) fn of(commit: &'a Commit) -> Self {
        Self {
            class: commit.class,
            object: &commit.object,
            base: commit.base,
            change: commit.change(),
            writes: &commit.writes,
            cleared: &commit.cleared,
        }
    }

    /// The value that it gives a field, which is `Some(None)` for a deletion. `None` if it does not
    /// name the field.
    pub fn value(self, key: &str) -> Option<Option<&'a [u8]>> {
        match self.writes.iter().rfind(|write| write.key == key) {
            _ if self.change == Change::Delete => Some(None),
            Some(write) => Some(write.value.as_deref()),
            None => is_entry_of(self.cleared, key).then_some(None),
        }
    }
}

/// Moves an object in an index, from the row with the `old` values to the one with the `new`
/// values. An outdated object moves from or to its mark, which stands for its prepared rows too.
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
    pub(crate) fn put(
        &self,
        state: &ReplicaState,
        batch: &mut WriteBatch,
    ) -> Result<(), OdgmError> {
        let prefix = || state.space().index_rows_prefix(self.class, self.index);
        if self.old.as_deref() == Some(&[STALE_SECTION]) {
            delete_prepared(state, batch, &prefix(), self.object)?;
        }
        if self.new.as_deref() == Some(&[STALE_SECTION]) {
            let mut cached = state.cached.begin_write();
            cached.none_stale_since.remove(&(self.class, self.index));
        }
        if let Some(old) = self.old.as_ref().filter(|_| self.old != self.new) {
            batch.delete(row_key(prefix(), old, self.object));
        }
        if let Some(new) = &self.new {
            let value = row_value(self.object, self.tag);
            batch.put(row_key(prefix(), new, self.object), value);
        }
        Ok(())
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
    let kept = stored.clone().filter(|_| keeps_fields);
    let kept = kept.map(|kept| kept.without(&commit.cleared));
    let record = after.and_then(|head| ObjectRecord::small(head, kept.as_ref(), &commit.writes));
    let tag = record.as_ref().and_then(row_tag);
    let has_same_tag = tag == stored.as_ref().and_then(row_tag);
    let write = ObjectWrite::of(commit);
    if changes_times(write.writes) || (before.is_some() && !keeps_fields) {
        write_expiry_rows(state, &indexes, write, before, keeps_fields, &mut write_row)?;
    }
    let versions = state_versions(state, &indexes, write, before, after)?;
    let outdated_in = |index: &StoredIndex| {
        versions.map(|version| version.is_some_and(|it| is_outdated(it, &index.definition)))
    };
    let is_moved = |index: &&StoredIndex| {
        is_touched(index, keeps_fields, write) || outdated_in(index).contains(&true)
    };
    let all = indexes.items.iter();
    let touched: Vec<_> = all.filter(|it| !has_same_tag || is_moved(it)).collect();
    if touched.is_empty() {
        return Ok(());
    }

    let unset = || IndexValues::new(touched.iter().map(|index| &index.definition));
    let mut old = unset();
    let moved = touched.iter().copied().filter(is_moved);
    old.skip_words_except(&moved.map(|index| &index.definition).collect::<Vec<_>>());
    if let Some(head) = before {
        old.read(state, class, object, head)?;
    }
    let new = after.map_or_else(unset, |_| written_values(&old, keeps_fields, write));
    for index in &touched {
        let definition = &index.definition;
        let was_incomplete = before.is_some() && old.is_incomplete(definition);
        let is_incomplete = after.is_some() && new.is_incomplete(definition);
        let mark_bit = if is_incomplete { INCOMPLETE_BIT } else { 0 };
        let list_bits = (new.list_bits(definition) | mark_bit) & !index.list_bits;
        let mut move_row = |old, new, tag| {
            write_row(RowWrite {
                class,
                index: index.number,
                object,
                old,
                new,
                tag,
                list_bits,
            });
        };

        // First, because ordinary rows can have the keys of the prepared ones.
        let [was_outdated, is_outdated] = outdated_in(index);
        let [was_outdated, is_outdated] =
            [was_outdated || was_incomplete, is_outdated || is_incomplete];
        let none = (was_outdated || is_outdated).then(unset);
        if none.is_some() {
            let mark = || vec![STALE_SECTION];
            move_row(was_outdated.then(mark), is_outdated.then(mark), None);
        }
        let old = none.as_ref().filter(|_| was_outdated).unwrap_or(&old);
        let new = none.as_ref().filter(|_| is_outdated).unwrap_or(&new);

        // The rows of elements have no version, so a commit writes only those that change.
        let [removed, added] = old.element_changes(new, definition);
        for row in removed {
            move_row(Some(row), None, None);
        }
        for row in added {
            move_row(None, Some(row), None);
        }

        let old = before
            .filter(|_| !was_outdated)
            .and_then(|_| old.row(definition));
        let new = after
            .filter(|_| !is_outdated)
            .and_then(|_| new.row(definition));
        if old != new || (new.is_some() && !has_same_tag) {
            move_row(old, new, tag);
        }
    }
    Ok(())
}

/// Moves the [expiry rows](super::expiry_rows) of an object as a write demands.
fn write_expiry_rows<'a>(
    state: &impl CommittedState,
    indexes: &ClassIndexes,
    write: ObjectWrite<'a>,
    before: Option<Head>,
    keeps_fields: bool,
    write_row: &mut impl FnMut(RowWrite<'a>),
) -> Result<(), OdgmError> {
    let ObjectWrite { class, object, .. } = write;
    let writes = if write.change == Change::Delete {
        &[]
    } else {
        write.writes
    };
    for index in &indexes.items {
        let stored = (class, object, before);
        for [old, new] in expiry_moves(state, stored, &index.definition, writes, keeps_fields)? {
            write_row(RowWrite {
                class,
                index: index.number,
                object,
                old,
                new,
                tag: None,
                list_bits: EXPIRY_BIT & !index.list_bits,
            });
        }
    }
    Ok(())
}

/// The state versions of an object before and after a write. `None` where it does not exist, and if
/// no index needs them.
fn state_versions(
    state: &impl CommittedState,
    indexes: &ClassIndexes,
    write: ObjectWrite<'_>,
    before: Option<Head>,
    after: Option<Head>,
) -> Result<[Option<u32>; 2], OdgmError> {
    if indexes
        .items
        .iter()
        .all(|it| it.definition.state_version == 0)
    {
        return Ok([None, None]);
    }
    let read = |head| stored_version(state, write.class, write.object, head);
    let old = before.map(read).transpose()?;
    let new = after.map(
        |after| match (write.value(STATE_VERSION_FIELD), before, old) {
            (None, Some(before), Some(old))
                if before.field_generation == after.field_generation =>
            {
                old
            }
            (written, ..) => version_in(written.flatten()),
        },
    );
    Ok([old, new])
}

/// Whether the fields that a change does not name keep their values.
pub(super) fn keeps_fields(change: Change) -> bool {
    matches!(change, Change::Keep | Change::Merge)
}

/// The values of an object after a write.
pub(super) fn written_values<'i>(
    old: &IndexValues<'i>,
    keeps_fields: bool,
    write: ObjectWrite<'_>,
) -> IndexValues<'i> {
    let mut new = old.clone();
    for field in new.fields_mut() {
        match write.value(field.key) {
            _ if write.change == Change::Delete => field.clear(),
            Some(value) => field.set(value),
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
    let all = indexes.items.iter();
    let touched: Vec<_> = all
        .filter(|it| is_touched(it, keeps_fields, write))
        .collect();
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
    let new = written_values(&old, keeps_fields, write);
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
        let value = write.value(field.key).flatten();
        let written = value.map_or(0, <[u8]>::len);
        bytes += field.work_bytes(stored);
        bytes += field.work_bytes(written) - written;
    }
    Ok(bytes)
}

/// Whether the object may move in an index. `keeps_fields` says whether it keeps the fields that
/// are not written.
fn is_touched(index: &StoredIndex, keeps_fields: bool, write: ObjectWrite<'_>) -> bool {
    let mut fields = index.definition.parsed_fields();
    !keeps_fields || fields.any(|field| write.value(field.key()).is_some())
}
