//! The keys of index rows: a byte for the section, the values of an object's fields as bytes that
//! sort like the values, then its id.
//!
//! [`oprc_types::indexes::value_keys`] has the bytes of each value. The byte `08` stands in place
//! of the elements of a list that is too long for a row each.
//!
//! A field with words has `01` in place of its value. Its elements are the beginnings of its words,
//! as texts.
//!
//! In a descending field all bits are inverted. No value is a prefix of another one, so the order
//! of several fields is that of their bytes. They are on disks, and replicas compute them: they
//! never change.

use std::ops::Range;

use oprc_types::catalog::Index;
pub(super) use oprc_types::indexes::value_keys::invert;
use oprc_types::indexes::value_keys::{LIST, NULL, push_prefix, push_value, take_value};
use oprc_types::indexes::{IndexField, search_terms, words};
use oprc_types::limits::{INDEX_ELEMENTS_MAX, INDEX_FIELDS_MAX, INDEXED_VALUE_BYTES_MAX};
use oprc_types::scalar::Scalar;
use oprc_types::wire::Condition;
use oprc_types::wire::ConditionOperator::{
    AtLeast, AtMost, Equal, Greater, Has, HasAny, In, Less, NotEqual, Prefix, Search,
};

use crate::storage::key_encoding::{prefix_end, push_text};

const LONG_LIST: u8 = 0x08;

/// The section with one row for each object. Section `n` has the rows for the elements of the
/// index's field `n`, counted from 1.
pub(super) const MAIN_SECTION: u8 = 0;

/// The section of an index that has the rows for these conditions.
pub(super) fn section(index: &Index, conditions: &[Condition]) -> u8 {
    let has = conditions
        .iter()
        .find(|condition| matches!(condition.operator(), Has | HasAny));
    let position = has.and_then(|has| {
        index
            .parsed_fields()
            .position(|field| field.path == has.field)
    });
    position.map_or(MAIN_SECTION, |position| position as u8 + 1)
}

/// Appends the value of a field to the values of an object, and returns it.
pub(crate) fn push_field<'c>(
    values: &mut Vec<u8>,
    field: IndexField<'c>,
    content: Option<&'c [u8]>,
) -> Scalar<'c> {
    let scalar = field.value(content);
    let whole = if field.is_words {
        &Scalar::Null
    } else {
        &scalar
    };
    push_directed(values, field, whole);
    scalar
}

/// What the rows for the elements of a field have in its place. `value` is what [`push_field`] has
/// returned for this `content`.
pub(super) fn element_keys(
    field: IndexField<'_>,
    content: &[u8],
    value: &Scalar<'_>,
) -> Vec<Vec<u8>> {
    if field.is_words {
        return word_keys(field, content, value);
    }
    let elements = value.elements();
    let may_hide_list = content.len() > INDEXED_VALUE_BYTES_MAX
        && matches!(content.trim_ascii_start(), [b'[' | b'{', ..]);
    if field.rule.is_none() && (may_hide_list || elements.len() > INDEX_ELEMENTS_MAX) {
        return vec![long_list_key(field)];
    }
    elements.map(|element| value_key(field, &element)).collect()
}

/// [`element_keys`] for a field with words.
fn word_keys(field: IndexField<'_>, content: &[u8], value: &Scalar<'_>) -> Vec<Vec<u8>> {
    let beginnings = match field.rule {
        Some(_) => search_terms::indexed(value),
        None => words::indexed(content, field.pointer()),
    };
    let Some(beginnings) = beginnings else {
        return vec![long_list_key(field)];
    };
    let key = |beginning: String| value_key(field, &Scalar::Text(beginning.into()));
    beginnings.into_iter().map(key).collect()
}

/// The element key of the one row that stands for a list which is too long for a row per element.
pub(super) fn long_list_key(field: IndexField<'_>) -> Vec<u8> {
    vec![directed(field, LONG_LIST)]
}

/// A value as the rows have it in this field.
pub(super) fn value_key(field: IndexField<'_>, scalar: &Scalar<'_>) -> Vec<u8> {
    let mut key = Vec::new();
    push_directed(&mut key, field, scalar);
    key
}

/// Appends a value in the direction of its field.
fn push_directed(key: &mut Vec<u8>, field: IndexField<'_>, scalar: &Scalar<'_>) {
    let begin = key.len();
    push_value(key, field, scalar);
    if field.is_descending {
        invert(&mut key[begin..]);
    }
}

