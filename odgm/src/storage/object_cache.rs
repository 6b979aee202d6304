//! Copies of the records that turns, reads and `apply` use often: those of objects, and what a
//! partition knows of its classes.
//!
//! A reader must see all changes of a log entry or none, whether it finds them here or in the
//! database. So each state has a version, which is odd while an entry is being written, and each
//! copy of an object names the version from which it is valid:
//!
//! 1. Before the write, the version becomes odd, and the changed objects are stored here for the
//!    next version. Readers ignore them, and read these objects from the database.
//! 2. After the write, the version becomes even, which makes all of them valid at once.
//!
//! A record that a reader has loaded is kept only if the version was even, and has not changed
//! during the load.
//!
//! A query reads a snapshot of the database, and uses the copies through a [`SnapshotCache`]. That
//! has a version whose entries are all in the snapshot. An entry replaces a copy before it changes
//! the object, so a copy that is valid from this version is also the record in the snapshot.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};

use oprc_types::id::ClassId;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::sync::Cache;
use quick_cache::{Equivalent, Weighter};

use crate::error::OdgmError;
use crate::records::{ClassIndexes, ObjectRecord};

/// Approximate memory of a cached object, besides its id and its record.
const OBJECT_OVERHEAD_BYTES: usize = 256;
/// Capacity of each map in [`CachedRecords`]. A full map is cleared. Most partitions have fewer
/// classes than this.
const CACHED_RECORDS_MAX: usize = 512;

/// The next [`CachedState::number`].
static NEXT_STATE: AtomicU64 = AtomicU64::new(0);
/// The next [`Moment`].
static NEXT_MOMENT: AtomicU64 = AtomicU64::new(0);

/// Orders the snapshots of the database and the written entries of all states.
#[derive(Clone, Copy)]
pub(crate) struct Moment(u64);

impl Moment {
    pub(crate) fn now() -> Self {
        Self(NEXT_MOMENT.fetch_add(1, SeqCst))
    }
}

/// The number of the state, the class, and the object's id.
type ObjectKey = (u64, ClassId, Box<str>);
/// The version from which the copy is valid, and the record if the object exists.
type ObjectCopy = (u64, Option<ObjectRecord>);

/// An [`ObjectKey`] with a borrowed id. The hashes are equal.
#[derive(Hash)]
struct BorrowedKey<'a>(u64, ClassId, &'a str);

impl Equivalent<ObjectKey> for BorrowedKey<'_> {
    fn equivalent(&self, (state, class, object): &ObjectKey) -> bool {
        (self.0, self.1, self.2) == (*state, *class, &**object)
    }
}

#[derive(Clone)]
struct ByMemory;

impl Weighter<ObjectKey, ObjectCopy> for ByMemory {
    fn weight(&self, (.., object): &ObjectKey, (_, record): &ObjectCopy) -> u64 {
        let bytes = record.as_ref().map_or(0, |record| record.encoded().len());
        (OBJECT_OVERHEAD_BYTES + object.len() + bytes) as u64
    }
}

/// The cached objects of all partitions of a host. Objects that are used only once are evicted
/// first.
pub(crate) struct ObjectCache(Cache<ObjectKey, ObjectCopy, ByMemory>);

impl ObjectCache {
    pub(crate) fn new(bytes_max: usize) -> Self {
        let items = bytes_max / (2 * OBJECT_OVERHEAD_BYTES);
        Self(Cache::with_weighter(items, bytes_max as u64, ByMemory))
    }

    /// Memory of the cached objects.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.weight()
    }
}

/// Small records that almost every log entry reads.
#[derive(Default)]
pub(crate) struct CachedRecords {
    pub(crate) retention: BTreeMap<(), u64>,
    /// Whether a class may have outcomes outside of packs.
    pub(crate) has_single_outcomes: BTreeMap<ClassId, bool>,
    /// The highest applied revisions of classes.
    pub(crate) revisions: BTreeMap<ClassId, u64>,
    pub(crate) indexes: BTreeMap<ClassId, Arc<ClassIndexes>>,
    /// The indexes without stale objects, by class and number. Each has the version since which
    /// that holds. An entry that marks an object as stale removes its index.
    pub(crate) none_stale_since: BTreeMap<(ClassId, u64), u64>,
}

/// The cached part of one partition's state.
pub(crate) struct CachedState {
    objects: Arc<ObjectCache>,
    /// The state's number in the cache. With another number, its cached objects are not found any
    /// longer.
    number: AtomicU64,
    /// Becomes odd only under the lock of `records`, which a reader holds while it adds what it has
    /// loaded.
    version: AtomicU64,
    /// A [`Moment`] after the last write. Changes before `version` becomes even.
    written_at: AtomicU64,
    records: Mutex<CachedRecords>,
}

impl CachedState {
    pub(crate) fn new(objects: &Arc<ObjectCache>) -> Self {
        Self {
            objects: objects.clone(),
            number: AtomicU64::new(NEXT_STATE.fetch_add(1, SeqCst)),
            version: AtomicU64::new(0),
            written_at: AtomicU64::new(Moment::now().0),
            records: Mutex::default(),
        }
    }

    /// The record of an object; `None` if it does not exist. `load` reads it from the database.
    pub(crate) fn object(
        &self,
        class: ClassId,
        object: &str,
        load: impl FnOnce() -> Result<Option<ObjectRecord>, OdgmError>,
    ) -> Result<Option<ObjectRecord>, OdgmError> {
        self.object_at(self.version.load(SeqCst), class, object, load)
    }

