//! Recognizes the fields that an upgrade hook renames, so that their expiry times move along.
//!
//! A hook renames a field in three steps: it reads the value, writes that value to another key, and
//! deletes the old key. The last two come in either order, so whichever is first waits here for the
//! other. If several waiting fields have an equal value, the match is the one with the same key
//! within its collection, and then the earliest.
//!
//! Unrelated fields often share a trivial value such as 0, and a wrong match would delete a field
//! that must stay. So a trivial value only matches between entries with the same key.
//! [`super::rename_checks`] fails the hook if a match, or the lack of one, is uncertain.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher as _, RandomState};

use oprc_types::catalog::STATE_VERSION_FIELD;
use oprc_types::error::Problem;
use oprc_types::id::FieldKey;
use oprc_types::key_range::{COLLECTION_SEPARATOR, collection_of};
use serde_json::Value;

use super::rename_checks::{self, End};

/// A waiting step, in the order in which it is searched.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Step {
    value_hash: u64,
    /// The key within the collection; empty if the field is in none.
    entry: String,
    number: u64,
    is_trivial: bool,
}

impl Step {
    fn end(&self, key: &FieldKey, at_ms: Option<u64>) -> End {
        End {
            key: key.clone(),
            value_hash: self.value_hash,
            is_trivial: self.is_trivial,
            number: self.number,
            at_ms,
        }
    }
}

/// The steps of an upgrade hook so far. Times are in milliseconds since the Unix epoch.
#[derive(Default)]
pub(super) struct Renames {
    hasher: RandomState,
    steps: u64,
    read_hashes: HashSet<u64>,
    /// The entries that were read, by their collections and whole keys.
    read_entries: HashMap<String, BTreeMap<String, Step>>,
    /// The deletions of fields that were read, with their times.
    deleted: BTreeMap<Step, Option<u64>>,
    deleted_keys: HashMap<FieldKey, Step>,
    /// The writes of values that were read, with their keys.
    written: BTreeMap<Step, FieldKey>,
    /// The number of the step that first read a field, by the hash of its key and value.
    first_reads: HashMap<u64, u64>,
    /// All deletions and writes that may belong to a rename, by the numbers of their steps.
    old_ends: BTreeMap<u64, End>,
    new_ends: BTreeMap<u64, End>,
}

impl Renames {
    /// Notes that the hook has read a value.
    pub(super) fn read(&mut self, key: &str, value: &[u8]) {
        let step = self.step(key, value);
        self.read_hashes.insert(step.value_hash);
        let field_hash = self.hasher.hash_one((key, step.value_hash));
        self.first_reads.entry(field_hash).or_insert(step.number);
        if let Some(name) = collection_of(key) {
            let entries = self.read_entries.entry(name.to_owned()).or_default();
            entries.insert(key.to_owned(), step);
        }
    }

