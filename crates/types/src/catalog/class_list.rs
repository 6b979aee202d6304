//! The deployed classes of one revision of the catalog. Revisions share the classes that they have
//! in common.

use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

use super::class::Class;

/// A larger chunk is split. A change copies the pointers of one chunk, and a clone one pointer for
/// each chunk.
const CHUNK_CLASSES_MAX: usize = 128;

/// Sorted by name, and never empty.
type Chunk = Arc<Vec<Arc<Class>>>;

/// Classes, sorted by name. A clone copies no class.
#[derive(Clone, Default)]
pub struct ClassList {
    chunks: Vec<Chunk>,
}

/// The difference between two lists. Both parts are sorted by name.
#[derive(Debug, Default)]
pub struct ClassChanges<'l> {
    /// The classes of the earlier list that were removed or replaced.
    pub old: Vec<&'l Arc<Class>>,
    /// The classes of the later list that were added, or that replace others.
    pub new: Vec<&'l Arc<Class>>,
}

impl ClassList {
    /// The number of classes.
    pub fn len(&self) -> usize {
        self.chunks.iter().map(|chunk| chunk.len()).sum()
    }

    /// Whether there is no class.
    pub fn is_empty(&self) -> bool {
        self.chunks.is_empty()
    }

    /// The class with this name.
    pub fn get(&self, name: &str) -> Option<&Arc<Class>> {
        let chunk = self.chunks.get(self.chunk_of(name))?;
        search(chunk, name).ok().map(|at| &chunk[at])
    }

    /// All classes.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Class>> {
        self.chunks.iter().flat_map(|chunk| chunk.iter())
    }

    /// The classes whose names are not less than `name`.
    pub fn starting_at<'l>(&'l self, name: &'l str) -> impl Iterator<Item = &'l Arc<Class>> {
        let chunks = self.chunks[self.chunk_of(name)..].iter();
        let classes = chunks.flat_map(|chunk| chunk.iter());
        classes.skip_while(move |class| class.name.as_str() < name)
    }

    /// Adds a class, or replaces the one with its name.
    pub fn put(&mut self, class: Arc<Class>) {
        let last = self.chunks.len().saturating_sub(1);
        let position = self.chunk_of(&class.name).min(last);
        let Some(chunk) = self.chunks.get_mut(position).map(Arc::make_mut) else {
            return self.chunks.push(Arc::new(vec![class]));
        };
        match search(chunk, &class.name) {
            Ok(at) => chunk[at] = class,
            Err(at) => chunk.insert(at, class),
        }
        if chunk.len() > CHUNK_CLASSES_MAX {
            let second = chunk.split_off(CHUNK_CLASSES_MAX / 2);
            self.chunks.insert(position + 1, Arc::new(second));
        }
    }

    /// Removes the class with this name, and returns it.
    pub fn remove(&mut self, name: &str) -> Option<Arc<Class>> {
        let position = self.chunk_of(name);
        let chunk = self.chunks.get_mut(position)?;
        let at = search(chunk, name).ok()?;
        let removed = Arc::make_mut(chunk).remove(at);
        if chunk.is_empty() {
            self.chunks.remove(position);
        }
        Some(removed)
    }

    /// The classes that this list does not share with `before`. It skips shared chunks, so readers
    /// of the catalog can follow each change. Equal classes count as changed if they are separate
    /// copies, such as after a snapshot.
    pub fn changes_since<'l>(&'l self, before: &'l Self) -> ClassChanges<'l> {
        let mut changes = ClassChanges::default();
        let mut old = Cursor::new(before);
        let mut new = Cursor::new(self);
        loop {
            let order = match (old.rest(), new.rest()) {
                ([], []) => return changes,
                (_, []) => Ordering::Less,
                ([], _) => Ordering::Greater,
                (one, other) if std::ptr::eq(one, other) => {
                    old.take(one.len());
                    new.take(other.len());
                    continue;
                }
                ([one, ..], [other, ..]) if Arc::ptr_eq(one, other) => {
                    old.take(1);
                    new.take(1);
                    continue;
                }
                ([one, ..], [other, ..]) => one.name.cmp(&other.name),
            };
            if order.is_le() {
                changes.old.extend(old.take(1));
            }
            if order.is_ge() {
                changes.new.extend(new.take(1));
            }
        }
    }

    /// Replaces each class by that of `known` if they are equal, so that both lists keep one copy.
    pub fn share_with(&mut self, known: &Self) {
        let copies = self.clone();
        for class in copies.changes_since(known).new {
            if let Some(equal) = known.get(&class.name).filter(|other| *other == class) {
                self.put(Arc::clone(equal));
            }
        }
    }

    /// The position of the first chunk whose last name is not less than `name`.
    fn chunk_of(&self, name: &str) -> usize {
        let is_before = |last: &Arc<Class>| last.name.as_str() < name;
        self.chunks
            .partition_point(|chunk| chunk.last().is_some_and(is_before))
    }
}

