//! The objects of a host that are used often, in memory: turns, read-only methods and `apply` need no database for them.
//!
//! A small object is cached whole, so that all its fields have one version. Of a large one, only the head is cached.
//! [`super::cached_state`] keeps the cached objects equal to the stored ones.

use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use oprc_types::wire::Field;
use quick_cache::sync::Cache;
use quick_cache::{Equivalent, Weighter};

use super::field_range::FieldRange;
use crate::commit::Head;

/// Memory for all cached objects of a host.
const CACHE_BYTES_MAX: usize = 16 * 1024 * 1024;
/// A larger object is not cached whole. Counts keys and values.
pub(super) const WHOLE_BYTES_MAX: usize = 4 * 1024;
/// An object with more fields is not cached whole.
pub(super) const WHOLE_FIELDS_MAX: usize = 32;
/// Approximate memory of a cached object, besides its id and its fields.
const OBJECT_OVERHEAD_BYTES: usize = 256;
/// Approximate memory of a cached field, besides its key and its value.
const FIELD_OVERHEAD_BYTES: usize = 128;
/// Approximate memory of a usual object.
const USUAL_OBJECT_BYTES: usize = 512;
/// Reads that are remembered, to find the objects that are read often.
const RECENT_READS: usize = 1 << 15;

/// The cached objects of all groups and partitions of a host.
pub(crate) struct ObjectCache {
    objects: Cache<ObjectKey, Arc<CachedObject>, ObjectWeighter>,
    /// A part of the hash of each object that was read lately, at a place that another part chooses.
    recent_reads: Box<[AtomicU32]>,
    hasher: RandomState,
    next_state: AtomicU64,
}

/// Names an object. `state` is a number from [`ObjectCache::new_state`].
#[derive(Debug, PartialEq, Eq, Hash)]
pub(crate) struct ObjectKey {
    state: u64,
    class: u64,
    object: Box<str>,
}

/// The same as an [`ObjectKey`], with a borrowed id. The hashes are equal.
#[derive(Clone, Copy, Hash)]
pub(crate) struct ObjectName<'a> {
    pub(crate) state: u64,
    pub(crate) class: u64,
    pub(crate) object: &'a str,
}

/// An object as the database has it.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct CachedObject {
    head: Head,
    /// `None` if the object is too large.
    fields: Option<CachedFields>,
}

/// All fields of a small object.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct CachedFields {
    /// In key order.
    items: Vec<(Box<str>, Bytes)>,
    /// Size of keys and values.
    bytes: usize,
}

#[derive(Clone)]
struct ObjectWeighter;

impl ObjectCache {
    pub(crate) fn new() -> Self {
        Self::with_capacity(CACHE_BYTES_MAX)
    }

    fn with_capacity(bytes: usize) -> Self {
        Self {
            objects: Cache::with_weighter(bytes / USUAL_OBJECT_BYTES, bytes as u64, ObjectWeighter),
            recent_reads: (0..RECENT_READS).map(|_| AtomicU32::new(0)).collect(),
            hasher: RandomState::new(),
            next_state: AtomicU64::new(0),
        }
    }

    /// A number for a state whose objects are to be cached. It was never used before.
    pub(super) fn new_state(&self) -> u64 {
        self.next_state.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn get(&self, name: ObjectName<'_>) -> Option<Arc<CachedObject>> {
        self.objects.get(&name)
    }

    pub(crate) fn insert(&self, key: ObjectKey, object: Arc<CachedObject>) {
        self.objects.insert(key, object);
    }

    /// Removes an object, and returns it.
    pub(crate) fn take(&self, name: ObjectName<'_>) -> Option<CachedObject> {
        self.objects
            .remove(&name)
            .map(|(_, object)| Arc::unwrap_or_clone(object))
    }

    /// Records a read of an object that is not cached. Returns whether it was read before, not long ago. Other objects with
    /// similar hashes may change the answer.
    pub(super) fn is_read_again(&self, name: ObjectName<'_>) -> bool {
        let hash = self.hasher.hash_one(name);
        let mark = (hash >> 32) as u32 | 1; // never 0, which stands for no read
        self.recent_reads[hash as usize % RECENT_READS].swap(mark, Ordering::Relaxed) == mark
    }

    /// Memory of the cached objects.
    pub(crate) fn bytes(&self) -> u64 {
        self.objects.weight()
    }
}

impl ObjectName<'_> {
    pub(super) fn to_key(self) -> ObjectKey {
        ObjectKey {
            state: self.state,
            class: self.class,
            object: self.object.into(),
        }
    }
}

impl Equivalent<ObjectKey> for ObjectName<'_> {
    fn equivalent(&self, key: &ObjectKey) -> bool {
        (self.state, self.class, self.object) == (key.state, key.class, &*key.object)
    }
}

impl Weighter<ObjectKey, Arc<CachedObject>> for ObjectWeighter {
    fn weight(&self, key: &ObjectKey, object: &Arc<CachedObject>) -> u64 {
        let fields = object.fields.as_ref();
        let fields = fields.map_or(0, |fields| {
            fields.bytes + fields.items.len() * FIELD_OVERHEAD_BYTES
        });
        (OBJECT_OVERHEAD_BYTES + key.object.len() + fields) as u64
    }
}

impl CachedObject {
    /// An object without fields.
    pub(crate) fn new(head: Head) -> Self {
        Self {
            head,
            fields: Some(CachedFields::default()),
        }
    }

