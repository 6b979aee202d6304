//! The changes that a method has made to its struct, and that are not stored yet.

use std::collections::{BTreeMap, BTreeSet};

/// The differences between the struct and the stored fields.
#[derive(Default)]
pub struct Changes {
    /// The JSON of each changed field by its key; none for a deleted field.
    pub(super) values: BTreeMap<String, Option<String>>,
    /// The fields whose new value cannot be stored, and the maps and lists that were replaced.
    pub(super) unavailable: BTreeSet<String>,
}

impl Changes {
    /// Adds a changed value.
    pub(super) fn set(&mut self, key: &str, json: Option<String>) {
        if json.is_some() {
            self.values.insert(key.to_owned(), json);
        } else {
            self.unavailable.insert(key.to_owned());
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.values.is_empty() && self.unavailable.is_empty()
    }

    pub(super) fn lacks(&self, key: &str) -> bool {
        self.unavailable.contains(key) || self.unavailable.contains(name_of(key))
    }
}

/// The field of the struct that a key belongs to.
pub(super) fn name_of(key: &str) -> &str {
    key.split_once('/').map_or(key, |(name, _)| name)
}
