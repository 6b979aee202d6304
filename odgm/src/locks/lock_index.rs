//! What is known of a group's durable turns without the database.
//!
//! `apply` decides by this index, so it must equal the stored turns before each entry. Entries change these only by
//! `put_lock`, which stages the change; the applier publishes it before the next entry. Snapshots and restores write a new replica
//! generation, and the index is loaded whenever a generation comes into use. Splits of logs change no durable turn.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::{Mutex, RwLock};

use super::apply::{LockHeader, LockTotals, ObjectLock};
use crate::messaging::apply::ReadyKey;

/// Number, size, age, objects and messages of a group's durable turns.
#[derive(Default)]
pub(crate) struct LockIndex {
    /// Whether there are any. Most commits need only this.
    is_used: AtomicBool,
    held: RwLock<LockRecords>,
    /// Changes of the entry that is being applied.
    staged: Mutex<Vec<StagedChange>>,
}

/// The durable turn of an object before and after the entry that is being applied.
struct StagedChange {
    class: u64,
    object: String,
    before: Option<ObjectLock>,
    after: Option<ObjectLock>,
}

#[derive(Default)]
struct LockRecords {
    totals: LockTotals,
    /// The same for each class that has durable turns.
    by_class: HashMap<u64, LockTotals>,
    /// The locked objects, by class and id, with the headers of their turns. The database reads a turn of up to 16 MiB even to
    /// find its key.
    objects: BTreeMap<(u64, String), LockHeader>,
    /// The messages that durable turns were run for.
    messages: HashSet<ReadyKey>,
    /// The same as `objects`, each after the invocation id of its turn. The objects of a transaction all have its id.
    invocations: BTreeSet<(String, u64, String)>,
    /// When the durable turns began, and how many at each time.
    begun: BTreeMap<u64, u64>,
}

impl LockIndex {
    /// Like [`Self::replace`], but not before [`Self::publish`]. A reader that does not see a lock any longer must see
    /// what its last commit has changed.
    pub(crate) fn stage(
        &self,
        class: u64,
        object: &str,
        before: Option<ObjectLock>,
        after: Option<ObjectLock>,
    ) {
        self.staged.lock().push(StagedChange {
            class,
            object: object.to_owned(),
            before,
            after,
        });
    }

    /// Shows the staged changes, once they are stored.
    pub(crate) fn publish(&self) {
        for StagedChange {
            class,
            object,
            before,
            after,
        } in self.staged.lock().drain(..)
        {
            self.replace(class, &object, before.as_ref(), after.as_ref());
        }
    }

    /// Replaces the durable turn of an object by another one. `None` stands for no turn.
    pub(crate) fn replace(
        &self,
        class: u64,
        object: &str,
        before: Option<&ObjectLock>,
        after: Option<&ObjectLock>,
    ) {
        let mut held = self.held.write();
        held.replace(class, before, after);
        let id = (class, object.to_owned());
        match after {
            Some(after) => held.objects.insert(id, LockHeader::of(after)),
            None => held.objects.remove(&id),
        };
        let key = |turn: &ObjectLock| (turn.invocation.clone(), class, object.to_owned());
        if let Some(before) = before {
            held.invocations.remove(&key(before));
        }
        held.invocations.extend(after.map(key));
        self.is_used.store(held.totals.turns > 0, Ordering::Release);
    }

    /// Takes over the content of another index.
    pub(crate) fn reset(&self, index: Self) {
        self.staged.lock().clear(); // An entry that has failed leaves its changes.
        let mut held = self.held.write();
        *held = index.held.into_inner();
        self.is_used.store(held.totals.turns > 0, Ordering::Release);
    }

    pub(super) fn has_any(&self) -> bool {
        self.is_used.load(Ordering::Acquire)
    }

    pub(super) fn has_message(&self, key: ReadyKey) -> bool {
        self.has_any() && self.held.read().messages.contains(&key)
    }

    pub(super) fn has_object(&self, class: u64, object: &str) -> bool {
        if !self.has_any() {
            return false;
        }
        let key = (class, object.to_owned());
        self.held.read().objects.contains_key(&key)
    }

    pub(super) fn header(&self, class: u64, object: &str) -> Option<LockHeader> {
        if !self.has_any() {
            return None;
        }
        let key = (class, object.to_owned());
        self.held.read().objects.get(&key).cloned()
    }

    /// The size of the turn that holds an object; 0 if there is none.
    pub(crate) fn turn_bytes(&self, class: u64, object: &str) -> usize {
        self.header(class, object).map_or(0, |held| held.turn_bytes)
    }

    pub(crate) fn objects(
        &self,
        after: Option<&(u64, String)>,
        limit: usize,
    ) -> Vec<(u64, String)> {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let held = self.held.read();
        let following = held.objects.range((start, Bound::Unbounded));
        following.take(limit).map(|(id, _)| id.clone()).collect()
    }

    pub(super) fn objects_of(&self, invocation: &str) -> Vec<(u64, String)> {
        let first = (invocation.to_owned(), 0, String::new());
        let held = self.held.read();
        held.invocations
            .range(first..)
            .take_while(|(other, ..)| other == invocation)
            .map(|(_, class, object)| (*class, object.clone()))
            .collect()
    }

    pub(crate) fn totals(&self) -> LockTotals {
        self.held.read().totals
    }

