//! The size of an object, which counts for the quota of its class, and the sizes of its
//! collections.

use std::collections::BTreeSet;
use std::collections::btree_map::Entry;

use oprc_types::key_range::collection_of;

use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::objects::apply::CollectionSizes;
use crate::objects::collections::stored_size;
use crate::records::{Change, CollectionSize, Commit, Head, is_entry_of};

/// Approximate size of the record of a head or a field, without object id, field key and value.
const RECORD_OVERHEAD_BYTES: usize = 48;
/// A commit with fewer writes looks up an old size again, which saves an allocation.
const REMEMBERED_WRITES_MIN: usize = 16;

/// The sizes after a commit.
#[derive(Default)]
pub(crate) struct Sizes<'a> {
    /// That of the object; 0 if it does not exist then.
    pub(crate) object_bytes: u64,
    /// Those of the collections that the commit changes, if it keeps the object's other fields.
    pub(super) collections: CollectionSizes<'a>,
    /// The number of entries that the cleared collections had.
    pub(super) cleared_entries: u64,
    /// The sizes of old values that were read, by their keys in descending order.
    old: Vec<(&'a str, Option<usize>)>,
}

impl Sizes<'_> {
    /// The size of a field before the commit; `None` if it did not exist. `read` looks the size up,
    /// unless [`sizes_after`] has done that.
    pub(super) fn old_size(
        &self,
        key: &str,
        read: impl FnOnce() -> Result<Option<usize>, OdgmError>,
    ) -> Result<Option<usize>, OdgmError> {
        let found = self.old.binary_search_by(|(known, _)| key.cmp(known));
        found.map_or_else(|_| read(), |position| Ok(self.old[position].1))
    }
}

/// Returns the sizes after a commit. `state` and `before` are from before the commit.
///
/// The database reads an old value to tell its size, and `bytes_left` bounds these reads. Beyond
/// it, each further field is assumed to have had the mean size of those before it. All replicas
/// make the same error, and it ends when the object is replaced or deleted.
pub(crate) fn sizes_after<'a>(
    state: &impl CommittedState,
    commit: &'a Commit,
    before: Option<Head>,
    bytes_left: &mut usize,
) -> Result<Sizes<'a>, OdgmError> {
    let mut sizes = Sizes::default();
    let kept = match commit.change() {
        Change::Keep => {
            sizes.object_bytes = before.map_or(0, |head| head.bytes);
            return Ok(sizes);
        }
        Change::Delete => return Ok(sizes),
        Change::Replace | Change::Recreate => None,
        Change::Merge => before,
    };

    let Commit { class, object, .. } = commit;
    let overhead = RECORD_OVERHEAD_BYTES + object.len();
    let mut removed = 0;
    let mut added = 0;

    if let Some(head) = kept {
        for name in &commit.cleared {
            let size = stored_size(state, *class, object, head, name)?;
            removed += size.bytes + size.entries * overhead as u64;
            sizes.cleared_entries += size.entries.max(size.is_estimated.into());
            sizes.collections.insert(name, CollectionSize::default());
        }
    }

    // Only the last write to a field counts.
    let has_distinct_keys = commit.writes.is_sorted_by(|one, next| one.key < next.key);
    let mut seen = BTreeSet::new();
    let writes = commit.writes.iter().rev();
    let writes = writes.filter(|write| has_distinct_keys || seen.insert(write.key.as_str()));

    let remembers = has_distinct_keys && commit.writes.len() >= REMEMBERED_WRITES_MIN;
    let mut old_bytes = 0;
    for (earlier, write) in writes.enumerate() {
        let key = write.key.as_str();
        let record_bytes =
            |value: Option<usize>| value.map_or(0, |bytes| overhead + key.len() + bytes) as u64;
        let length = |value: Option<&[u8]>| value.map(<[u8]>::len);
        let new = length(write.value.as_deref());
        added += record_bytes(new);
        let Some(head) = kept else { continue };

        let is_estimated = *bytes_left == 0;
        let old = if is_entry_of(&commit.cleared, key) {
            None
        } else if is_estimated {
            usize::checked_div(old_bytes, earlier).or(new)
        } else {
            let old = state.read_field(*class, object, head.field_generation, key, length)?;
            if remembers {
                sizes.old.push((key, old));
            }
            old
        };
        *bytes_left = bytes_left.saturating_sub(old.unwrap_or(0));
        old_bytes += old.unwrap_or(0);
        removed += record_bytes(old);

        if let Some(name) = collection_of(key) {
            let size = match sizes.collections.entry(name) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(new) => new.insert(stored_size(state, *class, object, head, name)?),
            };
            size.replace(key, old, new);
            size.is_estimated |= is_estimated;
        }
    }

    let rest = kept.map_or(0, |head| head.bytes.saturating_sub(removed));
    sizes.object_bytes = rest.max(overhead as u64) + added;
    Ok(sizes)
}

