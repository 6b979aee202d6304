//! The fields of an object while it gets a new state version.

use std::time::Duration;

use super::expiry;
use super::storage::{self, successor};
use super::stored::Stored;
use crate::duration::milliseconds;
use crate::failure::abort;
use crate::host::fields;
use crate::value::{Value, to_json};

/// The host keeps the state version of an object in this field.
const VERSION_FIELD: &str = "$state-version";

/// The fields of an object as they are stored, for the hook that has the mark `#[upgrade]`.
///
/// The struct no longer has the old fields, so they are named by their keys: `total` for a field,
/// and `notes/KEY` for an entry of a map. A value that does not have the requested type fails the
/// upgrade.
///
/// ```
/// # #[oprc::class]
/// # #[derive(Default)]
/// # struct Order { cents: u64 }
/// #[oprc::methods]
/// impl Order {
///     #[upgrade(version = 2)]
///     fn upgrade(from: u32, state: &mut oprc::StoredState) {
///         if from < 2 {
///             let total: f64 = state.take("total").unwrap_or_default();
///             state.set("cents", &((total * 100.0).round() as u64));
///         }
///     }
/// }
/// ```
pub struct StoredState(());

impl StoredState {
    pub(super) fn new() -> Self {
        Self(())
    }

    /// Returns the value of a field; none if it does not exist.
    #[must_use]
    pub fn get<T: Value>(&self, key: &str) -> Option<T> {
        storage::load(key)
    }

    /// Like [`Self::get`], and deletes the field.
    pub fn take<T: Value>(&mut self, key: &str) -> Option<T> {
        let value = self.get(key);
        self.remove(key);
        value
    }

    /// Sets a field.
    pub fn set<T: Value>(&mut self, key: &str, value: &T) {
        storage::store(key, value, None);
    }

    /// Deletes a field, or all entries of the map or list with this name. The upgrade fails if the
    /// hook has not read them, unless a deployment has given them up with `--lose-state`.
    pub fn remove(&mut self, key: &str) {
        storage::delete(key);
        if !key.contains('/') {
            storage::clear_collection(key);
        }
    }

    /// Deletes the field with this key after a delay, or never.
    pub fn expire(&mut self, key: &str, after: Option<Duration>) {
        expiry::expire(key, after.map(milliseconds));
    }

    /// Gives a field, map or list another name. Each value keeps its expiry.
    pub fn rename(&mut self, old: &str, new: &str) {
        let entries = storage::starting_with(format!("{old}/"));
        if let Some(value) = fields::get(old) {
            // The host recognizes a rename by its value, which other fields can have too. So the
            // field moves while it has a unique value. A write after a read keeps the expiry.
            let placeholder = to_json(old, &format!("$renamed {old} to {new}"));
            fields::set(old, placeholder.as_bytes());
            let _ = fields::get(old);
            fields::delete(old);
            fields::set(new, placeholder.as_bytes());
            let _ = fields::get(new);
            fields::set(new, &value);
        }
        for (key, value) in entries.map(|entry| (entry.key, entry.value)) {
            fields::delete(&key);
            fields::set(&format!("{new}{}", &key[old.len()..]), &value);
        }
    }

    /// Converts each entry of the map with this name.
    pub fn convert_map<T: Value, U: Value>(&mut self, name: &str, convert: impl FnMut(T) -> U) {
        convert_entries(name, None, convert);
    }

    /// Converts each element of the list with this name.
    pub fn convert_list<T: Value, U: Value>(&mut self, name: &str, convert: impl FnMut(T) -> U) {
        convert_entries(name, Some(&format!("{name}/bounds")), convert);
    }

    /// Returns the fields whose keys begin with `prefix`, with their whole keys.
    pub fn starting_with<T: Value>(
        &self,
        prefix: &str,
    ) -> impl Iterator<Item = (String, T)> + use<T> {
        storage::starting_with(prefix.to_owned()).map(|field| {
            let value = storage::from_json(&field.key, &field.value);
            (field.key, value)
        })
    }
}

fn convert_entries<T: Value, U: Value>(
    name: &str,
    except: Option<&str>,
    mut convert: impl FnMut(T) -> U,
) {
    let entries = storage::starting_with(format!("{name}/"));
    for entry in entries.filter(|entry| Some(entry.key.as_str()) != except) {
        let converted = convert(storage::from_json(&entry.key, &entry.value));
        storage::store(&entry.key, &converted, None);
    }
}

/// Ends the call if the object has a field that the class does not. The hook runs only once, so
/// what it has forgotten must fail now.
pub(super) fn check_declared(declared: &[(&str, &mut dyn Stored)]) {
    let mut after = String::new();
    while let Some(field) = fields::scan("", &successor(&after), None, false, 1)
        .items
        .pop()
    {
        let key = field.key;
        let collection = key.split_once('/').map(|(name, _)| name);
        let has_it = |(name, field): &(&str, &mut dyn Stored)| match field.suffix() {
            "" => *name == key,
            // Without bounds, these are the entries of a map.
            "/#" => Some(*name) == collection && fields::get(&format!("{name}/bounds")).is_some(),
            _ => Some(*name) == collection,
        };
        if key != VERSION_FIELD && !declared.iter().any(has_it) {
            abort(&format!(
                "the class does not declare the field {key}; convert or remove it in the upgrade"
            ));
        }

        // The other entries of a collection need no check.
        let last_entry = collection.map(|name| format!("{name}/{}", char::MAX));
        after = last_entry.unwrap_or_default().max(key);
    }
}