    pub(super) fn class_totals(&self, class: u64) -> LockTotals {
        self.held
            .read()
            .by_class
            .get(&class)
            .copied()
            .unwrap_or_default()
    }

    /// When the oldest durable turn began.
    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.held
            .read()
            .begun
            .first_key_value()
            .map(|(begun_ms, _)| *begun_ms)
    }
}

impl LockRecords {
    fn replace(&mut self, class: u64, before: Option<&ObjectLock>, after: Option<&ObjectLock>) {
        self.totals.replace(before, after);
        let of_class = self.by_class.entry(class).or_default();
        of_class.replace(before, after);
        if of_class.turns == 0 {
            self.by_class.remove(&class);
        }
        if let Some(message) = before.and_then(|turn| turn.message) {
            self.messages.remove(&message);
        }
        self.messages.extend(after.and_then(|turn| turn.message));
        if let Some(after) = after {
            *self.begun.entry(after.begun_ms).or_default() += 1;
        }
        let Some(before) = before else { return };
        if let Some(count) = self.begun.get_mut(&before.begun_ms) {
            *count -= 1;
            if *count == 0 {
                self.begun.remove(&before.begun_ms);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn staged_changes_are_seen_when_they_are_published() {
        let held = ObjectLock {
            id: 1,
            ..ObjectLock::default()
        };
        let index = LockIndex::default();
        index.stage(1, "o", None, Some(held.clone()));
        assert!(!index.has_any());
        index.publish();
        assert!(index.has_any());
        index.stage(1, "o", Some(held), None);
        assert!(index.has_any());
        index.publish();
        assert!(!index.has_any());
    }

    #[test]
    fn changes_of_a_failed_entry_do_not_outlast_a_snapshot() {
        let index = LockIndex::default();
        index.stage(1, "o", None, Some(ObjectLock::default()));
        index.reset(LockIndex::default());
        index.publish();
        assert_eq!(index.header(1, "o"), None);
    }

    #[test]
    fn object_is_listed_until_its_lock_ends() {
        let held = ObjectLock::default();
        let index = LockIndex::default();
        for (class, object) in [(2, "a"), (1, "b"), (1, "a")] {
            index.stage(class, object, None, Some(held.clone()));
        }
        index.stage(1, "b", Some(held.clone()), Some(held.clone()));
        index.publish();
        let first = index.objects(None, 2);
        assert_eq!(first, [(1, "a".to_owned()), (1, "b".to_owned())]);
        assert_eq!(index.objects(first.last(), 2), [(2, "a".to_owned())]);
        index.replace(1, "a", Some(&held), None);
        assert!(!index.has_object(1, "a") && index.has_object(2, "a"));
    }

    #[test]
    fn invocation_is_known_until_its_last_hold_ends() {
        let held = ObjectLock {
            invocation: "t".into(),
            ..ObjectLock::default()
        };
        let index = LockIndex::default();
        index.replace(1, "o", None, Some(&held));
        index.replace(2, "o", None, Some(&held));
        index.replace(2, "o", Some(&held), Some(&held));
        index.replace(1, "o", Some(&held), None);
        assert_eq!(index.objects_of("t"), [(2, "o".to_owned())]);
        assert!(index.objects_of("s").is_empty() && index.objects_of("u").is_empty());
        index.replace(2, "o", Some(&held), None);
        assert!(index.objects_of("t").is_empty());
    }

    #[test]
    fn oldest_of_several_object_locks_is_known() {
        let held = |id, begun_ms| ObjectLock {
            id,
            begun_ms,
            ..ObjectLock::default()
        };
        let index = LockIndex::default();
        let oldest_after = |before: Option<ObjectLock>, after: Option<ObjectLock>| {
            index.replace(1, "o", before.as_ref(), after.as_ref());
            index.oldest_ms()
        };
        assert_eq!(oldest_after(None, Some(held(1, 5))), Some(5));
        assert_eq!(oldest_after(None, Some(held(2, 5))), Some(5));
        assert_eq!(oldest_after(None, Some(held(3, 9))), Some(5));
        assert_eq!(
            oldest_after(Some(held(1, 5)), Some(held(1, 5))),
            Some(5),
            "its inputs have changed"
        );
        assert_eq!(
            oldest_after(Some(held(1, 5)), None),
            Some(5),
            "another one began at the same time"
        );
        assert_eq!(oldest_after(Some(held(2, 5)), None), Some(9));
        assert_eq!(oldest_after(Some(held(3, 9)), None), None);
        assert!(!index.has_any());
    }

    #[test]
    fn classes_are_counted_while_they_have_object_locks() {
        let held = |id, bytes| ObjectLock {
            id,
            bytes,
            ..ObjectLock::default()
        };
        let index = LockIndex::default();
        index.replace(1, "o", None, Some(&held(1, 10)));
        index.replace(2, "o", None, Some(&held(2, 20)));
        index.replace(2, "o", None, Some(&held(3, 30)));
        index.replace(2, "o", Some(&held(3, 30)), Some(&held(3, 35)));
        let totals = [1, 2, 3].map(|class| index.class_totals(class));
        assert_eq!(
            totals.map(|totals| (totals.turns, totals.bytes)),
            [(1, 10), (2, 55), (0, 0)]
        );
        index.replace(1, "o", Some(&held(1, 10)), None);
        assert!(index.held.read().by_class.keys().eq([&2]));
    }
}