    /// Notes a write that is no change of the field's own value. Returns the time that it gets.
    pub(super) fn set(&mut self, key: &FieldKey, value: &[u8]) -> Option<u64> {
        if key.as_str() == STATE_VERSION_FIELD {
            return None;
        }
        let step = self.step(key.as_str(), value);
        let own = self.deleted_keys.remove(key);
        let own = own.filter(|own| self.deleted.contains_key(own));
        let is_put_back = own.as_ref().map(|own| own.value_hash) == Some(step.value_hash);
        if !is_put_back && let Some(at_ms) = take_match(&mut self.deleted, &step) {
            self.new_ends.insert(step.number, step.end(key, at_ms));
            return at_ms;
        }
        // A hook that takes a value and puts another one under the same key has converted it.
        if let Some(own) = own {
            self.old_ends.remove(&own.number);
            return self.deleted.remove(&own).flatten();
        }

        if self.read_hashes.contains(&step.value_hash) {
            self.new_ends.insert(step.number, step.end(key, None));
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
        let step = self.step(key.as_str(), value);
        self.delete_read(key, step, at_ms)
    }

    /// Returns the entries that the hook has read in a collection that it now clears, for
    /// [`Self::delete_read`]. Entries that were copied under their own keys come first, so that no
    /// other entry with an equal value is matched with their copies.
    pub(super) fn take_read_entries(&mut self, name: &str) -> Vec<(String, Step)> {
        let entries = self.read_entries.remove(name).unwrap_or_default();
        let mut entries: Vec<_> = entries.into_iter().collect();
        entries.sort_by_cached_key(|(_, step)| with_same_entry(&self.written, step).is_none());
        entries
    }

    /// Like [`Self::delete`], for the value that the hook has read in `step`.
    pub(super) fn delete_read(
        &mut self,
        key: &FieldKey,
        step: Step,
        at_ms: Option<u64>,
    ) -> Option<FieldKey> {
        let mut old = step.end(key, at_ms);
        let field_hash = self.hasher.hash_one((key.as_str(), step.value_hash));
        old.number = self.first_reads.remove(&field_hash).unwrap_or(step.number);
        self.old_ends.insert(step.number, old);

        let write = find_match(&self.written, &step);
        let write = write.and_then(|write| self.written.remove_entry(&write));
        let write = write.filter(|(_, new_key)| new_key != key);
        if let Some((write, new_key)) = &write {
            self.new_ends
                .insert(write.number, write.end(new_key, at_ms));
        }
        let new_key = write.map(|(_, new_key)| new_key);
        if new_key.is_none() {
            self.deleted_keys.insert(key.clone(), step.clone());
            self.deleted.insert(step, at_ms);
        }
        new_key
    }

    /// Checks the times that have moved or ended, when the hook has returned.
    ///
    /// # Errors
    /// Those of [`rename_checks::check`].
    pub(super) fn check(&self, is_timed: impl Fn(&FieldKey) -> bool) -> Result<(), Problem> {
        rename_checks::check(self.old_ends.values(), self.new_ends.values(), is_timed)
    }

    fn step(&mut self, key: &str, value: &[u8]) -> Step {
        // An SDK parses a value and spells it again, so JSON counts regardless of its white space.
        let (value_hash, is_trivial) = match serde_json::from_slice::<Value>(value) {
            Ok(json) => (self.hasher.hash_one(json.to_string()), is_trivial(&json)),
            Err(_) => (
                self.hasher.hash_one(value),
                value.iter().all(|byte| *byte <= 1),
            ),
        };
        let parts = key.split_once(COLLECTION_SEPARATOR);
        self.steps += 1;
        Step {
            value_hash,
            entry: parts.map_or("", |(_, entry)| entry).to_owned(),
            number: self.steps,
            is_trivial,
        }
    }
}

/// Whether a value is a usual initial value, or consists only of such values.
fn is_trivial(json: &Value) -> bool {
    match json {
        Value::Null | Value::Bool(_) => true,
        Value::Number(number) => number.as_f64().is_some_and(|number| number.abs() <= 1.0),
        Value::String(text) => matches!(text.as_str(), "" | "0"),
        Value::Array(items) => items.iter().all(is_trivial),
        Value::Object(members) => members.values().all(is_trivial),
    }
}

/// Removes the waiting step that belongs to `step`.
fn take_match<T>(waiting: &mut BTreeMap<Step, T>, step: &Step) -> Option<T> {
    let found = find_match(waiting, step)?;
    waiting.remove(&found)
}

/// The waiting step that belongs to `step`.
fn find_match<T>(waiting: &BTreeMap<Step, T>, step: &Step) -> Option<Step> {
    if step.is_trivial && step.entry.is_empty() {
        return None;
    }
    let with_any_entry = || first_from(waiting, step, "").filter(|_| !step.is_trivial);
    with_same_entry(waiting, step).or_else(with_any_entry)
}

/// The earliest waiting step with the value and the entry key of `step`.
fn with_same_entry<T>(waiting: &BTreeMap<Step, T>, step: &Step) -> Option<Step> {
    first_from(waiting, step, &step.entry).filter(|found| found.entry == step.entry)
}

/// The first waiting step with the value of `step`, whose entry key is not less than `entry`.
fn first_from<T>(waiting: &BTreeMap<Step, T>, step: &Step, entry: &str) -> Option<Step> {
    let start = Step {
        entry: entry.to_owned(),
        number: 0,
        ..*step
    };
    let (found, _) = waiting.range(start..).next()?;
    (found.value_hash == step.value_hash).then(|| found.clone())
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
        renames.read("old", b"[1, 2]");
        assert_eq!(renames.set(&key("new"), b"[1,2]"), None);
        let new_key = renames.delete(&key("old"), b"[1, 2]", Some(5));
        assert_eq!(new_key, Some(key("new")));

        renames.read("total", b"7");
        assert_eq!(renames.delete(&key("total"), b"7", Some(6)), None);
        assert_eq!(renames.set(&key("amount"), b"7"), Some(6));
        assert_eq!(renames.set(&key("copy"), b"7"), None);
    }

