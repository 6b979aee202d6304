//! Checks that the reads and writes of an upgrade hook determine where each expiry time belongs.
//!
//! The host sees only values, so [`super::renames`] guesses which write continues which deleted
//! field. A written value can stem from each deleted field that had this value, was read before the
//! write, and has not been written elsewhere. The guess is certain if all these fields have the
//! time that the write got. A trivial value can also be a constant in the hook, so it is never
//! certain to continue an expiring field, unless both fields are entries with the same key.

use std::collections::{BTreeMap, HashSet, VecDeque};

use oprc_types::error::{Code, Problem};
use oprc_types::id::FieldKey;
use oprc_types::key_range::COLLECTION_SEPARATOR;

/// One end of a possible rename: a deleted field, or a write of a value that the hook has read.
pub(super) struct End {
    pub(super) key: FieldKey,
    pub(super) value_hash: u64,
    pub(super) is_trivial: bool,
    /// The number of the step that first read the deleted field, or that wrote the new field.
    pub(super) number: u64,
    /// The time that the deleted field had, or that the new field got.
    pub(super) at_ms: Option<u64>,
}

impl End {
    /// The value, and the key within the collection, which is empty if the field is in none.
    fn value_and_entry(&self) -> (u64, &str) {
        let parts = self.key.as_str().split_once(COLLECTION_SEPARATOR);
        (self.value_hash, parts.map_or("", |(_, entry)| entry))
    }
}

/// Checks the times of the fields in `new`, except those for which the hook has called `expire`.
///
/// # Errors
/// `conflict`, which names two fields and says what the hook must call.
pub(super) fn check<'e>(
    old: impl Iterator<Item = &'e End> + Clone,
    new: impl Iterator<Item = &'e End> + Clone,
    is_timed: impl Fn(&FieldKey) -> bool,
) -> Result<(), Problem> {
    let old_entries: HashSet<_> = old.clone().map(End::value_and_entry).collect();
    let new_entries = new.clone().map(End::value_and_entry);
    let kept_entries: HashSet<_> = new_entries.filter(|it| old_entries.contains(it)).collect();
    let group_of = |end: &'e End| match end.value_and_entry() {
        group if kept_entries.contains(&group) => group,
        (value_hash, _) => (value_hash, ""),
    };

    let mut groups: BTreeMap<_, (Vec<&End>, Vec<&End>)> = BTreeMap::new();
    old.for_each(|end| groups.entry(group_of(end)).or_default().0.push(end));
    new.for_each(|end| groups.entry(group_of(end)).or_default().1.push(end));
    for ((_, entry), (mut old, mut new)) in groups {
        old.sort_by_key(|end| end.number);
        new.sort_by_key(|end| end.number);
        check_group(&old, &new, !entry.is_empty(), &is_timed)?;
    }
    Ok(())
}

/// Checks fields with one value. Both lists are in the order of their steps.
fn check_group(
    old: &[&End],
    new: &[&End],
    has_same_entry: bool,
    is_timed: impl Fn(&FieldKey) -> bool,
) -> Result<(), Problem> {
    let mut unread = old.iter().copied().peekable();
    let mut origins: VecDeque<&End> = VecDeque::new();
    // These two describe all origins since `origins` was last empty.
    let mut expiring: Option<&End> = None;
    let mut has_mixed_times = false;

    for written in new {
        let is_evidence = has_same_entry || !written.is_trivial;
        while let Some(origin) = unread.next_if(|origin| origin.number < written.number) {
            match origins.back() {
                Some(last) => has_mixed_times |= last.at_ms != origin.at_ms,
                None if is_evidence => (expiring, has_mixed_times) = (None, false),
                None => {}
            }
            expiring = expiring.or(origin.at_ms.map(|_| origin));
            origins.push_back(origin);
        }

        let origin = origins.pop_front();
        let is_certain = match (expiring, origin) {
            (None, _) => written.at_ms.is_none(),
            (Some(_), None) => false,
            (Some(_), Some(origin)) => {
                is_evidence && !has_mixed_times && origin.at_ms == written.at_ms
            }
        };
        if !is_certain && !is_timed(&written.key) {
            let mut candidates = expiring.into_iter().chain(old.iter().copied());
            let old = candidates.find(|end| end.at_ms.is_some());
            return Err(unclear_rename(old.unwrap_or(written), written));
        }
    }
    Ok(())
}

fn unclear_rename(old: &End, new: &End) -> Problem {
    let (old, new) = (old.key.as_str(), new.key.as_str());
    let detail = format!(
        "the hook deletes the expiring field {old} and writes an equal value to {new}, which may \
         or may not be a rename"
    );
    Problem::new(Code::Conflict, detail).hint(format!(
        "if {new} must expire, call `expire` for {new} with a delay; otherwise call `expire` for \
         {old} without a delay, before the hook deletes {old}"
    ))
}