#[cfg(test)]
mod tests {
    use oprc_types::id::ClassId;

    use super::*;
    use crate::state_machine::test_model::Model;
    use crate::testing::commit;

    #[test]
    fn counter_equals_the_size_of_the_stored_fields() {
        let mut model = Model::default();
        let steps = [
            (Change::Merge, vec![("x", Some("1234")), ("y", Some(""))]),
            (
                Change::Merge,
                vec![("x", None), ("x", Some("1")), ("z", None)],
            ),
            (Change::Merge, vec![("y", None)]),
            (Change::Keep, vec![]),
            (Change::Replace, vec![("z", Some("12"))]),
            (Change::Recreate, vec![]),
        ];
        for (index, (change, writes)) in (1..).zip(steps) {
            model.apply(&[commit("a", model.tag("a"), change, &writes)], index);
            let fields = model.fields("a");
            let texts: usize = fields
                .iter()
                .map(|(key, value)| key.len() + value.len())
                .sum();
            let expected = texts + (fields.len() + 1) * (RECORD_OVERHEAD_BYTES + 1);
            assert_eq!(
                model.usage[&ClassId(1)].bytes(),
                expected as u64,
                "step {index}"
            );
        }
        model.apply(&[commit("a", model.tag("a"), Change::Delete, &[])], 9);
        assert!(model.usage.is_empty());
    }

    #[test]
    fn old_sizes_of_a_long_commit_are_read_once() {
        let mut model = Model::default();
        let keys: Vec<_> = ('a'..='z').map(String::from).collect();
        let writes: Vec<_> = keys.iter().map(|key| (key.as_str(), Some("1"))).collect();
        let first = [("c", Some("123"))];
        model.apply(&[commit("a", model.tag("a"), Change::Merge, &first)], 1);

        let long = commit("a", model.tag("a"), Change::Merge, &writes);
        let head = model.head(ClassId(1), "a").unwrap();
        let sizes = sizes_after(&model, &long, head, &mut 1_000).unwrap();
        let old = ["a", "c", "z", "unwritten"].map(|key| sizes.old_size(key, || Ok(Some(99))));
        assert_eq!(old.map(Result::unwrap), [None, Some(3), None, Some(99)]);
    }

    #[test]
    fn old_values_beyond_the_bound_are_estimated() {
        let mut model = Model::default();
        let writing = |model: &Model, value| {
            commit(
                "a",
                model.tag("a"),
                Change::Merge,
                &[("x", value), ("y", value)],
            )
        };
        model.apply(&[writing(&model, Some("1234"))], 1);
        let head = model.head(ClassId(1), "a").unwrap();
        let deletion = writing(&model, None);
        let after = sizes_after(&model, &deletion, head, &mut 1).unwrap();
        assert_eq!(after.object_bytes, RECORD_OVERHEAD_BYTES as u64 + 1);
    }
}
