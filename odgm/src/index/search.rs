//! Searches for words. An index has a row for each beginning of a word, and the rows of one
//! beginning are in the order of the query. So a search is an intersection of sorted lists: one for
//! each of its words, and one for a condition with `has`.
//!
//! ```text
//! section   members   text   due, id
//! 1         "ann"     none   ...        members has "ann"
//! 2         list      "ben"  ...        text has a word that begins with "ben"
//! 2         list      "le"   ...
//! `------- head -----------' `- tail -'
//! ```
//!
//! Each list in turn seeks the tail that the one before it has reached (Veldhuizen, "Leapfrog
//! Triejoin", 2014, section 3.1). That reads at most one row of each list for each row of the
//! shortest one, and ends when the page is full.

use std::borrow::Cow;

use oprc_types::catalog::Index;
use oprc_types::indexes::search_terms::Search;
use oprc_types::indexes::{IndexField, words};
use oprc_types::wire::{Condition, ConditionOperator};

use super::keys::{is_about_elements, matching_rows, section};
use crate::error::OdgmError;
use crate::storage::read_meter::{self, LOOKUP_BYTES};
use crate::storage::scan::{RawRecord, Records};

/// Replaces the conditions of a query by those of each list of rows, which have no search and at
/// most one `has`. There is at least one list. A result has the positions of the first one.
pub(super) fn row_lists<'c>(
    index: &Index,
    conditions: &'c [Condition],
) -> Vec<Cow<'c, [Condition]>> {
    if !conditions.iter().any(Condition::is_search) {
        return vec![conditions.into()];
    }
    let with = |condition: &Condition, operator: ConditionOperator, value: String| Condition {
        operator: operator as i32,
        value,
        ..condition.clone()
    };
    // What a field has in the rows for the elements of another one.
    let whole = |condition: &Condition| match condition.operator() {
        ConditionOperator::Search => with(condition, ConditionOperator::Equal, "null".into()),
        ConditionOperator::Has => with(condition, ConditionOperator::Equal, "[]".into()),
        _ => condition.clone(),
    };
    let wholes: Vec<Condition> = conditions.iter().map(whole).collect();

    // The order in which a client names its conditions must not change the meaning of a cursor.
    let mut sorted: Vec<_> = conditions.iter().enumerate().collect();
    sorted.sort_by_key(|(_, condition)| &condition.field);

    let mut lists = Vec::new();
    for (position, condition) in sorted {
        let mut add = |element: Condition| {
            let mut list = wholes.clone();
            list[position] = element;
            lists.push(list.into());
        };
        if condition.is_search() {
            let terms = if index.has_rules() {
                Search::parse(&condition.value).terms().to_vec()
            } else {
                words::of_search(&condition.value)
            };
            for term in terms {
                // Terms have no characters that JSON escapes.
                add(with(
                    condition,
                    ConditionOperator::Has,
                    format!("\"{term}\""),
                ));
            }
        } else if is_about_elements(condition) {
            add(condition.clone());
        }
    }
    if lists.is_empty() {
        lists.push(wholes.into());
    }
    lists
}

/// The searches that an object with all their terms can still fail, each with its field. A query
/// checks these searches on the object.
pub(super) fn inexact_searches<'i>(
    index: &'i Index,
    conditions: &[Condition],
) -> Vec<(IndexField<'i>, Search)> {
    let searches = conditions
        .iter()
        .filter(|it| it.is_search() && index.has_rules());
    let inexact = searches.filter_map(|condition| {
        let search = Search::parse(&condition.value);
        let field = index
            .parsed_fields()
            .find(|it| it.path == condition.field)?;
        (!search.is_exact()).then_some((field, search))
    });
    inexact.collect()
}

/// What the keys of all rows of a list begin with, after the prefix of the index.
pub(super) fn head_of(index: &Index, list: &[Condition]) -> Vec<u8> {
    let mut equal = list.to_vec();
    equal.retain(|condition| condition.operator().selects_one_value());
    matching_rows(vec![section(index, list)], index, &equal).start
}

/// The rows of one list.
pub(super) struct RowList<'r> {
    /// What all its keys begin with.
    pub(super) head: Vec<u8>,
    pub(super) rows: Records<'r>,
}

/// The rows of the first list whose tails all other lists have too. All are read in one direction.
pub(super) struct Intersection<'r> {
    lists: Vec<RowList<'r>>,
    /// The key in the first list of the row that was read last, and its value.
    key: Vec<u8>,
    value: Vec<u8>,
    /// The rows that it has read in addition to one for each result.
    pub(super) seeks: u64,
}

impl<'r> Intersection<'r> {
    /// There must be at least one list.
    pub(super) fn new(lists: Vec<RowList<'r>>) -> Self {
        Self {
            lists,
            key: Vec::new(),
            value: Vec::new(),
            seeks: 0,
        }
    }

    /// The next common row. Do not call it again after `None`.
    pub(super) fn next_record(&mut self) -> Result<Option<RawRecord<'_>>, OdgmError> {
        let head_bytes = self.lists[0].head.len();
        let Some((key, value)) = self.lists[0].rows.next_record()? else {
            return Ok(None);
        };
        key.clone_into(&mut self.key);
        value.clone_into(&mut self.value);

        let count = self.lists.len();
        let mut agreeing = 1;
        let mut turn = 0;
        while agreeing < count {
            turn = (turn + 1) % count;
            let RowList { head, rows } = &mut self.lists[turn];
            rows.seek([head, &self.key[head_bytes..]].concat());
            read_meter::count(LOOKUP_BYTES);
            self.seeks += 1;
            let Some((key, value)) = rows.next_record()? else {
                return Ok(None);
            };

            let tail = &key[head.len()..];
            if *tail == self.key[head_bytes..] {
                agreeing += 1;
            } else {
                agreeing = 1;
                self.key.truncate(head_bytes);
                self.key.extend_from_slice(tail);
                value.clone_into(&mut self.value);
            }
        }
        Ok(Some((&self.key, &self.value)))
    }
}
