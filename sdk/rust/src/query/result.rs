//! The JSON result of `objects.run-query`. Keys and values borrow from the text of the result, so
//! the only copy of a value is the one in the user's type.

use std::borrow::{Borrow, Cow};
use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::de::value::{MapAccessDeserializer, SeqAccessDeserializer};
use serde::de::{self, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::value::RawValue;

use crate::failure::abort;

/// The path of a field. It is copied only if its JSON has an escape sequence.
#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct Path<'r>(#[serde(borrow)] Cow<'r, str>);

/// JSON values by the paths of their fields.
pub(super) type Values<'r> = BTreeMap<Path<'r>, &'r RawValue>;

/// The result of a request for objects.
#[derive(Deserialize)]
pub(super) struct Objects<'r> {
    #[serde(borrow)]
    pub(super) items: Vec<Item<'r>>,
    pub(super) next: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Item<'r> {
    #[serde(borrow)]
    pub(super) id: Cow<'r, str>,
    pub(super) version: u64,
    #[serde(default, borrow)]
    fields: Values<'r>,
    /// The values that are not exactly JSON text, in base64.
    #[serde(default)]
    bytes: BTreeMap<String, String>,
    #[serde(default, borrow)]
    included: BTreeMap<Path<'r>, IncludedItems<'r>>,
}

/// The objects that one field refers to. In the JSON they are null, an item, or an array of items.
struct IncludedItems<'r>(Vec<Item<'r>>);

/// The result of a request with `count`.
#[derive(Deserialize)]
pub(super) struct Count {
    pub(super) count: u64,
}

/// The result of a request with `aggregate`.
#[derive(Deserialize)]
pub(super) struct Aggregated<'r> {
    #[serde(borrow)]
    pub(super) groups: Vec<Group<'r>>,
}

/// The key and the aggregates of one group.
#[derive(Deserialize)]
pub struct Group<'r> {
    #[serde(borrow)]
    pub(super) key: Values<'r>,
    pub(super) count: u64,
    #[serde(default, borrow)]
    pub(super) sum: Values<'r>,
    #[serde(default, borrow)]
    pub(super) avg: Values<'r>,
    #[serde(default, borrow)]
    pub(super) min: Values<'r>,
    #[serde(default, borrow)]
    pub(super) max: Values<'r>,
}

impl Borrow<str> for Path<'_> {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl<'r> Item<'r> {
    /// Returns the stored bytes of a field; none if the item lacks the field.
    pub(super) fn value(&self, key: &str) -> Option<Cow<'r, [u8]>> {
        if let Some(&json) = self.fields.get(key) {
            return Some(json.get().as_bytes().into());
        }
        let decoded = STANDARD.decode(self.bytes.get(key)?);
        Some(decoded.unwrap_or_else(|error| malformed(&error)).into())
    }

    /// Returns the existing objects whose ids are in a field.
    pub(super) fn included(&self, key: &str) -> &[Self] {
        self.included.get(key).map_or(&[], |items| &items.0)
    }
}

/// An untagged enum would buffer the JSON, which a `RawValue` does not support.
impl<'de: 'r, 'r> Deserialize<'de> for IncludedItems<'r> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(ItemsVisitor).map(Self)
    }
}

struct ItemsVisitor;

impl<'de> Visitor<'de> for ItemsVisitor {
    type Value = Vec<Item<'de>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("null, an item or an array of items")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Self::Value, E> {
        Ok(Vec::new())
    }

    fn visit_map<A: MapAccess<'de>>(self, item: A) -> Result<Self::Value, A::Error> {
        Item::deserialize(MapAccessDeserializer::new(item)).map(|item| vec![item])
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<Self::Value, A::Error> {
        Vec::deserialize(SeqAccessDeserializer::new(items))
    }
}

pub(super) fn parse<'r, R: Deserialize<'r>>(result: &'r str) -> R {
    serde_json::from_str(result).unwrap_or_else(|error| malformed(&error))
}

pub(super) fn encode_cursor(cursor: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(cursor)
}

pub(super) fn decode_cursor(cursor: &str) -> Vec<u8> {
    let decoded = URL_SAFE_NO_PAD.decode(cursor);
    decoded.unwrap_or_else(|error| malformed(&error))
}

pub(super) fn malformed(error: &dyn fmt::Display) -> ! {
    abort(&format!("a query or its result is malformed: {error}"))
}
