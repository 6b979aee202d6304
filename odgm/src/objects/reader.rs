//! Reads of a partition's committed state: heads, fields, pages of fields and of objects.
//!
//! Each call is a short blocking read, mostly from memory.

use std::sync::Arc;

use bytes::Bytes;
use oprc_types::id::{ClassId, FieldKey, ObjectId};
use oprc_types::limits::MIB;
use oprc_types::wire::{ConnectionId, Field, ObjectEntry};
use prost::Message as _;
use rocksdb::DBPinnableSlice;

use super::field_range::FieldRange;
use crate::error::OdgmError;
use crate::messaging::keys as message_keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{
    CONNECTION_PREFIX, Connection, Head, ObjectRecord, OutgoingMessage, ReadyKey, SMALL_BYTES_MAX,
    TimerRecord, TimerTotals, connection_timer,
};
use crate::storage::database_snapshot::DatabaseSnapshot;
use crate::storage::key_layout::KeySpace;
use crate::storage::read_meter::LOOKUP_BYTES;
use crate::storage::scan::ScanSource;
use crate::storage::state_key::StateKey;
use crate::storage::{ReplicaState, read_meter};

/// Fields that a listing of objects steps over before it seeks to the next object. A step is cheap
/// and most objects are small. A seek costs a search, but some objects have millions of fields.
const STEPS_BEFORE_SEEK: usize = 8;
/// Size of the values that a page of objects steps over. The database reads them, because they lie
/// between the heads.
const SKIPPED_BYTES_MAX: usize = 8 * MIB;

/// Sorts after the hidden records of an object, and before the keys of all fields: see
/// `field_times.rs` and `collections.rs`.
pub(super) const AFTER_HIDDEN_RECORDS: &str = "\u{3}";

/// Reads one partition.
///
/// A reader from [`crate::Partition::reader`] reads the newest state at each call. One from
/// [`crate::Partition::snapshot`] reads the same state at all calls. Several reads that must be
/// consistent need the latter: otherwise the object may change between two calls, or its old fields
/// may be garbage-collected. For reads of a single object, [`crate::Partition::object_snapshot`] is
/// cheaper.
#[derive(Clone)]
pub struct Reader {
    source: Source,
    /// The class, id and record of an object that was read once, and is not read again.
    pinned: Option<(ClassId, ObjectId, Option<ObjectRecord>)>,
}

#[derive(Clone)]
enum Source {
    Newest(Arc<ReplicaState>),
    Snapshot {
        snapshot: Arc<DatabaseSnapshot>,
        space: KeySpace,
    },
}

impl Reader {
    fn new(source: Source) -> Self {
        let pinned = None;
        Self { source, pinned }
    }

    /// Reads the newest state at each call.
    pub(crate) fn newest(state: Arc<ReplicaState>) -> Self {
        Self::new(Source::Newest(state))
    }

    /// Reads the current state at all calls.
    pub(crate) fn snapshot(state: &ReplicaState) -> Self {
        // The generation must be read first. If another one is activated in between, the snapshot
        // still contains this one.
        let space = state.space();
        Self::in_snapshot(Arc::new(DatabaseSnapshot::take(state.db())), space)
    }

    /// Reads one generation in a snapshot, which was taken after the generation was read.
    pub(crate) fn in_snapshot(snapshot: Arc<DatabaseSnapshot>, space: KeySpace) -> Self {
        Self::new(Source::Snapshot { snapshot, space })
    }

    /// Reads the current state of an object at all calls. Only a large object needs a snapshot of
    /// the database for that.
    pub(crate) fn object_snapshot(
        state: &Arc<ReplicaState>,
        class: ClassId,
        object: &ObjectId,
    ) -> Result<Self, OdgmError> {
        let reader = Self::newest(state.clone()).pin(class, object)?;
        match &reader.pinned {
            Some((.., Some(record))) if !record.is_small() => {
                Self::snapshot(state).pin(class, object)
            }
            _ => Ok(reader),
        }
    }

