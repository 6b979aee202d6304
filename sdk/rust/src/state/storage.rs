//! The fields of the current object as JSON.

use std::any::type_name;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::changes::Changes;
use super::replacement::{self, can_be_change_of, is_compound};
use super::{new_members, round_trip};
use crate::bindings::odgm::fields::Field;
use crate::failure::abort;
use crate::host::fields;
use crate::value::Value;
use crate::{json, turn};

/// The bytes of a stored value that an error shows.
const SHOWN_BYTES_MAX: usize = 200;
/// The fields that one request to the host lists.
pub(super) const PAGE: u32 = 100;
/// The most fields that the host lists at once.
pub(super) const PAGE_MAX: u32 = 1_000;

/// Returns the value of a field; none if it does not exist. One of another type ends the call.
pub(crate) fn load<T: DeserializeOwned>(key: &str) -> Option<T> {
    fields::get(key).map(|json| from_json(key, &json))
}

/// Like [`load`], for the state of the object. See [`from_state`].
pub(super) fn load_state<T: Value>(key: &str, keeps_defaults: bool) -> Option<T> {
    fields::get(key).map(|json| from_state(key, &json, keeps_defaults))
}

/// Like [`from_json`], for the state of the object. With `keeps_defaults`, it stores the computed
/// defaults of members that the field lacks, so that the next call reads the same value.
pub(super) fn from_state<T: Value>(key: &str, json: &[u8], keeps_defaults: bool) -> T {
    let value = from_json(key, json);
    if keeps_defaults
        && new_members::may_be_computed(json, &value)
        && let Some(completed) = round_trip::storable(&value)
    {
        fields::initialize(key, completed.as_bytes());
    }
    value
}

/// Stores the members that a field lacks, so that queries see the values that methods see.
pub(super) fn store_member_defaults<T: Value>(key: &str) {
    let Some(json) = fields::get(key) else { return };
    let value: T = from_json(key, &json);
    if let Some(completed) = round_trip::storable(&value)
        && new_members::has_new_member(&json, completed.as_bytes())
    {
        fields::initialize(key, completed.as_bytes());
    }
}

/// Reads the value of a field. One of another type ends the call.
pub(crate) fn from_json<T: DeserializeOwned>(key: &str, json: &[u8]) -> T {
    json::parse(json).unwrap_or_else(|error| {
        let shown = String::from_utf8_lossy(&json[..json.len().min(SHOWN_BYTES_MAX)]);
        abort(&format!(
            "the field {key} is no {}: {error}; it has {shown}",
            type_name::<T>()
        ))
    })
}

/// What a value was like before a method could change it.
///
/// It is the value's own JSON, and not the stored one. That can differ without a change, as by the
/// order of a `HashMap`.
pub struct Baseline(String);

impl Baseline {
    pub(crate) fn of(value: &impl Serialize) -> Self {
        Self(json::exact(value).unwrap_or_else(|error| inexact(value, &error)))
    }

    /// Whether `value` is another struct or collection, which can be the old one after a change as
    /// well as a new one.
    pub(super) fn is_ambiguous<T: Value>(&self, value: &T) -> bool {
        json::exact(value).is_ok_and(|json| {
            json != self.0 && is_compound(&json) && can_be_change_of(&self.0, &json, value)
        })
    }
}

/// Describes a value that cannot be stored, so that a change of it is noticed. An initial value
/// such as an infinite minimum is no error while it stays.
fn inexact(value: &impl Serialize, error: &serde_json::Error) -> String {
    let json = serde_json::to_string(value).unwrap_or_default();
    format!("{error}: {json}")
}

/// Sets a field, unless the value equals its `baseline`. A value that would not come back as it is
/// ends the call. Returns the JSON that it has written.
pub(crate) fn store<T: Value>(key: &str, value: &T, baseline: Option<&Baseline>) -> Option<String> {
    let json = json::with_fingerprint(value);
    let is_as = |Baseline(before): &Baseline| match &json {
        Ok((json, _)) => before == json,
        Err(error) => *before == inexact(value, error),
    };
    if baseline.is_some_and(is_as) {
        return None;
    }
    let json = json
        .map_err(|error| error.to_string())
        .and_then(|(json, fingerprint)| round_trip::check(value, &json, fingerprint).map(|()| json))
        .unwrap_or_else(|error| abort(&format!("the field {key} cannot be stored: {error}")));
    fields::set(key, json.as_bytes());
    turn::note_write();
    Some(json)
}

/// Adds what [`store`] would write to `changes`.
pub(super) fn collect_change(
    key: &str,
    value: &impl Serialize,
    baseline: Option<&Baseline>,
    changes: &mut Changes,
) {
    if baseline.is_none_or(|Baseline(before)| *before != Baseline::of(value).0) {
        changes.set(key, json::exact(value).ok());
    }
}

/// Like [`store`], for a field of the class that a method may have changed or assigned. A new value
/// ends the expiry of the old one.
pub(crate) fn store_property<T: Value>(key: &str, value: &T, baseline: Option<&Baseline>) {
    let Some(json) = store(key, value, baseline) else {
        return;
    };
    if !baseline.is_some_and(|Baseline(before)| can_be_change_of(before, &json, value)) {
        remove_old_expiry(key);
    }
}

/// Returns whether a value is stored as a number.
pub(super) fn is_number(value: &impl Serialize) -> bool {
    json::exact(value).is_ok_and(|json| replacement::is_number(&json))
}

/// Removes the expiry of a field's earlier value. The host would keep it, because the SDK has read
/// that value.
pub(super) fn remove_old_expiry(key: &str) {
    if !turn::has_set_expiry(key) {
        fields::expire(key, None);
    }
}

/// Deletes a field, if it exists.
pub(crate) fn delete(key: &str) {
    if fields::delete(key) {
        turn::note_write();
    }
}

/// Deletes all entries of the map or list with this name.
pub(crate) fn clear_collection(name: &str) {
    if fields::clear_collection(name) {
        turn::note_write();
    }
}

/// Lets the value that the method leaves in a field have the field's present expiry.
pub(crate) fn keep_expiry(key: &str) {
    // The host keeps the expiry only of a field that the method has read. A `Lazy` may not have.
    fields::get(key);
    turn::note_expiry(key);
}

/// Returns the fields whose keys begin with `prefix`, in order. It reads them in pages.
pub(crate) fn starting_with(prefix: String) -> impl Iterator<Item = Field> {
    let mut start = Some(String::new());
    let pages = std::iter::from_fn(move || {
        let page = fields::scan(&prefix, &start.take()?, None, false, PAGE);
        let last = page.items.last().filter(|_| page.more);
        start = last.map(|field| successor(&field.key));
        Some(page.items)
    });
    pages.flatten()
}

/// The least text that is greater than `key`.
pub(super) fn successor(key: &str) -> String {
    format!("{key}\0")
}
