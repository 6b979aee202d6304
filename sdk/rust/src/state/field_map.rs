//! Maps with one field for each entry.

use std::collections::{BTreeMap, VecDeque};
use std::ops::{Bound, RangeBounds};
use std::time::Duration;
use std::{fmt, mem};

use schemars::{Schema, SchemaGenerator};

use super::changes::Changes;
use super::expiry;
use super::read_entries::ReadEntries;
use super::storage::{self, Baseline, PAGE, PAGE_MAX, successor};
use super::stored::{SecondDefault, Stored};
use crate::bindings::odgm::fields::Field;
use crate::duration::milliseconds;
use crate::host::fields;
use crate::value::Value;

/// The entries of a map or list that are read after an upgrade. With all of them, even the renaming
/// of one field would take longer the more entries an object has.
pub(super) const CHECKED_ENTRIES: usize = 100;

/// A map from texts to values, with the methods of a `BTreeMap`. A call pays only for the entries
/// that it uses, because each has a field of its own: `stock/apple` for the key `apple` of the map
/// `stock`.
///
/// ```
/// let mut stock = oprc::FieldMap::<u32>::default();
/// stock.insert("apple", 3);
/// *stock.entry("apple").or_default() += 1;
/// assert_eq!(stock.get("apple"), Some(&4));
/// ```
pub struct FieldMap<T> {
    /// The field of the class that it was loaded from. Without one, all entries are in `changed`.
    source: Option<&'static str>,
    /// Whether it stores the computed defaults of the entries that it reads.
    keeps_defaults: bool,
    /// The entries that were loaded and cannot have changed.
    read: ReadEntries<T>,
    changed: BTreeMap<String, Changed<T>>,
    /// Keys, with their lifetimes in milliseconds.
    expirations: BTreeMap<String, Option<u64>>,
}

/// An entry that the method could have changed.
struct Changed<T> {
    /// None if it is removed, or has never existed.
    value: Option<T>,
    /// None if it is not stored.
    baseline: Option<Baseline>,
    /// The stored value is gone, and with it its expiry.
    is_replaced: bool,
}

/// An entry of a [`FieldMap`], which need not exist.
pub struct Entry<'m, T>(&'m mut Option<T>);

impl<T> Default for FieldMap<T> {
    fn default() -> Self {
        Self {
            source: None,
            keeps_defaults: false,
            read: ReadEntries::new(),
            changed: BTreeMap::new(),
            expirations: BTreeMap::new(),
        }
    }
}

impl<T: Value> FieldMap<T> {
    /// An empty map.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the value of an entry; none if it does not exist.
    #[must_use]
    pub fn get(&self, key: &str) -> Option<&T> {
        if let Some(changed) = self.changed.get(key) {
            return changed.value.as_ref();
        }
        let known = self.read.get(key);
        let entry = known.or_else(|| Some(self.read.insert(key.to_owned(), self.load_entry(key)?)));
        entry.map(|(_, value)| value)
    }

    /// Like [`Self::get`], to change the value.
    pub fn get_mut(&mut self, key: &str) -> Option<&mut T> {
        self.entry(key).0.as_mut()
    }

    /// Returns whether an entry exists.
    pub fn contains_key(&self, key: &str) -> bool {
        match self.changed.get(key) {
            Some(changed) => changed.value.is_some(),
            // The entry does not go into `read`, or `insert` would take a number for a counter.
            None => self.read.get(key).is_some() || self.load_entry(key).is_some(),
        }
    }

    /// Returns the number of entries, without reading them.
    pub fn len(&self) -> usize {
        let stored = self.source.map_or(0, fields::collection_size);
        let changed = self.changed.values();
        let present = changed.clone().filter(|entry| entry.value.is_some());
        let counted = changed.filter(|entry| entry.baseline.is_some());
        usize::try_from(stored).unwrap_or(usize::MAX) + present.count() - counted.count()
    }

    /// Returns whether the map has no entries.
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Sets the value of an entry, and returns the one that it had.
    pub fn insert(&mut self, key: impl Into<String>, value: T) -> Option<T> {
        let key = key.into();
        let was_read = self.changed.contains_key(&key) || self.read.get(&key).is_some();
        let entry = self.change(key);
        // A counter keeps its expiry.
        let is_counter = was_read
            && entry.value.as_ref().is_some_and(storage::is_number)
            && storage::is_number(&value);
        entry.is_replaced |= entry.baseline.is_some() && !is_counter;
        entry.value.replace(value)
    }

