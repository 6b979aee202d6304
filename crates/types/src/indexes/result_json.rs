//! Writes the JSON form of a query's result, which guests, REST and gRPC share.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::Serialize;
use serde_json::value::RawValue;

use super::include::{Included, Referenced};
use crate::error::{Code, Problem};
use crate::limits::QUERY_BYTES_MAX;
use crate::wire::QueryMatch;

/// What each included object counts for the size of a result, beside its id and its values.
const ITEM_BYTES: usize = 32;

/// The result of a [`super::QueryRequest`]. [`super::Groups`] writes the result of an aggregate.
#[derive(Debug, Clone, Copy)]
pub enum QueryResult<'a> {
    /// The objects that the query has found.
    Objects {
        /// In the order of the query. The position of the last item is the next cursor.
        items: &'a [QueryMatch],
        /// Whether more objects follow.
        more: bool,
        /// The objects that the items refer to.
        included: &'a [Included],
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
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    included: BTreeMap<&'a str, Reference<'a>>,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Reference<'a> {
    One(Option<Item<'a>>),
    List(Vec<Item<'a>>),
}

impl QueryResult<'_> {
    /// Returns `{"items": [...], "next": CURSOR}` or `{"count": N}`.
    ///
    /// # Errors
    /// `invalid` if the included objects have more than [`QUERY_BYTES_MAX`]. An object counts once
    /// for each item that includes it.
    pub fn to_json(self) -> Result<String, Problem> {
        let document = match self {
            Self::Objects {
                items,
                more,
                included,
            } => {
                let last = items.last().filter(|_| more);
                let mut bytes = 0;
                let item = |found| Item::including(found, included, &mut bytes);
                Document::Objects {
                    items: items.iter().map(item).collect::<Result<_, _>>()?,
                    next: last.map(|last| URL_SAFE_NO_PAD.encode(&last.position)),
                }
            }
            Self::Count(count) => Document::Count { count },
        };
        // Serialization fails only for a map whose keys are not strings.
        Ok(serde_json::to_string(&document).unwrap_or_default())
    }
}

impl<'a> Item<'a> {
    /// An item with the objects that it refers to. Their size is added to `bytes`.
    fn including(
        found: &'a QueryMatch,
        included: &'a [Included],
        bytes: &mut usize,
    ) -> Result<Self, Problem> {
        let mut embed = |object: &'a QueryMatch| {
            let values = object.fields.iter().map(|it| it.key.len() + it.value.len());
            *bytes += ITEM_BYTES + object.object.id.len() + values.sum::<usize>();
            if *bytes > QUERY_BYTES_MAX {
                let detail = format!("the included objects have more than {QUERY_BYTES_MAX} bytes");
                return Err(Problem::new(Code::Invalid, detail)
                    .hint("give the query a smaller `limit`, or include fewer fields"));
            }
            Ok(Self::new(object, &[]))
        };

        let mut item = Self::new(found, included);
        for objects in included {
            let reference = match objects.referenced_by(found) {
                Referenced::One(object) => Reference::One(object.map(&mut embed).transpose()?),
                Referenced::List(list) => {
                    Reference::List(list.into_iter().map(&mut embed).collect::<Result<_, _>>()?)
                }
            };
            item.included.insert(&objects.include.path, reference);
        }
        Ok(item)
    }

    /// A reader can recover the exact bytes of each value. So a value with white space around its
    /// JSON text, which the reader's parser would drop, goes to `bytes` like any other non-JSON.
    fn new(found: &'a QueryMatch, included: &[Included]) -> Self {
        let mut item = Self {
            id: &found.object.id,
            version: found.object.tag.version,
            fields: BTreeMap::new(),
            bytes: BTreeMap::new(),
            included: BTreeMap::new(),
        };
        let is_hidden = |key: &str| included.iter().any(|it| it.include.hides(key));
        for field in found.fields.iter().filter(|field| !is_hidden(&field.key)) {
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
            included: &[],
        };
        let expected = concat!(
            r#"{"items":[{"id":"o\"1","version":3,"fields":{"a":[1.10, 9007199254740993]},"#,
            r#""bytes":{"b":"Iv8i","c":"MQo=","d":"","e":"dGV4dA=="}}],"next":"-_8"}"#
        );
        assert_eq!(result.to_json().unwrap(), expected);
    }

    #[test]
    fn last_page_has_no_cursor() {
        let result = QueryResult::Objects {
            items: &[QueryMatch::default()],
            more: false,
            included: &[],
        };
        let expected = r#"{"items":[{"id":"","version":0,"fields":{}}],"next":null}"#;
        assert_eq!(result.to_json().unwrap(), expected);
        assert_eq!(QueryResult::Count(12).to_json().unwrap(), r#"{"count":12}"#);
    }
}
