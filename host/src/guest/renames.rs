//! Recognizes the fields that an upgrade hook renames, so that their expiry times move along.
//!
//! A hook renames a field in three steps: it reads the value, writes that value to another key, and
//! deletes the old key. The last two come in either order, so whichever is first waits here for the
//! other. If several waiting fields have an equal value, the match is the one with the same key
//! within its collection, and then the earliest.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};

use oprc_types::id::FieldKey;
use oprc_types::key_range::COLLECTION_SEPARATOR;

/// A waiting step, in the order in which it is searched.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    value_hash: u64,
    /// The key within the collection; empty if the field is in none.
    entry: String,
    number: u64,
}

/// The steps of an upgrade hook so far. Times are in milliseconds since the Unix epoch.
#[derive(Default)]
pub(super) struct Renames {
    hasher: RandomState,
    steps: u64,
    read_hashes: HashSet<u64>,
    /// The deletions of fields that were read, with their times.
    deleted: BTreeMap<Step, Option<u64>>,
    deleted_keys: HashMap<FieldKey, Step>,
    /// The writes of values that were read, with their keys.
    written: BTreeMap<Step, FieldKey>,
}

impl Renames {
    /// Notes that the hook has read a value.
    pub(super) fn read(&mut self, value: &[u8]) {
        self.read_hashes.insert(self.hash(value));
    }

    /// Notes a write that is no change of the field's own value. Returns the time that it gets.
    pub(super) fn set(&mut self, key: &FieldKey, value: &[u8]) -> Option<u64> {
        let step = self.step(key, value);
        // A hook that takes a value and puts another one under the same key has converted it.
        let own = self.deleted_keys.remove(key);
        let renamed = take_match(&mut self.deleted, &step);
        if let Some(at_ms) = renamed.or_else(|| self.deleted.remove(&own?)) {
            return at_ms;
        }

        if self.read_hashes.contains(&step.value_hash) {
            self.written.insert(step, key.clone());
        }
        None
    }

    /// Notes the deletion of a field that the hook has read. Returns the key to which the hook has
    /// written its value before.
    pub(super) fn delete(
        &mut self,
        key: &FieldKey,
        value: &[u8],
        at_ms: Option<u64>,
    ) -> Option<FieldKey> {
        let step = self.step(key, value);
        let new_key = take_match(&mut self.written, &step).filter(|new_key| new_key != key);
        if new_key.is_none() {
            self.deleted_keys.insert(key.clone(), step.clone());
            self.deleted.insert(step, at_ms);
        }
        new_key
    }

    fn step(&mut self, key: &FieldKey, value: &[u8]) -> Step {
        let parts = key.as_str().split_once(COLLECTION_SEPARATOR);
        self.steps += 1;
        Step {
            value_hash: self.hash(value),
            entry: parts.map_or("", |(_, entry)| entry).to_owned(),
            number: self.steps,
        }
    }

    /// An SDK parses a value and spells it again, so JSON counts regardless of its white space.
    fn hash(&self, value: &[u8]) -> u64 {
        match serde_json::from_slice::<serde_json::Value>(value) {
            Ok(json) => self.hasher.hash_one(json.to_string()),
            Err(_) => self.hasher.hash_one(value),
        }
    }
}

/// Removes the waiting step that belongs to `step`.
fn take_match<T>(waiting: &mut BTreeMap<Step, T>, step: &Step) -> Option<T> {
    let first_from = |entry: &str| {
        let start = Step {
            value_hash: step.value_hash,
            entry: entry.to_owned(),
            number: 0,
        };
        let (found, _) = waiting.range(start..).next()?;
        (found.value_hash == step.value_hash).then(|| found.clone())
    };
    let same_entry = first_from(&step.entry).filter(|found| found.entry == step.entry);
    let found = same_entry.or_else(|| first_from(""))?;
    waiting.remove(&found)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    fn key(text: &str) -> FieldKey {
        FieldKey::parse(text).unwrap()
    }

    #[test]
    fn time_moves_whether_the_write_or_the_deletion_is_first() {
        let mut renames = Renames::default();
        renames.read(b"[1, 2]");
        assert_eq!(renames.set(&key("new"), b"[1,2]"), None);
        let new_key = renames.delete(&key("old"), b"[1, 2]", Some(5));
        assert_eq!(new_key, Some(key("new")));

        renames.read(b"7");
        assert_eq!(renames.delete(&key("total"), b"7", Some(6)), None);
        assert_eq!(renames.set(&key("amount"), b"7"), Some(6));
        assert_eq!(renames.set(&key("copy"), b"7"), None);
    }

    #[test]
    fn entries_with_equal_values_are_matched_by_their_keys() {
        let mut renames = Renames::default();
        renames.read(b"true");
        for (old, at_ms) in [("seen/a", Some(1)), ("seen/b", None), ("seen/c", Some(3))] {
            assert_eq!(renames.delete(&key(old), b"true", at_ms), None);
        }
        let times = ["ids/c", "ids/b", "ids/a"].map(|new| renames.set(&key(new), b"true"));
        assert_eq!(times, [Some(3), None, Some(1)]);
    }

    #[test]
    fn value_that_was_written_before_it_was_read_is_no_copy() {
        let mut renames = Renames::default();
        assert_eq!(renames.set(&key("flag"), b"1"), None);
        renames.read(b"1");
        assert_eq!(renames.delete(&key("old"), b"1", Some(5)), None);
    }

    #[test]
    fn converted_value_under_the_same_key_keeps_its_time() {
        let mut renames = Renames::default();
        renames.read(b"1");
        assert_eq!(renames.delete(&key("code"), b"1", Some(5)), None);
        assert_eq!(renames.set(&key("code"), b"\"1\""), Some(5));
    }
}
