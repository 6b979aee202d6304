//! The ranges of keys in an index that a query reads. They lack the prefix of the index, so they
//! are the same in all partitions.
//!
//! A condition with `in` or `has_any` has ranges for each of its values. To order their rows by the
//! later fields, a position leaves out the head of its key:
//!
//! ```text
//! section   author   -created, id
//! 0         "ann"    ...
//! 0         "bob"    ...
//! `--- head -----'   `- position -'
//! ```
//!
//! In any other query, the head is only the section.

use std::borrow::Cow;
use std::mem::take;
use std::ops::Range;

use oprc_types::catalog::Index;
use oprc_types::error::{Code, Problem};
use oprc_types::wire::{Condition, QueryObjects};

use super::extent::Span;
use super::keys::{all_with, invert, matching_ranges, section, undecided_rows};
use super::search::{head_of, row_lists};
use crate::error::OdgmError;

/// Keys of rows that all meet the conditions.
pub(super) struct WantedRange {
    pub(super) keys: Range<Vec<u8>>,
    /// The length of the part that all its keys have in common, and that positions leave out.
    pub(super) head_bytes: usize,
}

impl WantedRange {
    /// The key that a row with this position has in the range.
    pub(super) fn key_at(&self, position: &[u8], is_reversed: bool) -> Vec<u8> {
        let mut key = [&self.keys.start[..self.head_bytes], position].concat();
        if is_reversed {
            invert(&mut key[self.head_bytes..]);
        }
        key
    }

    /// Leaves out the rows up to and including this position.
    fn begin_after(&mut self, position: &[u8], is_reversed: bool) {
        let mut last = self.key_at(position, is_reversed);
        let Range { start, end } = &mut self.keys;
        if is_reversed {
            *end = last.min(take(end));
        } else {
            last.push(0); // the first key after it
            *start = last.max(take(start));
        }
    }

    /// The keys up to and including this position.
    fn through(&self, position: &[u8], is_reversed: bool) -> Range<Vec<u8>> {
        let mut last = self.key_at(position, is_reversed);
        let Range { start, end } = self.keys.clone();
        if is_reversed {
            return start.max(last)..end;
        }
        last.push(0);
        start..end.min(last)
    }
}

/// All ranges of one query.
pub(super) struct IndexRanges {
    /// The rows that the query finds after its position, in key order. No range is empty.
    pub(super) matching: Vec<WantedRange>,
    /// See [`undecided_rows`].
    pub(super) undecided: Vec<(u32, Range<Vec<u8>>)>,
    /// The heads of the [`row_lists`], if there are several. `matching` is a part of the first.
    pub(super) heads: Vec<Vec<u8>>,
    /// The conditions of the first of the [`row_lists`].
    pub(super) first_list: Vec<Condition>,
}

impl IndexRanges {
    /// # Errors
    /// [`OdgmError::Query`] if the position is from other conditions.
    pub(super) fn of(query: &QueryObjects) -> Result<Self, OdgmError> {
        let index = &query.index;
        let lists = row_lists(index, &query.conditions);
        check_position(query, &lists[0])?;

        let mut matching = Vec::new();
        let mut undecided = Vec::new();
        for (number, list) in lists.iter().enumerate() {
            let rows = [section(index, list)];
            for list in each_alternative(list) {
                undecided.extend(undecided_rows(rows.to_vec(), index, &list));
                if number > 0 {
                    continue;
                }
                let head_bytes = if query.is_merged {
                    head_of(index, &list).len()
                } else {
                    rows.len()
                };
                let ranges = matching_ranges(&rows, index, &list).into_iter();
                let ranges = ranges.filter(|keys| !keys.is_empty());
                matching.extend(ranges.map(|keys| WantedRange { keys, head_bytes }));
            }
        }
        undecided.dedup();

        if !query.after.is_empty() {
            for range in &mut matching {
                range.begin_after(&query.after, query.is_reversed);
            }
            matching.retain(|range| !range.keys.is_empty());
        }
        matching.sort_unstable_by(|left, right| left.keys.start.cmp(&right.keys.start));
        matching.dedup_by(|left, right| left.keys == right.keys);

        let heads = lists.iter().filter(|_| lists.len() > 1);
        Ok(Self {
            matching,
            undecided,
            heads: heads.map(|list| head_of(index, list)).collect(),
            first_list: lists[0].to_vec(),
        })
    }

    /// The position of the row with this key in ascending order, if the query finds the row.
    pub(super) fn position_of<'k>(&self, key: &'k [u8]) -> Option<&'k [u8]> {
        let before = (self.matching).partition_point(|range| range.keys.end.as_slice() <= key);
        let range = self.matching.get(before)?;
        (range.keys.start.as_slice() <= key).then(|| &key[range.head_bytes..])
    }

    /// What a query has searched if it has stopped at the position `last`, or else at the end.
    pub(super) fn span(&self, index: &Index, last: Option<&[u8]>, is_reversed: bool) -> Span {
        let matching = self.matching.iter().map(|range| match last {
            Some(position) => range.through(position, is_reversed),
            None => range.keys.clone(),
        });
        let undecided = self.undecided.iter().map(|(_, range)| range.clone());
        let other_lists = self.heads.iter().skip(1).cloned().map(all_with);
        let ranges = matching.chain(undecided).chain(other_lists);
        Span::Rows(index.clone(), ranges.collect())
    }
}

/// The conditions once for each value of their `in` or `has_any`.
fn each_alternative(conditions: &[Condition]) -> Vec<Cow<'_, [Condition]>> {
    let (alternatives, others): (Vec<&Condition>, Vec<&Condition>) =
        (conditions.iter()).partition(|condition| condition.operator().has_alternatives());
    let Some(alternatives) = alternatives.first() else {
        return vec![conditions.into()];
    };
    let with_others = |one: Condition| others.iter().copied().cloned().chain([one]).collect();
    let alternatives = alternatives.alternatives().into_iter();
    alternatives.map(with_others).collect()
}

/// Checks that the position of a query has the values that its conditions select. With those of
/// another query, it would silently skip all objects or none.
fn check_position(query: &QueryObjects, first_list: &[Condition]) -> Result<(), OdgmError> {
    if query.after.is_empty() || query.is_merged {
        return Ok(());
    }
    // without the section
    let mut head = head_of(&query.index, first_list).split_off(1);
    if query.is_reversed {
        invert(&mut head);
    }
    if query.after.starts_with(&head) {
        return Ok(());
    }
    let problem = Problem::new(Code::Invalid, "the cursor is from other conditions");
    Err(OdgmError::Query(
        problem.hint("begin the query again, without the cursor"),
    ))
}