fn directed(field: IndexField<'_>, byte: u8) -> u8 {
    if field.is_descending { !byte } else { byte }
}

/// The key of an object's row. `rows` is the prefix of all rows of the index.
pub(crate) fn row_key(rows: Vec<u8>, values: &[u8], object: &str) -> Vec<u8> {
    let mut key = rows;
    key.extend_from_slice(values);
    push_text(&mut key, object);
    key
}

/// Whether one of the `values` of a main row stands for a missing value.
pub(super) fn has_missing_value(index: &Index, values: &[u8]) -> bool {
    let mut rest = values;
    (index.parsed_fields())
        .any(|field| take_value(&mut rest, field.is_descending) == [directed(field, NULL)])
}

/// Whether a condition compares with one value, and so has no meaning for a list.
pub(super) fn needs_single_value(condition: &Condition) -> bool {
    let is_single = |it: &Condition| !matches!(it.scalar(), Scalar::Null | Scalar::List(_));
    !is_about_elements(condition) && condition.alternatives().iter().any(is_single)
}

/// Whether a condition looks for elements or words, which have rows of their own.
pub(super) fn is_about_elements(condition: &Condition) -> bool {
    matches!(condition.operator(), Has | HasAny | Search)
}

/// The bit in [`crate::records::StoredIndex::list_bits`] for the rows of expiring fields.
pub(super) const EXPIRY_BIT: u32 = 1 << (2 * INDEX_FIELDS_MAX);
/// The bit for the marks of objects that lack a computed field.
pub(super) const INCOMPLETE_BIT: u32 = EXPIRY_BIT << 1;

/// The bit for any other value than a list, or for a missing value, in the field at `position`.
fn no_list_bit(position: usize) -> u32 {
    INCOMPLETE_BIT << (1 + position)
}

/// The first condition that compares a single value with a field in which each object has always
/// had a list, according to the `list_bits` of an index with rules. The condition's author means
/// `has`. If any object has had no list there, a list merely does not match, so that one object
/// cannot fail the queries for the other objects.
pub(super) fn condition_on_lists<'c>(
    index: &Index,
    conditions: &'c [Condition],
    list_bits: u32,
) -> Option<&'c Condition> {
    let mut fields = index.parsed_fields().enumerate();
    fields.find_map(|(position, field)| {
        let list = list_bit(position, LIST);
        field
            .rule
            .filter(|_| list_bits & (list | no_list_bit(position)) == list)?;
        let mut of_field = conditions.iter().filter(|it| it.field == field.path);
        of_field.find(|condition| needs_single_value(condition))
    })
}

/// The bit of a kind of list in the field at `position`, in
/// [`crate::records::StoredIndex::list_bits`].
fn list_bit(position: usize, kind: u8) -> u32 {
    1 << (2 * position + usize::from(kind == LONG_LIST))
}

/// The bits that the field at `position` needs for the results of [`push_field`] and
/// [`element_keys`].
pub(super) fn list_bits(
    position: usize,
    field: IndexField<'_>,
    whole: &[u8],
    elements: &[Vec<u8>],
) -> u32 {
    let bit = |key: &[u8], kind| {
        if key == [directed(field, kind)] {
            list_bit(position, kind)
        } else {
            0
        }
    };
    let no_list = match field.rule {
        Some(_) if !whole.is_empty() && bit(whole, LIST) == 0 => no_list_bit(position),
        _ => 0,
    };
    no_list | bit(whole, LIST) | elements.first().map_or(0, |first| bit(first, LONG_LIST))
}

/// The rows that do not tell whether their objects meet the conditions: those of long lists for
/// `has`, and in an index without rules those of all lists for a condition that
/// [`needs_single_value`]. The arguments are those of [`matching_rows`]. Each range comes with its
/// [`list_bit`], without which it is empty.
pub(super) fn undecided_rows(
    mut rows: Vec<u8>,
    index: &Index,
    conditions: &[Condition],
) -> Vec<(u32, Range<Vec<u8>>)> {
    let mut ranges = Vec::new();
    for (position, field) in index.parsed_fields().enumerate() {
        let of_field = || {
            conditions
                .iter()
                .filter(|condition| condition.field == field.path)
        };
        let Some(first) = of_field().next() else {
            break;
        };
        let marked = |kind| {
            let prefix = [rows.as_slice(), &[directed(field, kind)]].concat();
            (list_bit(position, kind), all_with(prefix))
        };
        if first.operator() == Has {
            ranges.push(marked(LONG_LIST));
        } else if field.rule.is_none() && of_field().any(needs_single_value) {
            ranges.push(marked(LIST));
        }
        push_directed(&mut rows, field, &first.scalar());
    }
    ranges
}

