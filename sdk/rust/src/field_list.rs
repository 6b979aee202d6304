//! Lists with one field for each element.

use std::ops::Range;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::FieldMap;

/// Key of `[start, end]`: the position of the first element, and that after the last one. An empty
/// list has no such entry.
const BOUNDS: &str = "bounds";

/// A list with one field for each element, and the methods of a `VecDeque`. Adding or removing an
/// element at either end writes two fields, whatever the length.
pub struct FieldList<T> {
    /// The key of an element is its position, which never changes and can be negative.
    pub(crate) elements: FieldMap<T>,
    bounds: FieldMap<[i64; 2]>,
}

impl<T: Serialize + DeserializeOwned> FieldList<T> {
    /// The list in the fields whose keys begin with `name/`.
    pub const fn new(name: &'static str) -> Self {
        Self {
            elements: FieldMap::new(name),
            bounds: FieldMap::new(name),
        }
    }

    /// Returns the number of elements.
    #[track_caller]
    pub fn len(&self) -> usize {
        self.positions().count()
    }

    /// Returns whether the list has no elements.
    #[track_caller]
    pub fn is_empty(&self) -> bool {
        self.positions().is_empty()
    }

    /// Returns an element, or none if there is none with this index.
    #[track_caller]
    pub fn get(&self, index: usize) -> Option<T> {
        self.elements.get(&self.positions().nth(index)?.to_string())
    }

    /// Replaces an element.
    ///
    /// # Panics
    /// If there is none with this index. This ends the call.
    #[track_caller]
    pub fn set(&self, index: usize, value: &T) {
        let Some(position) = self.positions().nth(index) else {
            let length = self.len();
            panic!("cannot set the element {index} of a list with the length {length}");
        };
        self.elements.insert(&position.to_string(), value);
    }

    /// Adds a last element.
    #[track_caller]
    pub fn push_back(&self, value: &T) {
        let Range { start, end } = self.positions();
        self.elements.insert(&end.to_string(), value);
        self.set_positions(start..end + 1);
    }

    /// Adds a first element.
    #[track_caller]
    pub fn push_front(&self, value: &T) {
        let Range { start, end } = self.positions();
        self.elements.insert(&(start - 1).to_string(), value);
        self.set_positions(start - 1..end);
    }

    /// Removes and returns the last element; none if the list is empty.
    #[track_caller]
    pub fn pop_back(&self) -> Option<T> {
        self.pop(Range::next_back)
    }

    /// Removes and returns the first element; none if the list is empty.
    #[track_caller]
    pub fn pop_front(&self) -> Option<T> {
        self.pop(Range::next)
    }

    /// Removes all elements.
    #[track_caller]
    pub fn clear(&self) {
        self.elements.clear();
    }

    /// Returns the elements from the first to the last. It reads each one when it gets there, and
    /// skips removed ones.
    #[track_caller]
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = T> {
        self.positions()
            .filter_map(|position| self.elements.get(&position.to_string()))
    }

    #[track_caller]
    fn pop(&self, take: fn(&mut Range<i64>) -> Option<i64>) -> Option<T> {
        let mut positions = self.positions();
        let key = take(&mut positions)?.to_string();
        self.set_positions(positions);
        let value = self.elements.get(&key);
        self.elements.remove(&key);
        value
    }

    #[track_caller]
    fn positions(&self) -> Range<i64> {
        let [start, end] = self.bounds.get(BOUNDS).unwrap_or_default();
        start..end
    }

    fn set_positions(&self, Range { start, end }: Range<i64>) {
        if start == end {
            self.bounds.remove(BOUNDS);
        } else {
            self.bounds.insert(BOUNDS, &[start, end]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage;

    const QUEUE: FieldList<char> = FieldList::new("queue");

    fn stored() -> Vec<String> {
        let fields = storage::list("", "", 100).items.into_iter();
        fields
            .map(|field| format!("{}={}", field.key, String::from_utf8_lossy(&field.value)))
            .collect()
    }

    /// The SDKs for TypeScript and Python have the same test.
    #[test]
    fn list_has_the_layout_of_all_languages() {
        QUEUE.push_back(&'b');
        QUEUE.push_front(&'a');
        assert_eq!(
            stored(),
            ["queue/-1=\"a\"", "queue/0=\"b\"", "queue/bounds=[-1,1]"]
        );
        assert_eq!(QUEUE.pop_back(), Some('b'));
        assert_eq!(QUEUE.pop_front(), Some('a'));
        assert_eq!((QUEUE.pop_back(), QUEUE.pop_front()), (None, None));
        assert!(QUEUE.is_empty() && stored().is_empty());
    }

    #[test]
    fn indexes_begin_at_the_first_element() {
        for letter in ('a'..='l').rev() {
            QUEUE.push_front(&letter);
        }
        QUEUE.set(11, &'z');
        assert_eq!(QUEUE.len(), 12);
        assert_eq!(QUEUE.get(0), Some('a'));
        assert_eq!((QUEUE.get(11), QUEUE.get(12)), (Some('z'), None));
        assert_eq!(QUEUE.iter().collect::<String>(), "abcdefghijkz");
        assert_eq!(QUEUE.iter().next_back(), Some('z'));
    }

    #[test]
    #[should_panic(expected = "the element 1 of a list with the length 1")]
    fn element_after_the_last_cannot_be_set() {
        QUEUE.push_back(&'a');
        QUEUE.set(1, &'b');
    }
}
