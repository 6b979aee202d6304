//! The JSON documents of `objects.run-query`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::failure::{abort, invalid_argument};
use crate::host::objects;
use crate::json;

/// The operator whose operands can be joined, because each of their words must match.
pub(super) const SEARCH: &str = "search";

/// A request. A count has only the conditions and the flags.
#[derive(Clone, Default, Serialize)]
pub(super) struct Request {
    #[serde(rename = "where")]
    pub(super) conditions: BTreeMap<String, Comparisons>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) order: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(super) fields: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) limit: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) after: Option<String>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) count: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) scan: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) snapshot: bool,
}

/// The operators of one field, each with the JSON of its operand.
#[derive(Clone, Default)]
pub(super) struct Comparisons(Vec<(&'static str, String)>);

/// The result of a request for objects.
#[derive(Deserialize)]
pub(super) struct Objects {
    pub(super) items: Vec<Item>,
    pub(super) next: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Item {
    pub(super) id: String,
    pub(super) version: u64,
    #[serde(default)]
    fields: BTreeMap<String, Box<RawValue>>,
    /// The values that are not exactly JSON text, in base64.
    #[serde(default)]
    bytes: BTreeMap<String, String>,
}

/// The result of a request with `count`.
#[derive(Deserialize)]
pub(super) struct Count {
    pub(super) count: u64,
}

impl Request {
    /// Returns the keys of the fields on which the result depends.
    pub(super) fn used_keys(&self) -> Vec<&str> {
        let order = self.order.iter().map(|it| it.trim_start_matches('-'));
        let others = self.conditions.keys().chain(&self.fields);
        let names = others.map(String::as_str).chain(order);
        let keys = names.map(|name| name.split_once("#/").map_or(name, |(key, _)| key));
        keys.collect()
    }

    /// Runs the request. A request that the host cannot parse ends the call with `invalid`.
    pub(super) fn send<R: DeserializeOwned>(&self, class: &str) -> R {
        let request = serde_json::to_string(self).unwrap_or_else(|error| malformed(&error));
        match objects::run_query(class, &request) {
            Ok(result) => json::parse(result.as_bytes()).unwrap_or_else(|error| malformed(&error)),
            Err(problem) => invalid_argument(&problem.detail),
        }
    }
}

impl Comparisons {
    pub(super) fn add(&mut self, operator: &'static str, operand: String) {
        match self.0.iter_mut().find(|(own, _)| *own == operator) {
            Some((_, earlier)) if *earlier == operand => {}
            Some((SEARCH, earlier)) => {
                // Both operands are JSON strings, so this drops the two quotes between them.
                *earlier = format!("{} {}", &earlier[..earlier.len() - 1], &operand[1..]);
            }
            _ => self.0.push((operator, operand)),
        }
    }
}

impl Serialize for Comparisons {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(operator, operand)| {
            let operand = serde_json::from_str::<&RawValue>(operand);
            (operator, operand.unwrap_or_else(|error| malformed(&error)))
        }))
    }
}

impl Item {
    /// Returns the stored bytes of a field; none if the item lacks the field.
    pub(super) fn value(&self, key: &str) -> Option<Vec<u8>> {
        if let Some(json) = self.fields.get(key) {
            return Some(json.get().into());
        }
        let decoded = STANDARD.decode(self.bytes.get(key)?);
        Some(decoded.unwrap_or_else(|error| malformed(&error)))
    }
}

pub(super) fn encode_cursor(cursor: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(cursor)
}

pub(super) fn decode_cursor(cursor: &str) -> Vec<u8> {
    let decoded = URL_SAFE_NO_PAD.decode(cursor);
    decoded.unwrap_or_else(|error| malformed(&error))
}

fn malformed(error: &dyn std::error::Error) -> ! {
    abort(&format!("a query or its result is malformed: {error}"))
}
