//! Ranges of field keys, and the collections that keys belong to.

use std::ops::Bound;

/// Ends the name of a collection in the keys of its entries, as in `stock/apple`.
pub const COLLECTION_SEPARATOR: char = '/';

/// The name of the collection that has the field with this key: all before the first `/`. Hidden
/// records, whose keys begin with a control character, belong to none.
pub fn collection_of(key: &str) -> Option<&str> {
    let (name, _) = key.split_once(COLLECTION_SEPARATOR)?;
    (!name.starts_with(char::is_control)).then_some(name)
}

/// Consecutive keys, and the direction in which a scan visits them. Keys are ordered by their
/// bytes. Each method that takes a key narrows the range.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    /// No key is less than this one.
    start: String,
    /// All keys are less than this one.
    end: Option<String>,
    is_reversed: bool,
}

impl KeyRange {
    /// All keys, in ascending order.
    pub const ALL: Self = Self {
        start: String::new(),
        end: None,
        is_reversed: false,
    };

    /// The keys that begin with `prefix`, in ascending order.
    pub fn with_prefix(prefix: &str) -> Self {
        Self {
            start: prefix.to_owned(),
            end: prefix_end(prefix),
            is_reversed: false,
        }
    }

    /// The keys of the entries of a collection, in ascending order.
    pub fn of_collection(name: &str) -> Self {
        Self::with_prefix(&format!("{name}{COLLECTION_SEPARATOR}"))
    }

    /// Leaves out the keys that are less than `key`.
    #[must_use]
    pub fn starting_at(mut self, key: &str) -> Self {
        if key > self.start.as_str() {
            key.clone_into(&mut self.start);
        }
        self
    }

    /// Leaves out the keys up to and including `key`.
    #[must_use]
    pub fn after(self, key: &str) -> Self {
        self.starting_at(&successor(key))
    }

    /// Leaves out the keys from `key` on.
    #[must_use]
    pub fn before(mut self, key: &str) -> Self {
        if self.end.as_deref().is_none_or(|end| key < end) {
            self.end = Some(key.to_owned());
        }
        self
    }

    /// Sets whether a scan begins with the greatest key.
    #[must_use]
    pub fn reversed(self, is_reversed: bool) -> Self {
        Self {
            is_reversed,
            ..self
        }
    }

    /// Whether a scan begins with the greatest key.
    pub fn is_reversed(&self) -> bool {
        self.is_reversed
    }

    /// The least key that the range can contain.
    pub fn start(&self) -> &str {
        &self.start
    }

    /// The least key that is greater than all of the range; `None` if there is none.
    pub fn end(&self) -> Option<&str> {
        self.end.as_deref()
    }

    /// Whether no key can be in the range.
    pub fn is_empty(&self) -> bool {
        self.end().is_some_and(|end| end <= self.start())
    }

    /// Whether the range has this key.
    pub fn contains(&self, key: &str) -> bool {
        key >= self.start() && self.end().is_none_or(|end| key < end)
    }

    /// The bounds for `BTreeMap::range`. The start never exceeds the end, as it demands.
    pub fn bounds(&self) -> (Bound<&str>, Bound<&str>) {
        let end = self.end().map(|end| end.max(self.start()));
        (
            Bound::Included(self.start()),
            end.map_or(Bound::Unbounded, Bound::Excluded),
        )
    }

    /// Puts items that are in ascending order into the order of the scan.
    pub fn in_order<I: DoubleEndedIterator>(
        &self,
        mut items: I,
    ) -> impl Iterator<Item = I::Item> + use<I> {
        let next = if self.is_reversed {
            I::next_back
        } else {
            I::next
        };
        std::iter::from_fn(move || next(&mut items))
    }

    /// The part that a scan has visited when it has passed `key`, and the rest.
    pub fn split_behind(&self, key: &str) -> (Self, Self) {
        if self.is_reversed {
            self.split_at(key)
        } else {
            self.split_at(&successor(key))
        }
    }

    /// The same when it has passed all entries of a collection.
    pub fn split_behind_collection(&self, name: &str) -> (Self, Self) {
        let entries = Self::of_collection(name);
        let end = entries.end().filter(|_| !self.is_reversed);
        self.split_at(end.unwrap_or(entries.start()))
    }

    fn split_at(&self, boundary: &str) -> (Self, Self) {
        let lower = self.clone().before(boundary);
        let upper = self.clone().starting_at(boundary);
        if self.is_reversed {
            (upper, lower)
        } else {
            (lower, upper)
        }
    }
}

/// The least text that is greater than `key`.
fn successor(key: &str) -> String {
    format!("{key}\0")
}

/// The least text that is greater than all that begin with `prefix`; `None` if there is none. UTF-8
/// keeps the order of characters.
fn prefix_end(prefix: &str) -> Option<String> {
    let mut end = prefix.trim_end_matches(char::MAX).to_owned();
    let last = end.pop()?;
    end.extend((last..=char::MAX).nth(1));
    Some(end)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// With the characters around the surrogates, and the last one.
    const TEXT: &str = "[a/\u{d7ff}\u{e000}\u{10ffff}]{0,3}";

    proptest! {
        #[test]
        fn range_of_a_prefix_has_the_keys_that_begin_with_it(prefix in TEXT, key in TEXT) {
            let range = KeyRange::with_prefix(&prefix);
            prop_assert_eq!(range.contains(&key), key.starts_with(&prefix));
        }

        #[test]
        fn rest_of_a_scan_has_the_keys_behind_its_position(
            position in TEXT, key in TEXT, is_reversed in any::<bool>(),
        ) {
            let (visited, rest) = KeyRange::ALL.reversed(is_reversed).split_behind(&position);
            let is_behind = if is_reversed { key < position } else { key > position };
            prop_assert_eq!((visited.contains(&key), rest.contains(&key)), (!is_behind, is_behind));
        }
    }
}
