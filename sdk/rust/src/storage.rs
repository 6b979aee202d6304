//! Fields as JSON: those of the current object in a component, and a map for each thread in unit
//! tests.

use std::any::type_name;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{abort, json};

#[cfg(target_family = "wasm")]
pub(crate) use crate::bindings::oprc::odgm::fields::{
    clear, delete, erase, expire, get, initialize, list, set,
};
#[cfg(not(target_family = "wasm"))]
pub(crate) use memory::{clear, clear as erase, delete, expire, get, list, set, set as initialize};

/// The bytes of a stored value that an error shows.
const SHOWN_BYTES_MAX: usize = 200;

/// Reads the value of a field. One of another type ends the call.
pub(crate) fn from_json<T: DeserializeOwned>(key: &str, json: &[u8]) -> T {
    serde_json::from_slice(json).unwrap_or_else(|error| {
        let shown = String::from_utf8_lossy(&json[..json.len().min(SHOWN_BYTES_MAX)]);
        abort(&format!(
            "the field {key} is no {}: {error}; it has {shown}",
            type_name::<T>()
        ))
    })
}

/// Writes arguments or an event. A value that JSON would change ends the call.
pub(crate) fn to_json(name: &str, value: &impl Serialize) -> Vec<u8> {
    json::exact(value).unwrap_or_else(|error| abort(&format!("{name} has no JSON form: {error}")))
}

/// Sets a field. A value that could not be read again ends the call: it is nested too deeply, or
/// its `Serialize` and `Deserialize` do not agree.
pub(crate) fn store<T: Serialize + DeserializeOwned>(key: &str, value: &T) {
    match readable_json(value) {
        Ok(json) => set(key, &json),
        Err(error) => abort(&format!("the field {key} cannot be stored: {error}")),
    }
}

/// Returns the default for a missing field, and stores it if the next call could get another one.
///
/// The type does not tell that. But a random value differs from a second default, and a time has
/// digits, which no derived default has.
pub(crate) fn initial<T: Default + Serialize + DeserializeOwned>(key: &str) -> T {
    let value = T::default();
    let tree = |value: &T| serde_json::to_value(value).ok();
    let first = tree(&value);
    let may_vary = first.as_ref().is_none_or(has_digits) || first != tree(&T::default());
    // A default such as an infinite minimum cannot be stored, but can be read.
    if may_vary && let Ok(json) = readable_json(&value) {
        initialize(key, &json);
    }
    value
}

/// Whether a number or a text in the value has a digit other than 0.
fn has_digits(value: &Value) -> bool {
    match value {
        Value::Array(items) => items.iter().any(has_digits),
        Value::Object(members) => members.values().any(has_digits),
        scalar => scalar.to_string().contains(|c| matches!(c, '1'..='9')),
    }
}

fn readable_json<T: Serialize + DeserializeOwned>(value: &T) -> serde_json::Result<Vec<u8>> {
    let json = json::exact(value)?;
    serde_json::from_slice::<T>(&json).map(|_| json)
}

pub(crate) fn milliseconds(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(not(target_family = "wasm"))]
mod memory {
    use std::cell::RefCell;
    use std::collections::BTreeMap;
    use std::ops::Bound;

    use crate::bindings::oprc::odgm::fields::{Field, Page};

    thread_local! {
        static FIELDS: RefCell<BTreeMap<String, Vec<u8>>> = const { RefCell::new(BTreeMap::new()) };
    }

    pub(crate) fn get(key: &str) -> Option<Vec<u8>> {
        FIELDS.with_borrow(|fields| fields.get(key).cloned())
    }

    pub(crate) fn set(key: &str, value: &[u8]) {
        FIELDS.with_borrow_mut(|fields| fields.insert(key.to_owned(), value.to_owned()));
    }

    pub(crate) fn delete(key: &str) -> bool {
        FIELDS.with_borrow_mut(|fields| fields.remove(key).is_some())
    }

    pub(crate) fn clear() {
        FIELDS.with_borrow_mut(BTreeMap::clear);
    }

    /// Has no effect, like timers.
    pub(crate) fn expire(_key: &str, _after: Option<u64>) {}

    pub(crate) fn list(prefix: &str, after: &str, limit: u32) -> Page {
        FIELDS.with_borrow(|fields| {
            let following = fields.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
            let mut matching = following.filter(|(key, _)| key.starts_with(prefix));
            let field = |(key, value): (&String, &Vec<u8>)| Field {
                key: key.clone(),
                value: value.clone(),
            };
            let items = matching.by_ref().take(limit as usize).map(field).collect();
            Page {
                items,
                more: matching.next().is_some(),
            }
        })
    }
}
