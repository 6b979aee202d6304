//! The part of a group's or partition's state that is cached, and always equal to the database.
//!
//! A log entry changes several objects in one write. A reader must not find one of them changed in the database, and another
//! one unchanged in the cache. So the objects that an entry changes leave the cache before the write, and return after it.
//! Meanwhile, they are read from the database.
//!
//! A reader can load an object into the cache. If an entry changes any object during the load, the loaded one may be out of
//! date, and is not cached. The same holds for [`CachedRecords`], of which readers may see the old ones until the entry is
//! written.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use parking_lot::Mutex;

use super::cache::{CachedObject, ObjectCache, ObjectKey, ObjectName};
use super::cached_records::CachedRecords;
use crate::error::OdgmError;
use crate::state_machine::StateWrite;
use crate::storage::damaged_value::stored_value;

/// The cached part of one state.
pub(crate) struct CachedState {
    objects: Arc<ObjectCache>,
    /// The state's number in the cache. With another number, its cached objects are not found any longer.
    number: AtomicU64,
    changes: Mutex<Changes>,
}

/// What log entries have changed.
#[derive(Default)]
struct Changes {
    /// Number of entries that may have changed something cached.
    entries: u64,
    /// Set while such an entry is being written.
    staged: Option<StagedChanges>,
    records: CachedRecords,
}

/// What an entry adds to the cache after it was written.
#[derive(Default)]
struct StagedChanges {
    objects: Vec<(ObjectKey, CachedObject)>,
    records: CachedRecords,
}

/// A load that has begun after this number of entries.
pub(super) struct CacheLoad(u64);

impl CachedState {
    pub(crate) fn new(objects: &Arc<ObjectCache>) -> Self {
        let number = AtomicU64::new(objects.new_state());
        Self {
            objects: objects.clone(),
            number,
            changes: Mutex::default(),
        }
    }

    /// An object, if it is cached.
    pub(crate) fn object(&self, class: u64, object: &str) -> Option<Arc<CachedObject>> {
        self.objects.get(self.name(class, object))
    }

    /// A small record. `map` selects its kind, and `load` reads it from the database.
    ///
    /// # Errors
    /// Those of `load`.
    pub(crate) fn record<K: Ord, R: Clone>(
        &self,
        map: fn(&mut CachedRecords) -> &mut BTreeMap<K, R>,
        key: K,
        load: impl FnOnce() -> Result<R, OdgmError>,
    ) -> Result<R, OdgmError> {
        let mut changes = self.changes.lock();
        if let Some(record) = map(&mut changes.records).get(&key) {
            return Ok(record.clone());
        }
        let begun = changes.begin_load();
        drop(changes);
        let record = load()?;
        let mut changes = self.changes.lock();
        if begun.is_some_and(|load| changes.is_current(&load)) {
            changes.records.make_room(1);
            map(&mut changes.records).insert(key, record.clone());
        }
        Ok(record)
    }

    /// Removes the objects that an entry changes, before it is written. `writes` are all writes of the entry.
    pub(crate) fn stage(&self, writes: &[StateWrite<'_>]) {
        self.changes.lock().begin_write();
        let mut staged = StagedChanges::default();
        let mut changed: HashMap<(u64, &str), Option<CachedObject>> = HashMap::new();
        for write in writes {
            match *write {
                StateWrite::SetHead {
                    class,
                    object,
                    head,
                } => {
                    let after = changed
                        .entry((class, object))
                        .or_insert_with(|| self.take(class, object));
                    match after {
                        Some(cached) => cached.set_head(head),
                        // A created object. Its fields follow.
                        None if head.tag.version == 1 => *after = Some(CachedObject::new(head)),
                        None => {}
                    }
                }
                StateWrite::DeleteHead { class, object } => {
                    self.take(class, object);
                    changed.insert((class, object), None);
                }
                StateWrite::SetField {
                    class,
                    object,
                    key,
                    value,
                    ..
                } => {
                    if let Some(Some(cached)) = changed.get_mut(&(class, object)) {
                        cached.set_field(key, Bytes::copy_from_slice(&stored_value(value)));
                    }
                }
                StateWrite::DeleteField {
                    class, object, key, ..
                } => {
                    if let Some(Some(cached)) = changed.get_mut(&(class, object)) {
                        cached.delete_field(key);
                    }
                }
                _ => staged.records.add(write),
            }
        }
        staged.objects = changed
            .into_iter()
            .filter_map(|((class, object), after)| {
                Some((self.name(class, object).to_key(), after?))
            })
            .collect();
        self.changes.lock().staged = Some(staged);
    }

    /// Removes all objects and records, because an entry deletes a class. [`Self::publish`] ends the write.
    pub(crate) fn stage_purge(&self) {
        let mut changes = self.changes.lock();
        changes.begin_write();
        self.forget(&mut changes);
    }

    /// Removes all records, because an entry changes indexes. [`Self::publish`] ends the write.
    pub(crate) fn stage_index_change(&self) {
        let mut changes = self.changes.lock();
        changes.begin_write();
        changes.records = CachedRecords::default();
    }

    /// Adds what an entry has changed, after it was written.
    pub(crate) fn publish(&self) {
        let mut changes = self.changes.lock();
        let Some(StagedChanges { objects, records }) = changes.staged.take() else {
            return;
        };
        for (key, object) in objects {
            self.objects.insert(key, Arc::new(object));
        }
        changes.records.extend(records);
    }

    /// Removes everything, because another state has replaced this one.
    pub(crate) fn reset(&self) {
        let mut changes = self.changes.lock();
        self.forget(&mut changes);
        changes.staged = None;
    }

    /// Begins to load an object that is not cached. Returns `None` if it is rarely read, or an entry is being written.
    pub(super) fn begin_load(&self, class: u64, object: &str) -> Option<CacheLoad> {
        if !self.objects.is_read_again(self.name(class, object)) {
            return None;
        }
        self.changes.lock().begin_load()
    }

    /// Adds a loaded object, and returns it. Returns `None` if it may be out of date.
    pub(super) fn end_load(
        &self,
        load: &CacheLoad,
        class: u64,
        object: &str,
        loaded: CachedObject,
    ) -> Option<Arc<CachedObject>> {
        let changes = self.changes.lock();
        if !changes.is_current(load) {
            return None;
        }
        let loaded = Arc::new(loaded);
        self.objects
            .insert(self.name(class, object).to_key(), loaded.clone());
        Some(loaded)
    }

    fn forget(&self, changes: &mut Changes) {
        changes.entries += 1;
        changes.records = CachedRecords::default();
        self.number
            .store(self.objects.new_state(), Ordering::Release);
    }

    fn take(&self, class: u64, object: &str) -> Option<CachedObject> {
        self.objects.take(self.name(class, object))
    }

    fn name<'a>(&self, class: u64, object: &'a str) -> ObjectName<'a> {
        ObjectName {
            state: self.number.load(Ordering::Acquire),
            class,
            object,
        }
    }
}

impl Changes {
    /// Nothing is loaded until the entry is written.
    fn begin_write(&mut self) {
        debug_assert!(
            self.staged.is_none(),
            "the changes of an entry are staged at once"
        );
        self.entries += 1;
        self.staged = Some(StagedChanges::default());
    }

    /// `None` while an entry is being written.
    fn begin_load(&self) -> Option<CacheLoad> {
        self.staged.is_none().then_some(CacheLoad(self.entries))
    }

    /// Whether no entry has changed anything since the load began.
    fn is_current(&self, load: &CacheLoad) -> bool {
        self.entries == load.0
    }
}

#[cfg(test)]
#[path = "cached_state_tests.rs"]
mod tests;