    /// Removes an entry, and returns its value.
    pub fn remove(&mut self, key: &str) -> Option<T> {
        self.expirations.remove(key);
        let entry = self.change(key.to_owned());
        entry.is_replaced = true;
        entry.value.take()
    }

    /// Returns an entry, to change or to create it.
    pub fn entry(&mut self, key: impl Into<String>) -> Entry<'_, T> {
        Entry(&mut self.change(key.into()).value)
    }

    fn change(&mut self, key: String) -> &mut Changed<T> {
        if !self.changed.contains_key(&key) {
            let known = self.read.take(&key);
            let value = known.or_else(|| self.load_entry(&key));
            let baseline = value.as_ref().map(Baseline::of);
            let entry = Changed {
                value,
                baseline,
                is_replaced: false,
            };
            self.changed.insert(key.clone(), entry);
        }
        self.changed.get_mut(&key).expect("it was added")
    }

    /// Removes all entries, at a cost that does not grow with their number.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Sets the time after which an entry is deleted; none if it is to remain.
    ///
    /// The expiry belongs to the value. It stays if a later method changes the value through
    /// [`Self::get_mut`] or [`Self::entry`], or reads a number and inserts another one. It ends if
    /// the entry is removed, or a later method inserts any other value.
    pub fn expire(&mut self, key: impl Into<String>, after: Option<Duration>) {
        self.expirations.insert(key.into(), after.map(milliseconds));
    }

    /// Returns the entries, ordered by key. They are read in pages from the end that is used, so
    /// `iter().rev().take(50)` costs the same in a map of any size.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&str, &T)> {
        self.starting_with("")
    }

    /// Returns the keys in order.
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.iter().map(|(key, _)| key)
    }

    /// Returns the values, ordered by key.
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.iter().map(|(_, value)| value)
    }

    /// Like [`Self::iter`], for the keys that begin with `prefix`.
    pub fn starting_with(
        &self,
        prefix: &str,
    ) -> impl DoubleEndedIterator<Item = (&str, &T)> + use<'_, T> {
        let mut end = prefix.trim_end_matches(char::MAX).to_owned();
        let last = end.pop().and_then(|last| (last..=char::MAX).nth(1));
        let end = last.map(|last| format!("{end}{last}"));
        Iter::new(self, prefix.to_owned(), end)
    }

    /// Like [`Self::iter`], for a range of keys.
    ///
    /// ```
    /// let days = oprc::FieldMap::from_iter([("01-30", 3), ("01-31", 5), ("02-01", 8)]);
    /// assert_eq!(days.range("01-31"..).count(), 2);
    /// assert_eq!(days.range(.."02-01").next_back(), Some(("01-31", &5)));
    /// ```
    pub fn range<'k, R: RangeBounds<&'k str>>(
        &self,
        keys: R,
    ) -> impl DoubleEndedIterator<Item = (&str, &T)> + use<'_, 'k, T, R> {
        let start = match keys.start_bound() {
            Bound::Included(key) => (*key).to_owned(),
            Bound::Excluded(key) => successor(key),
            Bound::Unbounded => String::new(),
        };
        let end = match keys.end_bound() {
            Bound::Included(key) => Some(successor(key)),
            Bound::Excluded(key) => Some((*key).to_owned()),
            Bound::Unbounded => None,
        };
        Iter::new(self, start, end)
    }

    fn load_entry(&self, key: &str) -> Option<T> {
        storage::load_state(&format!("{}/{key}", self.source?), self.keeps_defaults)
    }

    /// The entry that a scan has found in `field`. Its key begins at the byte `key_at`.
    fn read_entry(&self, mut field: Field, key_at: usize) -> (&str, &T) {
        self.read.get(&field.key[key_at..]).unwrap_or_else(|| {
            let value = storage::from_state(&field.key, &field.value, self.keeps_defaults);
            field.key.drain(..key_at);
            self.read.insert(field.key, value)
        })
    }

    /// Whether it was loaded from another field of the class than `key`.
    pub(super) fn has_moved_to(&self, key: &str) -> bool {
        self.source.is_some_and(|source| source != key)
    }

    /// Writes the changed entries to the map `name`, and leaves its other fields.
    pub(super) fn save_changes(&self, name: &str) {
        for (key, entry) in &self.changed {
            let field = format!("{name}/{key}");
            let baseline = entry.baseline.as_ref();
            match &entry.value {
                Some(value) => {
                    storage::store(&field, value, baseline);
                    if entry.is_replaced && baseline.is_some() {
                        storage::remove_old_expiry(&field);
                    }
                }
                None if baseline.is_some() => storage::delete(&field),
                None => {}
            }
        }
        for (key, after_ms) in &self.expirations {
            expiry::expire(&format!("{name}/{key}"), *after_ms);
        }
    }
}