    /// An object with these fields. `more` says whether it has others.
    pub(super) fn with_fields(head: Head, fields: Vec<Field>, more: bool) -> Self {
        if more {
            return Self { head, fields: None };
        }
        let mut object = Self::new(head);
        for field in fields {
            object.set_field(&field.key, field.value);
        }
        object
    }

    pub(crate) fn head(&self) -> Head {
        self.head
    }

    /// Whether all fields are in memory.
    pub(crate) fn is_whole(&self) -> bool {
        self.fields.is_some()
    }

    /// The object's fields, if they are in memory and have this generation.
    pub(crate) fn fields(&self, field_generation: u64) -> Option<&CachedFields> {
        self.fields
            .as_ref()
            .filter(|_| self.head.field_generation == field_generation)
    }

    /// Changes the head. A new field generation has no fields.
    pub(super) fn set_head(&mut self, head: Head) {
        if head.field_generation == self.head.field_generation {
            self.head = head;
        } else {
            *self = Self::new(head);
        }
    }

    pub(super) fn set_field(&mut self, key: &str, value: Bytes) {
        let Some(fields) = &mut self.fields else {
            return;
        };
        fields.set(key, value);
        if fields.items.len() > WHOLE_FIELDS_MAX || fields.bytes > WHOLE_BYTES_MAX {
            self.fields = None;
        }
    }

    pub(super) fn delete_field(&mut self, key: &str) {
        if let Some(fields) = &mut self.fields {
            fields.delete(key);
        }
    }
}

impl CachedFields {
    pub(crate) fn get(&self, key: &str) -> Option<&Bytes> {
        self.find(key).ok().map(|position| &self.items[position].1)
    }

    /// A page of the fields, and whether more follow.
    pub(crate) fn page(&self, range: FieldRange<'_>) -> (Vec<Field>, bool) {
        let FieldRange {
            prefix,
            after,
            items,
            bytes,
        } = range;
        let first = if after.is_empty() || after < prefix {
            self.items.partition_point(|(key, _)| &**key < prefix)
        } else {
            self.items.partition_point(|(key, _)| &**key <= after)
        };
        let mut page = Vec::new();
        let mut total = 0;
        for (key, value) in self.items[first..]
            .iter()
            .take_while(|(key, _)| key.starts_with(prefix))
        {
            total += key.len() + value.len();
            if page.len() == items || (total > bytes && !page.is_empty()) {
                return (page, true);
            }
            page.push(Field {
                key: key.clone().into_string(),
                value: value.clone(),
            });
        }
        (page, false)
    }

    fn set(&mut self, key: &str, value: Bytes) {
        self.bytes += value.len();
        match self.find(key) {
            Ok(position) => {
                let before = std::mem::replace(&mut self.items[position].1, value);
                self.bytes -= before.len();
            }
            Err(position) => {
                self.bytes += key.len();
                self.items.insert(position, (key.into(), value));
            }
        }
    }

    fn delete(&mut self, key: &str) {
        if let Ok(position) = self.find(key) {
            let (key, value) = self.items.remove(position);
            self.bytes -= key.len() + value.len();
        }
    }

    /// The position of a field, or the one where it would be.
    fn find(&self, key: &str) -> Result<usize, usize> {
        self.items.binary_search_by(|(other, _)| (**other).cmp(key))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(object: &str) -> ObjectName<'_> {
        ObjectName {
            state: 1,
            class: 1,
            object,
        }
    }

    #[test]
    fn cached_objects_are_limited_by_their_memory() {
        const OBJECTS: usize = 10;
        let ids = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j", "k"];
        let capacity = OBJECTS * (OBJECT_OVERHEAD_BYTES + 1);
        let cache = ObjectCache::with_capacity(capacity);
        let object = Arc::new(CachedObject::new(Head::default()));
        let insert = |id| cache.insert(name(id).to_key(), object.clone());
        let cached = || {
            ids.into_iter()
                .filter(|id| cache.get(name(id)).is_some())
                .count()
        };
        for id in &ids[..OBJECTS] {
            insert(id);
        }
        assert_eq!((cached(), cache.bytes()), (OBJECTS, capacity as u64));
        insert(ids[OBJECTS]);
        assert!(
            cached() <= OBJECTS && cache.bytes() <= capacity as u64,
            "{} bytes",
            cache.bytes()
        );
    }

    #[test]
    fn large_object_is_not_cached_whole() {
        let field = |key: usize, bytes: usize| Field {
            key: format!("{key:02}"),
            value: vec![0; bytes].into(),
        };
        let with_fields = |fields| CachedObject::with_fields(Head::default(), fields, false);
        let many = |fields| with_fields((0..fields).map(|key| field(key, 1)).collect());
        assert!(many(WHOLE_FIELDS_MAX).is_whole() && !many(WHOLE_FIELDS_MAX + 1).is_whole());
        let large = |bytes| with_fields(vec![field(0, 1), field(1, bytes - 5)]);
        assert!(large(WHOLE_BYTES_MAX).is_whole() && !large(WHOLE_BYTES_MAX + 1).is_whole());

        let mut object = large(WHOLE_BYTES_MAX);
        object.set_field("00", Bytes::new());
        object.set_field("02", Bytes::new());
        assert!(!object.is_whole(), "one byte less, and two more");
    }

    #[test]
    fn only_repeated_reads_are_recognized() {
        let cache = ObjectCache::with_capacity(1_000);
        assert!(!cache.is_read_again(name("a")));
        assert!(cache.is_read_again(name("a")));
        assert!(
            !cache.is_read_again(ObjectName {
                state: 2,
                ..name("a")
            }),
            "another state"
        );
    }
}
