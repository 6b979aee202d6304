//! The state schema of a class in the form that queries use, with the initial values of its fields.
//! A process parses each schema once, because parsing costs more than a small query.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Arc, LazyLock, PoisonError, RwLock};

use bytes::Bytes;
use serde_json::Value;
use serde_json::value::RawValue;

use super::computed_values::{COMPUTED_KEYWORD, computed_members};
use crate::catalog::{Class, StateShape};
use crate::limits::MIB;
use crate::wire::{Field, QueryMatch};

/// Total size of the texts and computed paths of the cached schemas. A full cache is emptied, and
/// the schemas that are still in use are parsed again.
const CACHED_BYTES_MAX: usize = 2 * MIB;

/// The parsed schemas by their text, so that a deployment needs no invalidation.
static CACHE: LazyLock<RwLock<HashMap<String, Arc<ParsedSchema>>>> = LazyLock::new(RwLock::default);

/// A parsed [`StateShape::schema`].
pub(super) struct ParsedSchema {
    /// The JSON Schema; `null` if the class declares no state.
    pub(super) document: Value,
    /// The text of the document.
    pub(super) text: String,
    /// The [paths](super::ComputedPath) whose initial values only the class's code can tell.
    pub(super) computed: BTreeSet<String>,
    /// Whether the search for computed members has exceeded its limit, so that `computed` has none.
    pub(super) has_untracked_members: bool,
    /// The size that counts towards [`CACHED_BYTES_MAX`].
    bytes: usize,
    /// The JSON text of each field's `default`. The document would round large numbers.
    defaults: BTreeMap<String, Bytes>,
}

impl ParsedSchema {
    /// Returns the parsed schema of `state` from the cache, or parses it.
    pub(super) fn of(state: Option<&StateShape>) -> Arc<Self> {
        let text = state.map_or("", |state| state.schema.as_str());
        let cache = CACHE.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(parsed) = cache.get(text) {
            return parsed.clone();
        }
        drop(cache);

        let document = state.map(StateShape::document).unwrap_or_default();
        let mut defaults = defaults(text);
        // The `default` of a computed field is only a sample, for the checks of a deployment.
        // Components of cluster version 32 list such fields under `computed`, but their upgrade
        // need not store them.
        let keys = |keyword: &str| -> Vec<String> {
            let keys = document[keyword].as_array().into_iter().flatten();
            keys.filter_map(Value::as_str).map(str::to_owned).collect()
        };
        let mut computed = BTreeSet::from_iter(keys("computedFields"));
        for key in computed.iter().chain(&keys("computed")) {
            defaults.remove(key);
        }
        let members = if text.contains(COMPUTED_KEYWORD) {
            computed_members(&document)
        } else {
            Some(Vec::new())
        };
        let has_untracked_members = members.is_none();
        computed.extend(members.into_iter().flatten());
        let parsed = Arc::new(Self {
            has_untracked_members,
            bytes: text.len() + computed.iter().map(String::len).sum::<usize>(),
            document,
            text: text.to_owned(),
            computed,
            defaults,
        });
        let mut cache = CACHE.write().unwrap_or_else(PoisonError::into_inner);
        if cache.values().map(|it| it.bytes).sum::<usize>() + parsed.bytes > CACHED_BYTES_MAX {
            cache.clear();
        }
        cache.insert(text.to_owned(), parsed.clone());
        parsed
    }

    /// Whether the `default` of a field is its exact initial value.
    pub(super) fn has_default(&self, key: &str) -> bool {
        self.defaults.contains_key(key)
    }

    pub(super) fn is_computed(&self, path: &str) -> bool {
        self.computed.contains(path)
    }
}

/// Returns the `default` of each property of a schema. The entries of a collection have no initial
/// value.
fn defaults(schema: &str) -> BTreeMap<String, Bytes> {
    fn members(json: &str) -> BTreeMap<String, &RawValue> {
        serde_json::from_str(json).unwrap_or_default()
    }

    let properties = members(schema).remove("properties");
    let properties = members(properties.map_or("", RawValue::get)).into_iter();
    properties
        .filter(|(key, _)| !key.ends_with("/*") && !key.ends_with("/#"))
        .filter_map(|(key, property)| {
            let default = members(property.get()).remove("default")?;
            Some((key, Bytes::copy_from_slice(default.get().as_bytes())))
        })
        .collect()
}

/// Gives each item the initial value of each field in `keys` that the item lacks.
///
/// The initial value is the JSON text of the property's `default` in the state schema. The SDKs
/// store all values as JSON, bytes included, so a stored field would have the same form. A field
/// that only the canary declares gets the canary's default. A field stays absent if it has no
/// default, or if its initial value is computed.
pub fn add_initial_values(class: &Class, keys: &[String], items: &mut [QueryMatch]) {
    if items.iter().all(|item| item.fields.len() == keys.len()) {
        return;
    }
    let stable = ParsedSchema::of(class.state.as_ref());
    let canary = class.canary.as_ref();
    let canary = canary.map(|canary| ParsedSchema::of(canary.class.state.as_ref()));
    for key in keys {
        let schema = match &canary {
            Some(canary) if stable.document["properties"].get(key).is_none() => canary,
            _ => &stable,
        };
        let Some(value) = schema.defaults.get(key) else {
            continue;
        };
        for item in &mut *items {
            if item.fields.iter().all(|field| field.key != *key) && !item.omitted.contains(key) {
                item.fields.push(Field {
                    key: key.clone(),
                    value: value.clone(),
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Canary;

    fn class(properties: &str) -> Class {
        let schema = format!(r#"{{"computed": ["sample"], "properties": {{{properties}}}}}"#);
        Class {
            state: Some(StateShape::new(1, schema).unwrap()),
            ..Class::default()
        }
    }

    #[test]
    fn missing_field_gets_the_exact_text_of_its_default() {
        let mut stable = class(
            r#""stored": {"default": 1}, "big": {"default": 18446744073709551617}, "any": true,
               "none": {"default": null}, "computed": {}, "map/*": {"default": 0},
               "sample": {"default": {"id": "x"}}"#,
        );
        stable.canary = Some(Box::new(Canary {
            percent: 1,
            class: class(r#""added": {"default": "new"}, "computed": {"default": 5}"#),
        }));
        let field = |key: &str, value: &'static str| Field {
            key: key.into(),
            value: value.into(),
        };
        let mut items = [QueryMatch {
            fields: vec![field("stored", "2")],
            ..QueryMatch::default()
        }];
        let keys = [
            "stored", "big", "any", "none", "computed", "map/*", "added", "sample",
        ];
        add_initial_values(&stable, &keys.map(String::from), &mut items);
        let expected = [
            field("stored", "2"),
            field("big", "18446744073709551617"),
            field("none", "null"),
            field("added", "\"new\""),
        ];
        assert_eq!(items[0].fields, expected);
    }

    #[test]
    fn schema_is_parsed_once() {
        let state = class(r#""once": {}"#).state;
        let parsed = || ParsedSchema::of(state.as_ref());
        assert!(Arc::ptr_eq(&parsed(), &parsed()));
    }
}