    /// A reader that reads the same state of the object at all calls: this one's, or the current
    /// one if this reads the newest.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn frozen(&self, class: ClassId, object: &ObjectId) -> Result<Self, OdgmError> {
        match &self.source {
            Source::Newest(state) if self.pinned.is_none() => {
                Self::object_snapshot(state, class, object)
            }
            _ => Ok(self.clone()),
        }
    }

    /// Reads the record of an object now, so that its head and, if it is small, its fields need no
    /// further reads.
    pub(crate) fn pin(mut self, class: ClassId, object: &ObjectId) -> Result<Self, OdgmError> {
        self.pinned = Some((class, object.clone(), self.object(class, object)?));
        Ok(self)
    }

    /// The object's version and the generation of its fields. `None` if the object does not exist.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn head(&self, class: ClassId, object: &ObjectId) -> Result<Option<Head>, OdgmError> {
        Ok(self.object(class, object)?.map(|record| record.head))
    }

    fn object(&self, class: ClassId, object: &ObjectId) -> Result<Option<ObjectRecord>, OdgmError> {
        let load = || {
            let stored = self.get(&self.space().head(class, object.as_str()))?;
            stored.as_deref().map(ObjectRecord::decode).transpose()
        };
        match (&self.pinned, &self.source) {
            (Some((of, id, record)), _) if (*of, id) == (class, object) => Ok(record.clone()),
            (_, Source::Newest(state)) => state.cached.object(class, object.as_str(), load),
            (_, Source::Snapshot { .. }) => load(),
        }
    }

    /// The object's record, if it contains the fields of `head`. The head alone cannot tell: a turn
    /// may have got it before a commit in flight made the object large.
    pub(super) fn small(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
    ) -> Result<Option<ObjectRecord>, OdgmError> {
        if head.bytes > SMALL_BYTES_MAX as u64 {
            return Ok(None);
        }
        let record = self.object(class, object)?;
        Ok(record.filter(|record| record.has_fields_of(head.field_generation)))
    }

    /// A field's value. `None` if the object has no such field. `head` is the object's head from
    /// the same reader.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn field(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        key: &FieldKey,
    ) -> Result<Option<Bytes>, OdgmError> {
        self.value(class, object, head, key.as_str())
    }

    /// As [`Self::field`], for a key that may be invalid: no object has it.
    pub(crate) fn value(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        key: &str,
    ) -> Result<Option<Bytes>, OdgmError> {
        if let Some(record) = self.small(class, object, head)? {
            read_meter::check()?;
            let value = record.field(key).map(|it| record.encoded().slice_ref(it));
            read_meter::count(key.len() + value.as_ref().map_or(0, Bytes::len));
            return Ok(value);
        }
        let key = self
            .space()
            .field(class, object.as_str(), head.field_generation, key);
        Ok(self.get(&key)?.map(|bytes| Bytes::copy_from_slice(&bytes)))
    }

    /// Whether the object has a timer of this name.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn has_timer(
        &self,
        class: ClassId,
        object: &ObjectId,
        name: &str,
    ) -> Result<bool, OdgmError> {
        Ok(self.timer_due_ms(class, object, name)?.is_some())
    }

    /// When the object's timer of this name is due, by the partition's clock. `None` if there is
    /// none.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn timer_due_ms(
        &self,
        class: ClassId,
        object: &ObjectId,
        name: &str,
    ) -> Result<Option<u64>, OdgmError> {
        let key = message_keys::timer_name(class, object.as_str(), name);
        let at: Option<ReadyKey> = self.scan_source().get(&self.space().message_record(&key))?;
        Ok(at.map(|at| at.at_ms))
    }

    /// The object's timer of this name. `None` if there is none.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn timer(
        &self,
        class: ClassId,
        object: &ObjectId,
        name: &str,
    ) -> Result<Option<OutgoingMessage>, OdgmError> {
        let stored = |key: &[u8]| self.space().message_record(key);
        let name = message_keys::timer_name(class, object.as_str(), name);
        let at: Option<ReadyKey> = self.scan_source().get(&stored(&name))?;
        let Some(at) = at else { return Ok(None) };

        let waiting = message_keys::TIMER.at(at);
        let mut timer: Option<TimerRecord> = self.scan_source().get(&stored(&waiting))?;
        if timer.is_none() {
            let parked = message_keys::PARKED_TIMER.class(class);
            let parked = parked.text(object.as_str()).at(at);
            timer = self.scan_source().get(&stored(&parked))?;
        }
        Ok(timer.map(|timer| timer.outgoing))
    }

    /// Number and size of the object's messages that are not due yet.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn timer_totals(&self, class: ClassId, object: &str) -> Result<TimerTotals, OdgmError> {
        let key = message_keys::timer_totals(class, object);
        let totals = self.scan_source().get(&self.space().message_record(&key))?;
        Ok(totals.unwrap_or_default())
    }

    /// The number of timers and delayed messages that the methods of the object have set.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn guest_timers(&self, class: ClassId, object: &ObjectId) -> Result<u64, OdgmError> {
        let total = self.timer_totals(class, object.as_str())?.timers;
        if total == 0 {
            return Ok(0);
        }
        let count = |prefix: &str| {
            let prefix = message_keys::timer_name(class, object.as_str(), prefix);
            let names = self
                .scan_source()
                .prefix(self.space().message_record(&prefix));
            names
                .keys()
                .try_fold(0, |count: u64, key| key.map(|_| count + 1))
        };
        // The names that the platform gives begin with a zero byte. Among these timers, the total
        // lacks the connections, and the unnamed messages belong to the methods.
        let kept = count(CONNECTION_PREFIX)? + count(message_keys::UNNAMED_TIMER_PREFIX)?;
        Ok((total + kept).saturating_sub(count("\0")?))
    }

    /// A connection of the object, open or closed.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn connection(
        &self,
        class: ClassId,
        object: &ObjectId,
        id: ConnectionId,
    ) -> Result<Option<Connection>, OdgmError> {
        let key = message_keys::timer_name(class, object.as_str(), &connection_timer(id));
        let at = self.scan_source().get(&self.space().message_record(&key))?;
        at.map_or(Ok(None), |at| self.connection_at(at))
    }

    /// All connections of the object, oldest first.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn connections(
        &self,
        class: ClassId,
        object: &ObjectId,
    ) -> Result<Vec<Connection>, OdgmError> {
        let prefix = message_keys::timer_name(class, object.as_str(), CONNECTION_PREFIX);
        let names = self
            .scan_source()
            .prefix(self.space().message_record(&prefix));
        let mut timers = names.values().collect::<Result<Vec<ReadyKey>, _>>()?;
        timers.sort_unstable();
        let read = |at| self.connection_at(at).transpose();
        timers.into_iter().filter_map(read).collect()
    }

    fn connection_at(&self, at: ReadyKey) -> Result<Option<Connection>, OdgmError> {
        let key = self.space().message_record(&message_keys::TIMER.at(at));
        let timer: Option<TimerRecord> = self.scan_source().get(&key)?;
        Ok(timer.and_then(|timer| Some(*timer.outgoing.message.connection?)))
    }

    /// Returns a page of the object's fields, and whether more follow.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn fields(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        range: FieldRange<'_>,
    ) -> Result<(Vec<Field>, bool), OdgmError> {
        let keys = &range.keys.clone().starting_at(AFTER_HIDDEN_RECORDS);
        self.records(class, object, head, FieldRange { keys, ..range })
    }

    /// Like [`Self::fields`], with the hidden records before the fields.
    pub(crate) fn records(
        &self,
        class: ClassId,
        object: &ObjectId,
        head: &Head,
        range: FieldRange<'_>,
    ) -> Result<(Vec<Field>, bool), OdgmError> {
        let keys = range.keys;
        if let Some(record) = self.small(class, object, head)? {
            let selected: Vec<_> = record
                .fields()
                .filter(|(key, _)| keys.contains(key))
                .collect();
            return range.page(keys.in_order(selected.into_iter()).map(|(key, value)| {
                let key = key.to_owned();
                let value = record.encoded().slice_ref(value);
                Ok(Field { key, value })
            }));
        }
        read_meter::count(LOOKUP_BYTES);
        let space = self.space();
        let stored_key = |key| space.field(class, object.as_str(), head.field_generation, key);
        let all = stored_key("");
        let name_at = all.len();
        let mut selected = self.scan_source().prefix(all);
        selected = selected.starting_at(stored_key(keys.start()));
        if let Some(end) = keys.end() {
            selected = selected.before(stored_key(end));
        }
        if keys.is_reversed() {
            selected = selected.reversed();
        }
        range.page(selected.map(|key, value| {
            let key = String::from_utf8(key[name_at..].to_vec())
                .map_err(|error| OdgmError::corrupt("a field's key", error))?;
            let value = Bytes::copy_from_slice(value);
            Ok(Field { key, value })
        }))
    }

    /// Returns a page of the class's objects in id order, and whether more follow.
    ///
    /// The page has at most `items` objects whose ids begin with `prefix` and are greater than
    /// `after`; an empty `after` means from the beginning. It ends early if the objects are large,
    /// but is not empty then.
    ///
    /// # Errors
    /// The database cannot be read.
    pub fn objects(
        &self,
        class: ClassId,
        prefix: &str,
        after: &str,
        items: usize,
    ) -> Result<(Vec<ObjectEntry>, bool), OdgmError> {
        self.objects_within(class, prefix, after, items, SKIPPED_BYTES_MAX)
    }

    /// As [`Self::objects`]. The page ends early after values of more than `bytes_max`.
    pub(crate) fn objects_within(
        &self,
        class: ClassId,
        prefix: &str,
        after: &str,
        items: usize,
        bytes_max: usize,
    ) -> Result<(Vec<ObjectEntry>, bool), OdgmError> {
        let space = self.space();
        let first = space.objects_prefix(class, prefix);
        let start = if after.is_empty() {
            first.clone()
        } else {
            end_of_object(space, class, after).max(first.clone())
        };
        let mut records = self.scan_source().prefix(first).starting_at(start);
        let mut page: Vec<ObjectEntry> = Vec::new();
        let mut steps = 0;
        let mut bytes = 0;
        while let Some((key, value)) = records.next_record()? {
            bytes += value.len();
            let (_, parsed) = StateKey::parse(key)
                .ok_or_else(|| OdgmError::corrupt("a state key", "its form"))?;
            match parsed {
                StateKey::Head { object, .. } => {
                    if page.len() == items || (bytes > bytes_max && !page.is_empty()) {
                        return Ok((page, true));
                    }
                    let head = Head::decode(value)
                        .map_err(|error| OdgmError::corrupt("an object's head", error))?;
                    page.push(ObjectEntry {
                        id: object,
                        tag: head.tag,
                    });
                    steps = 0;
                }
                StateKey::Field { object, .. } if steps == STEPS_BEFORE_SEEK => {
                    steps = 0;
                    records.seek(end_of_object(space, class, &object));
                }
                _ => {
                    steps += 1;
                }
            }
        }
        Ok((page, false))
    }

    /// The generation of the replica. It changes when a snapshot replaces the replica's state.
    pub fn generation(&self) -> u64 {
        self.space().generation
    }

    pub(crate) fn space(&self) -> KeySpace {
        match &self.source {
            Source::Newest(state) => state.space(),
            Source::Snapshot { space, .. } => *space,
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> Result<Option<DBPinnableSlice<'_>>, OdgmError> {
        read_meter::check()?;
        let value = self.scan_source().get_bytes(key)?;
        read_meter::count(LOOKUP_BYTES + value.as_deref().map_or(0, <[u8]>::len));
        Ok(value)
    }

    pub(crate) fn scan_source(&self) -> ScanSource<'_> {
        match &self.source {
            Source::Newest(state) => state.db().newest(),
            Source::Snapshot { snapshot, .. } => snapshot.source(),
        }
    }
}

/// A key after all records of an object and before those of the next one.
pub(super) fn end_of_object(space: KeySpace, class: ClassId, object: &str) -> Vec<u8> {
    let mut key = space.object_prefix(class, object);
    key.push(u8::MAX);
    key
}