impl<'m, T> Entry<'m, T> {
    /// Returns the value, which is `default` if the entry is new.
    pub fn or_insert(self, default: T) -> &'m mut T {
        self.0.get_or_insert(default)
    }

    /// Like [`Self::or_insert`], with a function that makes the value.
    pub fn or_insert_with(self, default: impl FnOnce() -> T) -> &'m mut T {
        self.0.get_or_insert_with(default)
    }

    /// Like [`Self::or_insert`], with the type's default.
    pub fn or_default(self) -> &'m mut T
    where
        T: Default,
    {
        self.0.get_or_insert_default()
    }
}

impl<K: Into<String>, T: Value> Extend<(K, T)> for FieldMap<T> {
    fn extend<I: IntoIterator<Item = (K, T)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Into<String>, T: Value> FromIterator<(K, T)> for FieldMap<T> {
    fn from_iter<I: IntoIterator<Item = (K, T)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<'m, T: Value> IntoIterator for &'m FieldMap<T> {
    type Item = (&'m str, &'m T);
    type IntoIter = Box<dyn DoubleEndedIterator<Item = Self::Item> + 'm>;

    fn into_iter(self) -> Self::IntoIter {
        Box::new(self.iter())
    }
}

impl<T: Value> IntoIterator for FieldMap<T> {
    type Item = (String, T);
    type IntoIter = std::vec::IntoIter<Self::Item>;

    fn into_iter(mut self) -> Self::IntoIter {
        let keys: Vec<_> = self.keys().map(str::to_owned).collect();
        let entry = |key: String| self.remove(&key).map(|value| (key, value));
        Vec::from_iter(keys.into_iter().filter_map(entry)).into_iter()
    }
}

impl<T: Value + fmt::Debug> fmt::Debug for FieldMap<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

#[diagnostic::do_not_recommend]
impl<T: Value + Sync> Stored for FieldMap<T> {
    fn load(&mut self, key: &'static str, second: Option<SecondDefault>) -> bool {
        assert!(
            self.changed.is_empty(),
            "the field {key} must begin empty; add its entries in a method"
        );
        self.source = Some(key);
        self.keeps_defaults = second.is_some();
        false
    }

    fn detach_unless(&mut self, key: &str) {
        if self.has_moved_to(key) {
            let expirations = mem::take(&mut self.expirations);
            *self = mem::take(self).into_iter().collect();
            self.expirations = expirations;
        }
    }

    fn save(&mut self, key: &str, _: Option<&Baseline>) {
        if self.source.is_none() {
            storage::clear_collection(key);
        }
        self.save_changes(key);
    }

    fn collect_changes(&self, name: &str, _: Option<&Baseline>, changes: &mut Changes) {
        // Clearing the stored entries could not be taken back.
        if self.source != Some(name) {
            changes.unavailable.insert(name.to_owned());
            return;
        }
        for (key, entry) in &self.changed {
            let (field, baseline) = (format!("{name}/{key}"), entry.baseline.as_ref());
            match &entry.value {
                Some(value) => storage::collect_change(&field, value, baseline, changes),
                None if baseline.is_some() => _ = changes.values.insert(field, None),
                None => {}
            }
        }
    }

    fn check(&self) {
        self.iter().take(CHECKED_ENTRIES).for_each(drop);
    }

    fn suffix(&self) -> &'static str {
        "/*"
    }

    fn schema(&self, generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}

/// The entries of a map from `start` on and before `end`. Each step narrows that range.
struct Iter<'m, T> {
    map: &'m FieldMap<T>,
    /// Where the key of an entry begins within the key of its field.
    key_at: usize,
    start: String,
    end: Option<String>,
    front: Fetched,
    back: Fetched,
}

/// The stored entries that were read at one end of the range, from the outside in.
#[derive(Default)]
struct Fetched {
    fields: VecDeque<Field>,
    /// No others follow them.
    is_complete: bool,
    /// The limit of the last page. Each page has twice the limit of the page before, so a long
    /// iteration needs few requests, and a short one reads little that it does not use.
    limit: u32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Side {
    Front,
    Back,
}

impl<'m, T: Value> Iter<'m, T> {
    fn new(map: &'m FieldMap<T>, start: String, end: Option<String>) -> Self {
        Self {
            map,
            key_at: map.source.map_or(0, |name| name.len() + 1),
            start,
            end,
            front: Fetched::default(),
            back: Fetched::default(),
        }
    }

