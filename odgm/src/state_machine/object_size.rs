//! The size of an object, which counts for the quota of its class.

use std::collections::BTreeSet;

use crate::error::OdgmError;
use crate::objects::CommittedState;
use crate::records::{Change, Commit, Head};

/// Approximate size of the record of a head or a field, without object id, field key and value.
const RECORD_OVERHEAD_BYTES: usize = 48;

/// Returns the size of an object after a commit; 0 if it does not exist then. `state` and `before`
/// are from before the commit.
///
/// The database reads an old value to tell its size, and `bytes_left` bounds these reads. Beyond
/// it, each further field is assumed to have had the mean size of those before it. All replicas
/// make the same error, and it ends when the object is replaced or deleted.
pub(crate) fn object_bytes_after(
    state: &impl CommittedState,
    commit: &Commit,
    before: Option<Head>,
    bytes_left: &mut usize,
) -> Result<u64, OdgmError> {
    let kept = match commit.change() {
        Change::Keep => return Ok(before.map_or(0, |head| head.bytes)),
        Change::Delete => return Ok(0),
        Change::Replace | Change::Recreate => None,
        Change::Merge => before,
    };

    let overhead = RECORD_OVERHEAD_BYTES + commit.object.len();
    let has_distinct_keys = commit.writes.is_sorted_by(|one, next| one.key < next.key);
    let mut seen = BTreeSet::new();
    let mut added = 0;
    let mut removed = 0_usize;

    // Only the last write to a field counts.
    let writes = commit.writes.iter().rev();
    let writes = writes.filter(|write| has_distinct_keys || seen.insert(write.key.as_str()));
    for (earlier, write) in writes.enumerate() {
        let record_bytes =
            |value: Option<usize>| value.map_or(0, |bytes| overhead + write.key.len() + bytes);
        let length = |value: Option<&[u8]>| value.map(<[u8]>::len);
        let new = record_bytes(length(write.value.as_deref()));
        added += new;
        removed += match kept {
            None => 0,
            Some(_) if *bytes_left == 0 => removed.checked_div(earlier).unwrap_or(new),
            Some(head) => {
                let old = state.read_field(
                    commit.class,
                    &commit.object,
                    head.field_generation,
                    &write.key,
                    length,
                )?;
                *bytes_left = bytes_left.saturating_sub(old.unwrap_or(0));
                record_bytes(old)
            }
        };
    }

    let rest = kept.map_or(0, |head| head.bytes.saturating_sub(removed as u64));
    Ok(rest.max(overhead as u64) + added as u64)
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
        let after = object_bytes_after(&model, &writing(&model, None), head, &mut 1);
        assert_eq!(after.unwrap(), RECORD_OVERHEAD_BYTES as u64 + 1);
    }
}
