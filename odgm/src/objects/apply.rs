//! What the commits of one log entry do to objects.
//!
//! Commits change a copy of each object, which the later commits of the entry read. Only the last
//! state is written.

use std::borrow::Cow;
use std::collections::BTreeMap;

use oprc_types::id::ClassId;
use oprc_types::key_range::{KeyRange, collection_of};
use oprc_types::wire::Tag;
use rocksdb::WriteBatch;

use super::collections::{size_key, size_value};
use crate::records::{
    Change, CollectionSize, Commit, Head, ObjectRecord, is_entry_of, stored_value,
};
use crate::storage::ReplicaState;

/// The sizes of collections, by their names.
pub(crate) type CollectionSizes<'a> = BTreeMap<&'a str, CollectionSize>;

/// An object of the entry that is being applied.
#[derive(Debug, PartialEq)]
pub(crate) struct EntryObject<'a> {
    pub(crate) class: ClassId,
    pub(crate) id: &'a str,
    /// The object before the entry.
    stored: Option<ObjectRecord>,
    /// The object after the commits so far. `None` if it does not exist.
    pub(crate) record: Option<ObjectRecord>,
    /// The written and deleted fields of its current generation, if the object is large.
    pub(crate) fields: BTreeMap<Cow<'a, str>, Option<Cow<'a, [u8]>>>,
    /// The collections of that generation whose entries are deleted, except for those in `fields`.
    pub(crate) cleared: Vec<&'a str>,
}

impl<'a> EntryObject<'a> {
    pub(crate) fn new(class: ClassId, id: &'a str, stored: Option<ObjectRecord>) -> Self {
        Self {
            class,
            id,
            record: stored.clone(),
            stored,
            fields: BTreeMap::new(),
            cleared: Vec::new(),
        }
    }

    /// Applies a commit after which the object has the head `after`. If the object was large and
    /// keeps its fields, `sizes` has the collections that the commit changes.
    pub(crate) fn change(
        &mut self,
        after: Option<Head>,
        commit: &'a Commit,
        sizes: CollectionSizes<'_>,
    ) {
        let generation = after.map(|head| head.field_generation);
        let before = self.record.take();
        let kept = before.filter(|before| Some(before.head.field_generation) == generation);
        let kept = kept.map(|kept| kept.without(&commit.cleared));
        if kept.is_none() {
            self.fields.clear();
            self.cleared.clear();
        }

        let Some(head) = after else { return };
        self.record = ObjectRecord::small(head, kept.as_ref(), &commit.writes);
        if self.record.is_some() {
            return;
        }

        self.record = Some(ObjectRecord::large(head));
        let was_large = kept.as_ref().is_some_and(|kept| !kept.is_small());
        if was_large {
            self.clear_collections(&commit.cleared);
        } else if let Some(small) = &kept {
            self.move_fields_out_of(small);
        }

        for write in &commit.writes {
            let value = write.value.as_deref().map(stored_value);
            self.fields.insert(write.key.as_str().into(), value);
        }

        let sizes = if was_large {
            sizes
        } else {
            self.count_fields()
        };
        let records: Vec<_> = sizes
            .into_iter()
            .map(|(name, size)| (size_key(name).into(), size_value(size).map(Cow::Owned)))
            .collect();
        self.fields.extend(records);
    }

    fn clear_collections(&mut self, names: &'a [String]) {
        if !names.is_empty() {
            self.fields.retain(|key, _| !is_entry_of(names, key));
            self.cleared.extend(names.iter().map(String::as_str));
        }
    }

    /// Gives the fields of an object that was small until now records of their own.
    fn move_fields_out_of(&mut self, small: &ObjectRecord) {
        // Until the entry is written, a field that is not listed here is read from the stored
        // record. So those that earlier commits have deleted from it must be listed.
        for (key, _) in self.stored.iter().flat_map(ObjectRecord::fields) {
            self.fields.insert(key.to_owned().into(), None);
        }
        for (key, value) in small.fields() {
            let value = Cow::Owned(value.to_vec());
            self.fields.insert(key.to_owned().into(), Some(value));
        }
    }

    /// The collections of an object that has just become large, so that `fields` has all entries.
    fn count_fields(&self) -> CollectionSizes<'_> {
        let mut sizes = CollectionSizes::new();
        for (key, value) in &self.fields {
            if let (Some(name), Some(value)) = (collection_of(key), value) {
                let size = sizes.entry(name).or_default();
                size.replace(key, None, Some(value.len()));
            }
        }
        sizes
    }

    /// Whether there is anything to write.
    pub(crate) fn is_changed(&self) -> bool {
        self.record != self.stored
    }

    /// By how much the entry changes [`Head::bytes`].
    pub(crate) fn added_bytes(&self) -> i64 {
        let bytes = |record: &ObjectRecord| record.head.bytes.cast_signed();
        self.record.as_ref().map_or(0, bytes) - self.stored.as_ref().map_or(0, bytes)
    }

    /// The generation of field records that the entry leaves to the garbage collector.
    pub(crate) fn orphan(&self) -> Option<u64> {
        let generation = |record: &ObjectRecord| record.head.field_generation;
        let stored = generation(self.stored.as_ref().filter(|stored| !stored.is_small())?);
        (self.record.as_ref().map(generation) != Some(stored)).then_some(stored)
    }

    /// Adds the object's last state to the batch of the entry.
    pub(crate) fn put(&self, state: &ReplicaState, batch: &mut WriteBatch) {
        let space = state.space();
        let Self { class, id, .. } = *self;
        if let Some(field_generation) = self.orphan() {
            batch.put(space.orphan(class, id, field_generation), []);
        }
        let Some(record) = &self.record else {
            return batch.delete(space.head(class, id));
        };
        batch.put(space.head(class, id), record.encoded());
        let stored_key = |key: &str| space.field(class, id, record.head.field_generation, key);
        for name in &self.cleared {
            let prefix = stored_key(KeyRange::of_collection(name).start());
            state.db().delete_all(batch, prefix);
        }
        for (key, value) in &self.fields {
            let key = stored_key(key);
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
    }
}

/// The object's head after a change; `None` if the object does not exist then.
pub(crate) fn next_head(change: Change, before: Option<Head>, new_number: u64) -> Option<Head> {
    let created = Head {
        tag: Tag {
            incarnation: new_number,
            version: 1,
        },
        field_generation: new_number,
        bytes: 0,
    };
    let next_version = |head: Head| Tag {
        version: head.tag.version + 1,
        ..head.tag
    };

    match (change, before) {
        (Change::Keep, before) => before,
        (Change::Delete, _) => None,
        (Change::Recreate, _) | (_, None) => Some(created),
        (Change::Merge, Some(head)) => Some(Head {
            tag: next_version(head),
            ..head
        }),
        (Change::Replace, Some(head)) => Some(Head {
            tag: next_version(head),
            ..created
        }),
    }
}