    /// Takes the outermost entry of one side.
    fn take_from(&mut self, side: Side) -> Option<(&'m str, &'m T)> {
        let (map, key_at) = (self.map, self.key_at);
        loop {
            let end = self.end.as_deref();
            if end.is_some_and(|end| end <= self.start.as_str()) {
                return None;
            }
            let bounds = (
                Bound::Included(self.start.as_str()),
                end.map_or(Bound::Unbounded, Bound::Excluded),
            );
            let mut changed = map.changed.range::<str, _>(bounds);
            let changed = match side {
                Side::Front => changed.next(),
                Side::Back => changed.next_back(),
            };

            let comes_first = |field: &mut Field| {
                changed.is_none_or(|(key, _)| match side {
                    Side::Front => field.key[key_at..] < **key,
                    Side::Back => field.key[key_at..] > **key,
                })
            };
            let (key, value) = if let Some(field) = self.stored(side).pop_front_if(comes_first) {
                let (key, value) = map.read_entry(field, key_at);
                (key, Some(value))
            } else {
                changed.map(|(key, entry)| (key.as_str(), entry.value.as_ref()))?
            };

            match side {
                Side::Front => {
                    key.clone_into(&mut self.start);
                    self.start.push('\0'); // the successor of the key
                }
                Side::Back => key.clone_into(self.end.get_or_insert_default()),
            }
            if let Some(value) = value {
                return Some((key, value));
            }
        }
    }

    /// The stored entries of one side, from the outside in. It reads a page if none is left.
    fn stored(&mut self, side: Side) -> &mut VecDeque<Field> {
        let fetched = match side {
            Side::Front => &mut self.front,
            Side::Back => &mut self.back,
        };
        let start = self.start.as_str();
        let end = self.end.as_deref();
        let is_left = |key: &str| key >= start && end.is_none_or(|end| key < end);
        while (fetched.fields.front()).is_some_and(|field| !is_left(&field.key[self.key_at..])) {
            fetched.fields.pop_front();
        }

        if let Some(name) = self.map.source
            && fetched.fields.is_empty()
            && !fetched.is_complete
        {
            let field = |key: &str| format!("{name}/{key}");
            let (start, end) = (field(start), end.map(field));
            let is_back = side == Side::Back;
            fetched.limit = (2 * fetched.limit).clamp(PAGE, PAGE_MAX);
            let page = fields::scan(&field(""), &start, end.as_deref(), is_back, fetched.limit);
            fetched.fields = page.items.into();
            fetched.is_complete = !page.more;
        }
        &mut fetched.fields
    }
}

impl<'m, T: Value> Iterator for Iter<'m, T> {
    type Item = (&'m str, &'m T);

    fn next(&mut self) -> Option<Self::Item> {
        self.take_from(Side::Front)
    }

    fn last(mut self) -> Option<Self::Item> {
        self.next_back()
    }
}

impl<T: Value> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.take_from(Side::Back)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Class as _;

    /// More than three pages from each end.
    const ENTRIES: u32 = 1_600;

    #[oprc::class]
    #[derive(Default)]
    struct Shelf {
        stock: FieldMap<u32>,
    }

    fn entries() -> impl Iterator<Item = (String, u32)> {
        (0..ENTRIES).map(|number| (format!("{number:04}"), number))
    }

    #[oprc::methods]
    impl Shelf {
        pub fn fill(&mut self) {
            self.stock.extend(entries());
        }

        /// Reads and changes some entries, and then iterates from both ends, like a `BTreeMap`.
        pub fn compare(&mut self) {
            let mut expected: BTreeMap<_, _> = entries().collect();
            for (key, number) in entries().step_by(99) {
                let read = format!("{:04}", number * 7 % ENTRIES);
                assert_eq!(self.stock.get(&read), expected.get(&read));
                assert_eq!(self.stock.remove(&key), expected.remove(&key));
                self.stock.insert(format!("{key}+"), 0);
                expected.insert(format!("{key}+"), 0);
            }

            // Each step whose number is a multiple of the period takes from the back.
            for period in [2, 1, 3, usize::MAX] {
                let (mut found, mut model) = (self.stock.iter(), expected.iter());
                for step in 1..=expected.len() + 1 {
                    let (found, model) = match step % period {
                        0 => (found.next_back(), model.next_back()),
                        _ => (found.next(), model.next()),
                    };
                    assert_eq!(found, model.map(|(key, value)| (key.as_str(), value)));
                }
            }
        }
    }

    #[test]
    fn iteration_merges_many_pages_with_the_read_and_changed_entries() {
        Shelf::at("a").fill();
        Shelf::at("a").compare();
    }
}