/// The keys of the rows whose objects meet the conditions other than `!=`. `rows` is the prefix of
/// all rows in their [`section`] of the index.
///
/// The conditions must be for the first fields. All of these except the last one have a condition
/// with `=` or `has`.
pub(super) fn matching_rows(
    mut rows: Vec<u8>,
    index: &Index,
    conditions: &[Condition],
) -> Range<Vec<u8>> {
    for field in index.parsed_fields() {
        let of_field: Vec<&Condition> = conditions
            .iter()
            .filter(|condition| condition.field == field.path)
            .collect();
        match of_field[..] {
            [] => break,
            [only] if only.operator().selects_one_value() => {
                push_directed(&mut rows, field, &only.scalar());
            }
            _ => {
                let ranges = of_field
                    .iter()
                    .filter(|condition| condition.operator() != NotEqual)
                    .map(|condition| range(&rows, field, condition));
                return ranges.fold(all_with(rows.clone()), intersection);
            }
        }
    }
    all_with(rows)
}

/// The rows of [`matching_rows`] that remain without those which conditions with `!=` exclude, as
/// ranges in key order.
pub(super) fn matching_ranges(
    rows: &[u8],
    index: &Index,
    conditions: &[Condition],
) -> Vec<Range<Vec<u8>>> {
    let is_equal = |condition: &&Condition| condition.operator().selects_one_value();
    let mut ranges = vec![matching_rows(rows.to_vec(), index, conditions)];
    for excluding in conditions.iter().filter(|it| it.operator() == NotEqual) {
        let equal = Condition {
            operator: Equal as i32,
            ..excluding.clone()
        };
        let excluded: Vec<_> = conditions
            .iter()
            .filter(is_equal)
            .cloned()
            .chain([equal])
            .collect();
        let gap = matching_rows(rows.to_vec(), index, &excluded);
        let around = |Range { start, end }: Range<Vec<u8>>| {
            [
                start.clone()..end.clone().min(gap.start.clone()),
                start.max(gap.end.clone())..end,
            ]
        };
        ranges = ranges
            .into_iter()
            .flat_map(around)
            .filter(|range| !range.is_empty())
            .collect();
    }
    ranges
}

/// All keys that begin with `prefix`.
pub(super) fn all_with(prefix: Vec<u8>) -> Range<Vec<u8>> {
    // There is an end, because the first byte, such as that of a section, is never `ff`.
    prefix.clone()..prefix_end(prefix).unwrap_or_default()
}

fn intersection(left: Range<Vec<u8>>, right: Range<Vec<u8>>) -> Range<Vec<u8>> {
    left.start.max(right.start)..left.end.min(right.end)
}

/// The keys that begin with `rows` and then have a value of `field` that meets the condition. For
/// `!=`, those that do not. The condition has no alternatives.
pub(super) fn range(rows: &[u8], field: IndexField<'_>, condition: &Condition) -> Range<Vec<u8>> {
    let mut value = Vec::new();
    if condition.operator() == Prefix {
        push_prefix(&mut value, field, &condition.value);
    } else {
        push_value(&mut value, field, &condition.scalar());
    }
    if field.is_descending {
        invert(&mut value);
    }
    let equal = all_with([rows, &value].concat());
    let same_type = all_with([rows, &value[..1]].concat());
    match (condition.operator(), field.is_descending) {
        (Equal | Has | HasAny | In | NotEqual | Prefix | Search, _) => equal,
        (Less, false) | (Greater, true) => same_type.start..equal.start,
        (AtMost, false) | (AtLeast, true) => same_type.start..equal.end,
        (Greater, false) | (Less, true) => equal.end..same_type.end,
        (AtLeast, false) | (AtMost, true) => equal.start..same_type.end,
    }
}

#[cfg(test)]
#[path = "keys_tests.rs"]
mod tests;
