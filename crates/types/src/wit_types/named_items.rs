//! The fields of a record or the cases of a type, which are found by name.

use std::ops::Deref;

use crate::loose_names;

/// Up to this number of items, a search compares each name. This is faster than a binary search,
/// and needs no index.
const LINEAR_SEARCH_MAX: usize = 8;

/// An item with a name that no other item of its type has.
pub trait Named {
    /// The name.
    fn name(&self) -> &str;
}

impl Named for String {
    fn name(&self) -> &str {
        self
    }
}

impl<T> Named for (String, T) {
    fn name(&self) -> &str {
        &self.0
    }
}

/// Items in their declared order, with an index of their names.
///
/// A component can declare an enum with 10,000 cases, and a call can pass millions of its values.
/// So a search must not compare every name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedItems<T> {
    items: Vec<T>,
    /// The positions in `items`, sorted by name. Empty up to [`LINEAR_SEARCH_MAX`] items.
    by_name: Vec<usize>,
    /// All positions, sorted so that the spellings of one name are neighbours.
    by_spelling: Vec<usize>,
    /// The name under which schemas publish the type that has these items, if that is known.
    pub(crate) type_name: Option<Box<str>>,
}

impl<T: Named> NamedItems<T> {
    /// Indexes `items`.
    pub fn new(items: Vec<T>) -> Self {
        let mut by_name: Vec<usize> = Vec::new();
        if items.len() > LINEAR_SEARCH_MAX {
            by_name.extend(0..items.len());
            by_name.sort_unstable_by_key(|&position| items[position].name());
        }
        let mut by_spelling: Vec<usize> = (0..items.len()).collect();
        by_spelling
            .sort_unstable_by(|&a, &b| loose_names::compare(items[a].name(), items[b].name()));
        Self {
            items,
            by_name,
            by_spelling,
            type_name: None,
        }
    }

    /// Returns the position of the item with this name, or else of the only one that it is a
    /// spelling of; see [`loose_names`].
    pub fn position_like(&self, name: &str) -> Option<usize> {
        self.position_of(name).or_else(|| {
            let name_at = |position: usize| self.items[position].name();
            let is_before = |at: &usize| loose_names::compare(name_at(*at), name).is_lt();
            let rest = &self.by_spelling[self.by_spelling.partition_point(is_before)..];
            loose_names::find(rest.iter().copied().take(2), name_at, name)
        })
    }

    /// Returns the position of the item with this name.
    pub fn position_of(&self, name: &str) -> Option<usize> {
        if self.items.len() <= LINEAR_SEARCH_MAX {
            return self.items.iter().position(|item| item.name() == name);
        }
        let found = self
            .by_name
            .binary_search_by(|&position| self.items[position].name().cmp(name));
        found.ok().map(|found| self.by_name[found])
    }
}

impl<T> NamedItems<(String, T)> {
    /// The values of the items in their order. The names cannot change, because they are indexed.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.items.iter_mut().map(|(_, value)| value)
    }
}

impl<T> Deref for NamedItems<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        &self.items
    }
}

impl<T: Named> FromIterator<T> for NamedItems<T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::new(items.into_iter().collect())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// An item that counts how often its name is read.
    struct Counted<'a> {
        name: String,
        reads: &'a Cell<usize>,
    }

    impl Named for Counted<'_> {
        fn name(&self) -> &str {
            self.reads.set(self.reads.get() + 1);
            &self.name
        }
    }

    #[test]
    fn items_are_found_with_and_without_an_index() {
        for count in [0, 1, LINEAR_SEARCH_MAX, LINEAR_SEARCH_MAX + 1, 1_000] {
            // in descending order, so that the order of the names differs from the declared one
            let names: NamedItems<String> = (0..count)
                .rev()
                .map(|number| format!("n{number:04}"))
                .collect();
            assert_eq!(
                names.by_name.is_empty(),
                count <= LINEAR_SEARCH_MAX,
                "{count}"
            );
            for (position, name) in names.iter().enumerate() {
                assert_eq!(names.position_of(name), Some(position), "{name} of {count}");
            }
            for unknown in ["", "n", "n00000", "z"] {
                assert_eq!(names.position_of(unknown), None, "{unknown} of {count}");
            }
        }
    }

    #[test]
    fn search_among_many_items_compares_few_names() {
        let reads = Cell::new(0);
        let items = (0..10_000).map(|number| Counted {
            name: number.to_string(),
            reads: &reads,
        });
        let items: NamedItems<Counted<'_>> = items.collect();
        for name in ["0", "4999", "9999", "unknown"] {
            reads.set(0);
            assert_eq!(items.position_of(name).is_some(), name != "unknown");
            assert!(
                reads.get() <= 20,
                "{} names were compared to find {name}",
                reads.get()
            );
        }
    }
}