fn search(chunk: &[Arc<Class>], name: &str) -> Result<usize, usize> {
    chunk.binary_search_by(|class| class.name.as_str().cmp(name))
}

/// A position in a list.
struct Cursor<'l> {
    in_chunk: &'l [Arc<Class>],
    later_chunks: std::slice::Iter<'l, Chunk>,
}

impl<'l> Cursor<'l> {
    fn new(list: &'l ClassList) -> Self {
        Self {
            in_chunk: &[],
            later_chunks: list.chunks.iter(),
        }
    }

    /// The classes up to the end of the current chunk. Empty at the end of the list.
    fn rest(&mut self) -> &'l [Arc<Class>] {
        if self.in_chunk.is_empty()
            && let Some(next) = self.later_chunks.next()
        {
            self.in_chunk = next;
        }
        self.in_chunk
    }

    /// Passes the first classes of [`Self::rest`], and returns them.
    fn take(&mut self, count: usize) -> &'l [Arc<Class>] {
        let (taken, rest) = self.in_chunk.split_at(count);
        self.in_chunk = rest;
        taken
    }
}

impl<C: Into<Arc<Class>>> Extend<C> for ClassList {
    fn extend<I: IntoIterator<Item = C>>(&mut self, classes: I) {
        for class in classes {
            self.put(class.into());
        }
    }
}

impl<C: Into<Arc<Class>>> FromIterator<C> for ClassList {
    fn from_iter<I: IntoIterator<Item = C>>(classes: I) -> Self {
        let mut list = Self::default();
        list.extend(classes);
        list
    }
}

impl<const N: usize> From<[Class; N]> for ClassList {
    fn from(classes: [Class; N]) -> Self {
        classes.into_iter().collect()
    }
}

impl PartialEq for ClassList {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl fmt::Debug for ClassList {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn class(number: usize, revision: u64) -> Arc<Class> {
        Arc::new(Class {
            name: format!("C{number:05}"),
            revision,
            ..Class::default()
        })
    }

    #[test]
    fn change_copies_the_pointers_of_one_chunk() {
        let before: ClassList = (0..10_000).map(|number| class(number, 1)).collect();
        let mut after = before.clone();
        after.put(class(5_000, 2));
        let copied = before.iter().filter(|class| Arc::strong_count(class) > 1);
        assert!(copied.count() < CHUNK_CLASSES_MAX);
        assert!(after.chunks.len() <= 2 * 10_000 / CHUNK_CLASSES_MAX);
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        /// Each round puts or removes runs of classes, which are long enough to split and to empty
        /// chunks.
        #[test]
        fn list_and_its_changes_agree_with_a_map(
            rounds in prop::collection::vec(prop::collection::vec((0..400_usize, 1..200_usize, any::<bool>()), 0..3), 1..8),
        ) {
            let mut list = ClassList::default();
            let mut map = BTreeMap::new();
            for (revision, runs) in (1..).zip(rounds) {
                let list_before = list.clone();
                let map_before = map.clone();
                for (first, count, is_put) in runs {
                    for class in (first..first + count).map(|number| class(number, revision)) {
                        if is_put {
                            map.insert(class.name.clone(), class.clone());
                            list.put(class);
                        } else {
                            prop_assert_eq!(list.remove(&class.name), map.remove(&class.name));
                        }
                    }
                }
                prop_assert!(list.iter().eq(map.values()) && list_before.iter().eq(map_before.values()));
                prop_assert_eq!((list.len(), list.is_empty()), (map.len(), map.is_empty()));
                for name in (0..650).step_by(7).map(|number| class(number, 0).name.clone()) {
                    prop_assert_eq!(list.get(&name), map.get(&name));
                    let next = map.range(name.clone()..).next().map(|(_, class)| class);
                    prop_assert_eq!(list.starting_at(&name).next(), next);
                }
                let changes = list.changes_since(&list_before);
                let old = map_before.values().filter(|class| map.get(&class.name) != Some(class));
                let new = map.values().filter(|class| class.revision == revision);
                prop_assert!(old.eq(changes.old) && new.eq(changes.new));
            }
        }
    }

    #[test]
    fn equal_copies_are_shared_with_the_known_list() {
        let named = |name: &str, version| Class {
            name: name.to_owned(),
            version,
            ..Class::default()
        };
        let known = ClassList::from([named("A", 1), named("B", 1), named("C", 1)]);
        let read = ClassList::from([named("B", 1), named("C", 2), named("D", 1)]);
        let mut shared = read.clone();
        shared.share_with(&known);
        assert_eq!(shared, read);
        let copies = shared.changes_since(&known).new;
        let listed: Vec<&str> = copies.iter().map(|class| class.name.as_str()).collect();
        assert_eq!(listed, ["C", "D"]);
    }
}