    /// The copies for a snapshot that was taken after `moment`. `None` if the snapshot may lack an
    /// entry that was written to this state.
    pub(crate) fn for_snapshot(self: &Arc<Self>, moment: Moment) -> Option<SnapshotCache> {
        let version = self.version.load(SeqCst);
        (self.written_at.load(SeqCst) < moment.0).then(|| SnapshotCache {
            state: self.clone(),
            version,
        })
    }

    /// As [`Self::object`], for a `load` that sees all entries up to `version`.
    fn object_at(
        &self,
        version: u64,
        class: ClassId,
        object: &str,
        load: impl FnOnce() -> Result<Option<ObjectRecord>, OdgmError>,
    ) -> Result<Option<ObjectRecord>, OdgmError> {
        let key = BorrowedKey(self.number.load(SeqCst), class, object);
        if let Some((_, record)) = self.objects.0.get(&key).filter(|copy| copy.0 <= version) {
            return Ok(record);
        }
        let record = load()?;
        if let Some(_unchanged) = self.lock_at(version) {
            self.insert(class, object, (version, record.clone()));
        }
        Ok(record)
    }

    /// A small record. `map` selects its kind, and `load` reads it from the database.
    pub(crate) fn record<K: Ord, R: Clone>(
        &self,
        map: fn(&mut CachedRecords) -> &mut BTreeMap<K, R>,
        key: K,
        load: impl FnOnce() -> Result<R, OdgmError>,
    ) -> Result<R, OdgmError> {
        if let Some(record) = map(&mut self.records.lock()).get(&key) {
            return Ok(record.clone());
        }
        let version = self.version.load(SeqCst);
        let record = load()?;
        self.keep(version, map, key, record.clone());
        Ok(record)
    }

    /// Adds a small record that was loaded at `version`, unless the state has changed since.
    fn keep<K: Ord, R>(
        &self,
        version: u64,
        map: fn(&mut CachedRecords) -> &mut BTreeMap<K, R>,
        key: K,
        record: R,
    ) {
        if let Some(records) = self.lock_at(version).as_deref_mut().map(map) {
            if records.len() == CACHED_RECORDS_MAX {
                records.clear();
            }
            records.insert(key, record);
        }
    }

    /// Notes that an entry is about to be written. The caller removes the small records that it
    /// changes.
    pub(crate) fn begin_write(&self) -> MutexGuard<'_, CachedRecords> {
        let records = self.records.lock();
        self.version.fetch_or(1, SeqCst);
        records
    }

    /// Replaces an object, before its entry is written.
    pub(crate) fn stage_object(&self, class: ClassId, object: &str, record: Option<ObjectRecord>) {
        drop(self.begin_write());
        self.insert(class, object, (self.version.load(SeqCst) + 1, record));
    }

    /// Removes everything, before an entry is written that deletes a class.
    pub(crate) fn stage_purge(&self) {
        *self.begin_write() = CachedRecords::default();
        self.number.store(NEXT_STATE.fetch_add(1, SeqCst), SeqCst);
    }

    /// Removes the small records, before an entry is written that changes indexes, and with them
    /// the revision of their class.
    pub(crate) fn stage_index_change(&self) {
        *self.begin_write() = CachedRecords::default();
    }

    /// Makes the staged objects valid, after their entry was written.
    pub(crate) fn publish(&self) {
        self.written_at.fetch_max(Moment::now().0, SeqCst);
        let next = self.version.load(SeqCst).next_multiple_of(2);
        self.version.fetch_max(next, SeqCst);
    }

    /// Removes everything, because another state has replaced this one.
    pub(crate) fn reset(&self) {
        self.stage_purge();
        self.publish();
    }

    /// Keeps entries from beginning their writes. `None` if the database may have changed since
    /// `version` was read.
    fn lock_at(&self, version: u64) -> Option<MutexGuard<'_, CachedRecords>> {
        let records = self.records.lock();
        (version.is_multiple_of(2) && version == self.version.load(SeqCst)).then_some(records)
    }

    fn insert(&self, class: ClassId, object: &str, copy: ObjectCopy) {
        let key = (self.number.load(SeqCst), class, object.into());
        self.objects.0.insert(key, copy);
    }
}

/// The cached part of a state, as far as it equals one snapshot of the database.
pub(crate) struct SnapshotCache {
    state: Arc<CachedState>,
    /// The snapshot has all entries up to this version.
    version: u64,
}

impl SnapshotCache {
    /// The record of an object in the snapshot. `load` reads it from the snapshot.
    pub(crate) fn object(
        &self,
        class: ClassId,
        object: &str,
        load: impl Fn() -> Result<Option<ObjectRecord>, OdgmError>,
    ) -> Result<Option<ObjectRecord>, OdgmError> {
        let record = self.state.object_at(self.version, class, object, &load)?;
        debug_assert!(
            load().ok().is_none_or(|stored| stored == record),
            "the cached copy of {object} is the record in the snapshot"
        );
        Ok(record)
    }

    /// Runs `check`, which fails if the index has stale objects in the snapshot, unless the index
    /// is known to have none.
    pub(crate) fn check_none_stale(
        &self,
        index: (ClassId, u64),
        check: impl FnOnce() -> Result<(), OdgmError>,
    ) -> Result<(), OdgmError> {
        let Self { state, version } = self;
        let since = state.records.lock().none_stale_since.get(&index).copied();
        if since.is_none_or(|since| since > *version) {
            check()?;
            state.keep(*version, |all| &mut all.none_stale_since, index, *version);
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "cache_tests.rs"]
mod tests;
