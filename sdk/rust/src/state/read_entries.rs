//! The entries that a map has loaded. Adding one keeps the references to the others valid.
//!
//! An iteration loads its entries in ascending or descending order. Such an entry is appended to a
//! sorted list, which takes one comparison instead of two searches in a tree.

use std::cmp::Ordering;

use elsa::{FrozenBTreeMap, FrozenVec};

/// A key, and its value until [`ReadEntries::take`] removes that.
type Entry<T> = (String, Option<T>);

/// Each key is in one of the three collections.
pub(super) struct ReadEntries<T> {
    ascending: SortedList<T>,
    descending: SortedList<T>,
    others: FrozenBTreeMap<String, Box<Entry<T>>>,
}

struct SortedList<T> {
    entries: FrozenVec<Box<Entry<T>>>,
    /// How each key compares with the key before it.
    order: Ordering,
}

impl<T> SortedList<T> {
    fn new(order: Ordering) -> Self {
        let entries = FrozenVec::new();
        Self { entries, order }
    }

    /// Whether `key` belongs behind all entries.
    fn can_append(&self, key: &str) -> bool {
        let last = self.entries.last();
        last.is_none_or(|(last, _)| key.cmp(last) == self.order)
    }

    fn position(&self, key: &str) -> Option<usize> {
        if self.can_append(key) {
            return None;
        }
        let position = (self.entries).partition_point(|(other, _)| key.cmp(other) == self.order);
        (self.entries.get(position)?.0 == key).then_some(position)
    }

    fn get(&self, key: &str) -> Option<&Entry<T>> {
        self.entries.get(self.position(key)?)
    }

    fn get_mut(&mut self, key: &str) -> Option<&mut Box<Entry<T>>> {
        let position = self.position(key)?;
        self.entries.as_mut().get_mut(position)
    }
}

impl<T> ReadEntries<T> {
    pub(super) fn new() -> Self {
        Self {
            ascending: SortedList::new(Ordering::Greater),
            descending: SortedList::new(Ordering::Less),
            others: FrozenBTreeMap::new(),
        }
    }

    /// Returns the key and the value of an entry.
    pub(super) fn get(&self, key: &str) -> Option<(&str, &T)> {
        let listed = self.ascending.get(key).or_else(|| self.descending.get(key));
        let (key, value) = listed.or_else(|| self.others.get(key))?;
        Some((key, value.as_ref()?))
    }

    /// Adds an entry, and returns it. Its key must not have been added before.
    pub(super) fn insert(&self, key: String, value: T) -> (&str, &T) {
        let entry = Box::new((key, Some(value)));
        let mut lists = [&self.ascending, &self.descending].into_iter();
        let (key, value) = match lists.find(|list| list.can_append(&entry.0)) {
            Some(list) => list.entries.push_get(entry),
            None => self.others.insert(entry.0.clone(), entry),
        };
        (key, value.as_ref().expect("the key is new"))
    }

    /// Removes an entry, and returns its value.
    pub(super) fn take(&mut self, key: &str) -> Option<T> {
        let entry = (self.ascending.get_mut(key))
            .or_else(|| self.descending.get_mut(key))
            .or_else(|| self.others.as_mut().get_mut(key));
        entry?.1.take()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_found_in_whatever_order_they_were_added() {
        const KEYS: usize = 31;
        // The steps 1 and 30 ascend and descend, and the others jump.
        for step in 1..KEYS {
            let mut entries = ReadEntries::new();
            let key = |number: usize| format!("{:02}", (7 + number * step) % KEYS);
            for number in 0..KEYS {
                assert_eq!(entries.get(&key(number)), None);
                entries.insert(key(number), number);
            }
            for number in 0..KEYS {
                let key = key(number);
                assert_eq!(entries.get(&key), Some((key.as_str(), &number)));
                assert_eq!(entries.take(&key), Some(number));
                assert_eq!(entries.get(&key), None);
            }
        }
    }
}
