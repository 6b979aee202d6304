//! Terms: the form in which dependencies and events name the values of fields.
//!
//! Replicas store the hashes of terms in their events, so the hash of a value never changes. A term
//! depends on no index and no rule, so a query and an event agree on it across deployments.

use std::collections::BTreeSet;

use xxhash_rust::xxh3::xxh3_64;

use crate::catalog::FieldRule;
use crate::indexes::{IndexField, IndexTime};
use crate::scalar::Scalar;

/// The term of a field that is missing or null.
pub(super) const MISSING_TERM: &str = "null";

/// The hashes of the values that the field of `path` loses when its content changes from `old` to
/// `new`, in ascending order. `new` is `None` if all old values count as lost, as in a deletion; an
/// inner `None` is a missing field. If the old field `had_expiry`, queries may have seen it as
/// missing.
pub fn lost_hashes(
    path: &str,
    old: Option<&[u8]>,
    had_expiry: bool,
    new: Option<Option<&[u8]>>,
) -> Vec<u32> {
    let mut lost = BTreeSet::new();
    if new != Some(old) {
        lost.extend(field_terms(path, old));
        for kept in new.into_iter().flat_map(|new| field_terms(path, new)) {
            lost.remove(&kept);
        }
    }
    lost.extend(had_expiry.then(|| MISSING_TERM.to_owned()));
    let hashes: BTreeSet<u32> = lost.iter().map(|term| term_hash(term)).collect();
    hashes.into_iter().collect()
}

/// A collision of two hashes only causes a needless run.
pub(super) fn term_hash(term: &str) -> u32 {
    (xxh3_64(term.as_bytes()) >> 32) as u32
}

/// The terms of the value at `path` in a field with this `content`.
pub(super) fn field_terms<'c>(
    path: &str,
    content: Option<&'c [u8]>,
) -> impl Iterator<Item = String> + use<'c> {
    let pointer = IndexField::parse(path).pointer();
    let value = content.map_or(Scalar::Null, |content| Scalar::of_field(content, pointer));
    let missing = (value == Scalar::Null).then(|| MISSING_TERM.to_owned());
    terms(value).chain(missing)
}

/// Whether a missing field can count as a value with a [`term`] that `is_wanted`.
pub(super) fn may_default_to(rule: &FieldRule, is_wanted: impl Fn(&str) -> bool) -> bool {
    let defaults = rule.defaults.iter().filter(|json| !json.is_empty());
    let mut all = defaults.flat_map(|json| terms(Scalar::of_field(json.as_bytes(), "")));
    rule.needs_code() || all.any(|term| is_wanted(&term))
}

/// The [`term`] of a value, or those of its elements.
fn terms(value: Scalar<'_>) -> impl Iterator<Item = String> {
    let elements = value.elements();
    elements.chain([value]).filter_map(|value| term(&value))
}

/// A text that is the same for all values that a query can take for equal.
pub(super) fn term(value: &Scalar<'_>) -> Option<String> {
    let text: &str = match value {
        Scalar::Text(text) => text,
        Scalar::Number(number) => number,
        Scalar::Bool(value) => return Some(value.to_string()),
        Scalar::Null | Scalar::List(_) | Scalar::Record => return None,
    };
    if let Some(time) = IndexTime::parse_extended(text) {
        return Some(time.seconds.to_string());
    }
    // the sum makes 0 of -0
    let number = text.parse::<f64>().map(|number| (number + 0.0).to_string());
    Some(number.unwrap_or_else(|_| text.to_owned()))
}