    #[test]
    fn entries_with_equal_values_are_matched_by_their_keys() {
        let mut renames = Renames::default();
        renames.read("seen/a", b"true");
        for (old, at_ms) in [("seen/a", Some(1)), ("seen/b", None), ("seen/c", Some(3))] {
            assert_eq!(renames.delete(&key(old), b"true", at_ms), None);
        }
        let times = ["ids/c", "ids/b", "ids/a"].map(|new| renames.set(&key(new), b"true"));
        assert_eq!(times, [Some(3), None, Some(1)]);
    }

    #[test]
    fn value_that_was_written_before_it_was_read_is_no_copy() {
        let mut renames = Renames::default();
        assert_eq!(renames.set(&key("flag"), b"7"), None);
        renames.read("old", b"7");
        assert_eq!(renames.delete(&key("old"), b"7", Some(5)), None);
    }

    #[test]
    fn trivial_value_is_no_sign_of_a_rename() {
        for value in [
            "0",
            "1",
            "0.0",
            "false",
            "null",
            r#""""#,
            "[]",
            r#"{"n":0}"#,
        ] {
            let value = value.as_bytes();
            for (old, new) in [("attempts", "balance"), ("attempts/a", "balances/b")] {
                let mut renames = Renames::default();
                renames.read(old, value);
                assert_eq!(renames.set(&key("earlier"), value), None);
                assert_eq!(renames.delete(&key(old), value, Some(5)), None);
                assert_eq!(renames.set(&key(new), value), None);
                assert!(renames.check(|_| false).is_err());
                assert!(renames.check(|_| true).is_ok());
            }
        }
    }

    #[test]
    fn entries_of_a_cleared_collection_are_matched_with_their_copies() {
        let mut renames = Renames::default();
        for old in ["holds/a", "holds/b", "other/b"] {
            renames.read(old, b"7");
        }
        assert_eq!(renames.set(&key("seats/b"), b"7"), None);

        let mut moves = Vec::new();
        for (old, step) in renames.take_read_entries("holds") {
            let old = key(&old);
            let new = renames.delete_read(&old, step, Some(5));
            moves.push((old, new));
        }
        let copied = (key("holds/b"), Some(key("seats/b")));
        assert_eq!(moves, [copied, (key("holds/a"), None)]);
    }

    /// Runs steps such as `get:a` on fields that have `value`. Keys that begin with `t` expire.
    fn is_certain(value: &str, script: &str) -> bool {
        let mut renames = Renames::default();
        for step in script.split(' ') {
            let (verb, name) = step.split_once(':').unwrap();
            let at_ms = name.starts_with('t').then_some(5);
            match verb {
                "get" => renames.read(name, value.as_bytes()),
                "set" => drop(renames.set(&key(name), value.as_bytes())),
                _ => drop(renames.delete(&key(name), value.as_bytes(), at_ms)),
            }
        }
        renames.check(|_| false).is_ok()
    }

    #[test]
    fn hook_fails_unless_its_steps_determine_each_time() {
        for (value, script, expected) in [
            ("7", "get:t set:x del:t get:p set:y del:p", true),
            ("7", "get:t1 get:t2 set:x set:y del:t1 del:t2", true),
            ("7", "get:t get:p set:y set:x del:t del:p", false),
            ("7", "get:t set:x get:p set:y del:p del:t", false),
            ("7", "get:t set:x set:y del:t", false),
            ("2", "get:t del:t set:$state-version", true),
            ("0", "get:t del:t", true),
            ("0", "get:t del:t set:t", true),
            ("0", "get:p set:x del:p get:t del:t", true),
            ("0", "get:t set:x del:t", false),
            ("0", "get:t/a get:p/b set:x/b set:y/a del:t/a del:p/b", true),
            (
                "0",
                "get:t/a get:p/a set:x/a set:y/a del:t/a del:p/a",
                false,
            ),
        ] {
            assert_eq!(is_certain(value, script), expected, "{value}: {script}");
        }
    }

    #[test]
    fn converted_value_under_the_same_key_keeps_its_time() {
        let mut renames = Renames::default();
        renames.read("code", b"1");
        assert_eq!(renames.delete(&key("code"), b"1", Some(5)), None);
        assert_eq!(renames.set(&key("code"), b"\"1\""), Some(5));
    }
}
