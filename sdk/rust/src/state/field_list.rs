//! Lists with one field for each element.

use std::ops::{Bound, Range, RangeBounds};
use std::{fmt, iter, mem};

use schemars::{Schema, SchemaGenerator};

use super::changes::Changes;
use super::field_map::{CHECKED_ENTRIES, FieldMap};
use super::storage::Baseline;
use super::stored::{SecondDefault, Stored};
use crate::value::Value;

/// Key of `[start, end]`: the position of the first element, and that after the last one. An empty
/// list has no such entry.
const BOUNDS: &str = "bounds";

/// A list with the methods of a `VecDeque`. A call pays only for the elements that it uses, because
/// each has a field of its own. Adding or removing one at either end writes two fields.
pub struct FieldList<T> {
    /// The key of an element is its position, which never changes and can be negative.
    elements: FieldMap<T>,
    bounds: FieldMap<[i64; 2]>,
}

impl<T> Default for FieldList<T> {
    fn default() -> Self {
        Self {
            elements: FieldMap::default(),
            bounds: FieldMap::default(),
        }
    }
}

impl<T: Value> FieldList<T> {
    /// An empty list.
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the number of elements.
    pub fn len(&self) -> usize {
        self.positions().count()
    }

    /// Returns whether the list has no elements.
    pub fn is_empty(&self) -> bool {
        self.positions().is_empty()
    }

    /// Returns an element; none if there is none with this index.
    #[must_use]
    pub fn get(&self, index: usize) -> Option<&T> {
        self.at(self.positions().nth(index)?)
    }

    /// Like [`Self::get`], to change the element.
    pub fn get_mut(&mut self, index: usize) -> Option<&mut T> {
        let position = self.positions().nth(index)?;
        self.elements.get_mut(&position.to_string())
    }

    /// Returns the first element; none if the list is empty.
    pub fn front(&self) -> Option<&T> {
        self.get(0)
    }

    /// Returns the last element; none if the list is empty.
    pub fn back(&self) -> Option<&T> {
        self.at(self.positions().next_back()?)
    }

    /// Adds a last element.
    pub fn push_back(&mut self, value: T) {
        let Range { start, end } = self.positions();
        self.elements.insert(end.to_string(), value);
        self.set_positions(start..end + 1);
    }

    /// Adds a first element.
    pub fn push_front(&mut self, value: T) {
        let Range { start, end } = self.positions();
        self.elements.insert((start - 1).to_string(), value);
        self.set_positions(start - 1..end);
    }

    /// Removes and returns the last element; none if the list is empty.
    pub fn pop_back(&mut self) -> Option<T> {
        self.pop(Range::next_back)
    }

    /// Removes and returns the first element; none if the list is empty.
    pub fn pop_front(&mut self) -> Option<T> {
        self.pop(Range::next)
    }

    /// Removes all elements, at a cost that does not grow with their number.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Returns the elements from the first to the last. It loads each one when it gets there, and
    /// none that `skip` or `nth` passes.
    pub fn iter(&self) -> Iter<'_, T> {
        Iter {
            list: self,
            positions: self.positions(),
        }
    }

    /// Like [`Self::iter`], for a range of indexes. Those beyond the list are left out.
    pub fn range(&self, indexes: impl RangeBounds<usize>) -> Iter<'_, T> {
        let all = self.positions();
        let position = |index: usize| all.clone().nth(index).unwrap_or(all.end);
        let start = match indexes.start_bound() {
            Bound::Included(index) => position(*index),
            Bound::Excluded(index) => position(index.saturating_add(1)),
            Bound::Unbounded => all.start,
        };
        let end = match indexes.end_bound() {
            Bound::Included(index) => position(index.saturating_add(1)),
            Bound::Excluded(index) => position(*index),
            Bound::Unbounded => all.end,
        };
        Iter {
            list: self,
            positions: start..end,
        }
    }

    fn at(&self, position: i64) -> Option<&T> {
        self.elements.get(&position.to_string())
    }

    fn pop(&mut self, take: fn(&mut Range<i64>) -> Option<i64>) -> Option<T> {
        let mut positions = self.positions();
        let position = take(&mut positions)?;
        self.set_positions(positions);
        self.elements.remove(&position.to_string())
    }

    fn positions(&self) -> Range<i64> {
        let [start, end] = self.bounds.get(BOUNDS).copied().unwrap_or_default();
        start..end
    }

    fn set_positions(&mut self, Range { start, end }: Range<i64>) {
        if start == end {
            self.bounds.remove(BOUNDS);
        } else {
            self.bounds.insert(BOUNDS, [start, end]);
        }
    }
}

