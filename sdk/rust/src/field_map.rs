//! Maps with one field for each entry.

use std::marker::PhantomData;
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::{access, storage};

const PAGE: u32 = 100;

/// A map with one field for each entry: the entry `apple` of the map `stock` is the field
/// `stock/apple`.
pub struct FieldMap<T> {
    pub(crate) name: &'static str,
    value: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> FieldMap<T> {
    /// The map with this name.
    pub const fn new(name: &'static str) -> Self {
        Self {
            name,
            value: PhantomData,
        }
    }

    /// Returns the value of an entry, or none if the entry does not exist.
    #[track_caller]
    pub fn get(&self, key: &str) -> Option<T> {
        let field = self.field(key);
        storage::get(&field).map(|json| storage::from_json(&field, &json))
    }

    /// Sets the value of an entry.
    #[track_caller]
    pub fn insert(&self, key: &str, value: &T) {
        storage::store(&self.field(key), value);
    }

    /// Deletes an entry. Returns whether it existed.
    #[track_caller]
    pub fn remove(&self, key: &str) -> bool {
        storage::delete(&self.field(key))
    }

    /// Deletes all entries.
    #[track_caller]
    pub fn clear(&self) {
        let prefix = self.field("");
        let mut after = String::new();
        loop {
            let page = storage::list(&prefix, &after, PAGE);
            for entry in page.items {
                storage::delete(&entry.key);
                after = entry.key;
            }
            if !page.more {
                return;
            }
        }
    }

    /// Sets the time after which an entry is deleted, like [`Field::expire`](crate::Field::expire).
    #[track_caller]
    pub fn expire(&self, key: &str, after: Option<Duration>) {
        storage::expire(&self.field(key), after.map(storage::milliseconds));
    }

    /// Returns the entries, ordered by key.
    #[track_caller]
    pub fn iter(&self) -> impl Iterator<Item = (String, T)> {
        self.starting_with("")
    }

    /// Returns the entries whose keys begin with `prefix`.
    #[track_caller]
    pub fn starting_with(&self, prefix: &str) -> impl Iterator<Item = (String, T)> {
        let prefix = self.field(prefix);
        let name_len = self.name.len() + 1;
        let mut next = Some(String::new());
        let pages = std::iter::from_fn(move || {
            let page = storage::list(&prefix, &next.take()?, PAGE);
            next = page
                .items
                .last()
                .filter(|_| page.more)
                .map(|item| item.key.clone());
            Some(page.items)
        });
        pages.flatten().map(move |item| {
            let value = storage::from_json(&item.key, &item.value);
            (item.key[name_len..].to_owned(), value)
        })
    }

    /// Returns the key of the field of an entry, which the caller is about to use.
    #[track_caller]
    fn field(&self, key: &str) -> String {
        access::note("collection", self.name);
        format!("{}/{key}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STOCK: FieldMap<u32> = FieldMap::new("stock");

    #[test]
    fn entries_of_several_pages_are_ordered_by_key() {
        for index in (0..250).rev() {
            STOCK.insert(&format!("k{index:03}"), &index);
        }
        FieldMap::<u32>::new("stock2").insert("other", &1);
        let values: Vec<_> = STOCK.iter().map(|(_, value)| value).collect();
        assert_eq!(values, (0..250).collect::<Vec<_>>());
        let keys: Vec<_> = STOCK.starting_with("k24").map(|(key, _)| key).collect();
        assert_eq!((keys.len(), keys[0].as_str()), (10, "k240"));
    }

    #[test]
    fn removed_entry_does_not_exist() {
        STOCK.insert("apple", &3);
        assert_eq!(STOCK.get("apple"), Some(3));
        assert!(STOCK.remove("apple"));
        assert!(!STOCK.remove("apple"));
        assert_eq!(STOCK.get("apple"), None);
    }
}
