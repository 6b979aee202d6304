//! Writes the JSON form of a query's result, which guests, REST and gRPC share.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::wire::QueryMatch;

/// The result of a [`super::QueryRequest`].
#[derive(Debug, Clone, Copy)]
pub enum QueryResult<'a> {
    /// The objects that the query has found.
    Objects {
        /// In the order of the query. The position of the last item is the next cursor.
        items: &'a [QueryMatch],
        /// Whether more objects follow.
        more: bool,
    },
    /// The number of matching objects.
    Count(u64),
}

#[derive(Serialize)]
#[serde(untagged)]
enum Document<'a> {
    Objects {
        items: Vec<Item<'a>>,
        next: Option<String>,
    },
    Count {
        count: u64,
    },
}

#[derive(Serialize)]
struct Item<'a> {
    id: &'a str,
    version: u64,
    fields: BTreeMap<&'a str, &'a RawValue>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    bytes: BTreeMap<&'a str, String>,
}

impl QueryResult<'_> {
    /// Returns `{"items": [...], "next": CURSOR}` or `{"count": N}`.
    pub fn to_json(self) -> String {
        let document = match self {
            Self::Objects { items, more } => {
                let last = items.last().filter(|_| more);
                Document::Objects {
                    items: items.iter().map(Item::new).collect(),
                    next: last.map(|last| URL_SAFE_NO_PAD.encode(&last.position)),
                }
            }
            Self::Count(count) => Document::Count { count },
        };
        // Serialization fails only for a map whose keys are not strings.
        serde_json::to_string(&document).unwrap_or_default()
    }
}

impl<'a> Item<'a> {
    /// A reader can recover the exact bytes of each value. So a value with white space around its
    /// JSON text, which the reader's parser would drop, goes to `bytes` like any other non-JSON.
    fn new(found: &'a QueryMatch) -> Self {
        let mut item = Self {
            id: &found.object.id,
            version: found.object.tag.version,
            fields: BTreeMap::new(),
            bytes: BTreeMap::new(),
        };
        for field in &found.fields {
            match serde_json::from_slice::<&RawValue>(&field.value) {
                Ok(json) if json.get().len() == field.value.len() => {
                    item.fields.insert(&field.key, json);
                }
                _ => {
                    item.bytes.insert(&field.key, STANDARD.encode(&field.value));
                }
            }
        }
        item
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::wire::Field;

    #[test]
    fn json_is_verbatim_and_other_values_are_base64() {
        let values: [(&str, &[u8]); 5] = [
            ("a", b"[1.10, 9007199254740993]"),
            ("b", b"\"\xff\""),
            ("c", b"1\n"),
            ("d", b""),
            ("e", b"text"),
        ];
        let mut found = QueryMatch {
            position: Bytes::from_static(&[0xfb, 0xff]),
            ..QueryMatch::default()
        };
        found.object.id = "o\"1".into();
        found.object.tag.version = 3;
        found.fields.extend(values.map(|(key, value)| Field {
            key: key.into(),
            value: Bytes::copy_from_slice(value),
        }));
        let result = QueryResult::Objects {
            items: &[found],
            more: true,
        };
        let expected = concat!(
            r#"{"items":[{"id":"o\"1","version":3,"fields":{"a":[1.10, 9007199254740993]},"#,
            r#""bytes":{"b":"Iv8i","c":"MQo=","d":"","e":"dGV4dA=="}}],"next":"-_8"}"#
        );
        assert_eq!(result.to_json(), expected);
    }

    #[test]
    fn last_page_has_no_cursor() {
        let result = QueryResult::Objects {
            items: &[QueryMatch::default()],
            more: false,
        };
        let expected = r#"{"items":[{"id":"","version":0,"fields":{}}],"next":null}"#;
        assert_eq!(result.to_json(), expected);
        assert_eq!(QueryResult::Count(12).to_json(), r#"{"count":12}"#);
    }
}