/// The elements of a [`FieldList`]. It skips those whose fields a client has deleted.
pub struct Iter<'l, T> {
    list: &'l FieldList<T>,
    positions: Range<i64>,
}

impl<'l, T: Value> Iterator for Iter<'l, T> {
    type Item = &'l T;

    fn next(&mut self) -> Option<&'l T> {
        self.positions.find_map(|position| self.list.at(position))
    }

    fn nth(&mut self, skipped: usize) -> Option<&'l T> {
        let position = self.positions.nth(skipped)?;
        self.list.at(position).or_else(|| self.next())
    }
}

impl<T: Value> DoubleEndedIterator for Iter<'_, T> {
    fn next_back(&mut self) -> Option<Self::Item> {
        let mut positions = self.positions.by_ref().rev();
        positions.find_map(|position| self.list.at(position))
    }

    fn nth_back(&mut self, skipped: usize) -> Option<Self::Item> {
        let position = self.positions.nth_back(skipped)?;
        self.list.at(position).or_else(|| self.next_back())
    }
}

impl<T: Value> Extend<T> for FieldList<T> {
    fn extend<I: IntoIterator<Item = T>>(&mut self, elements: I) {
        for element in elements {
            self.push_back(element);
        }
    }
}

impl<T: Value> FromIterator<T> for FieldList<T> {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        let mut list = Self::new();
        list.extend(elements);
        list
    }
}

impl<'l, T: Value> IntoIterator for &'l FieldList<T> {
    type Item = &'l T;
    type IntoIter = Iter<'l, T>;

    fn into_iter(self) -> Iter<'l, T> {
        self.iter()
    }
}

impl<T: Value> IntoIterator for FieldList<T> {
    type Item = T;
    type IntoIter = std::vec::IntoIter<T>;

    fn into_iter(mut self) -> Self::IntoIter {
        let popped = iter::from_fn(|| (!self.is_empty()).then(|| self.pop_front()));
        Vec::from_iter(popped.flatten()).into_iter()
    }
}

impl<T: Value + fmt::Debug> fmt::Debug for FieldList<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self).finish()
    }
}

#[diagnostic::do_not_recommend]
impl<T: Value + Sync> Stored for FieldList<T> {
    fn load(&mut self, key: &'static str, second: Option<SecondDefault>) -> bool {
        self.elements.load(key, second);
        self.bounds.load(key, None)
    }

    fn detach_unless(&mut self, key: &str) {
        if self.elements.has_moved_to(key) {
            *self = mem::take(self).into_iter().collect();
        }
    }

    fn save(&mut self, key: &str, _: Option<&Baseline>) {
        // If the list is replaced, this also deletes the old bounds.
        self.elements.save(key, None);
        self.bounds.save_changes(key);
    }

    fn collect_changes(&self, key: &str, _: Option<&Baseline>, changes: &mut Changes) {
        self.elements.collect_changes(key, None, changes);
        self.bounds.collect_changes(key, None, changes);
    }

    fn check(&self) {
        self.iter().take(CHECKED_ENTRIES).for_each(drop);
    }

    fn suffix(&self) -> &'static str {
        "/#"
    }

    fn schema(&self, generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}
