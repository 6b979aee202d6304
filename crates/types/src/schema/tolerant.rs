//! Reads the schemas in the answers of a server, which may be of a later release.
//!
//! A host refuses a keyword that it cannot enforce. A client leaves it out instead. The type is
//! then wider than the declared one, and the server still checks each value.

use std::collections::BTreeMap;

use indexmap::IndexMap;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::keywords::Schema;
use super::method::{MethodSchema, ParamSchema};

#[derive(Deserialize)]
struct Method {
    name: String,
    #[serde(default)]
    params: Vec<Param>,
    #[serde(default)]
    untyped: bool,
    result: Option<Known>,
    error: Option<Known>,
    #[serde(default, rename = "$defs")]
    definitions: BTreeMap<String, Known>,
}

#[derive(Deserialize)]
struct Param {
    name: String,
    #[serde(default)]
    required: bool,
    schema: Known,
}

/// The members of a schema, in their order.
type Keywords = IndexMap<String, Box<RawValue>>;

/// A schema without the keywords and types that this release does not know.
#[derive(Serialize, Deserialize)]
#[serde(from = "Keywords")]
struct Known(Schema);

impl From<Keywords> for Known {
    fn from(mut keywords: Keywords) -> Self {
        if let Some(schema) = parse(&keywords) {
            return Self(schema);
        }

        keywords.retain(|keyword, value| {
            match keyword.as_str() {
                "items" | "propertyNames" | "additionalProperties" => rewrite::<Self>(value),
                "anyOf" | "prefixItems" => rewrite::<Vec<Self>>(value),
                "properties" => rewrite::<IndexMap<String, Self>>(value),
                _ => {}
            }
            parse(&Keywords::from([(keyword.clone(), value.clone())])).is_some()
        });
        Self(parse(&keywords).unwrap_or_default())
    }
}

fn parse(keywords: &Keywords) -> Option<Schema> {
    serde_json::from_str(&serde_json::to_string(keywords).ok()?).ok()
}

/// Replaces `json` by what a `T` keeps of it, if it is one.
fn rewrite<T: Serialize + DeserializeOwned>(json: &mut Box<RawValue>) {
    let kept = serde_json::from_str::<T>(json.get()).and_then(|value| to_raw_value(&value));
    if let Ok(kept) = kept {
        *json = kept;
    }
}

impl MethodSchema {
    /// Reads a schema without what this release does not know. It is for `deserialize_with`.
    ///
    /// # Errors
    /// The JSON is not the schema of a method.
    pub fn deserialize_known<'de, D: Deserializer<'de>>(json: D) -> Result<Self, D::Error> {
        let method = Method::deserialize(json)?;
        let param = |param: Param| ParamSchema {
            name: param.name,
            required: param.required,
            schema: param.schema.0,
        };
        let definitions = method.definitions.into_iter();
        Ok(Self {
            name: method.name,
            params: method.params.into_iter().map(param).collect(),
            untyped: method.untyped,
            result: method.result.map(|known| known.0),
            error: method.error.map(|known| known.0),
            definitions: definitions.map(|(name, known)| (name, known.0)).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn only_unknown_keywords_and_types_are_left_out() {
        let later = r#"{"name":"m","pure":true,
            "params":[{"name":"p","required":true,"secret":true,"schema":{"type":"stream"}}],
            "result":{"type":"object","additionalProperties":false,"properties":{
                "z":{"anyOf":[{"type":"integer","multipleOf":2},{"type":"null"}]},
                "a":{"type":"array","items":{"type":"string","language":"de"}}}}}"#;
        let known = r#"{"name":"m","params":[{"name":"p","required":true,"schema":{}}],
            "result":{"type":"object","additionalProperties":false,"properties":{
                "z":{"anyOf":[{"type":"integer"},{"type":"null"}]},
                "a":{"type":"array","items":{"type":"string"}}}}}"#;

        let mut json = serde_json::Deserializer::from_str(later);
        let read = MethodSchema::deserialize_known(&mut json).unwrap();
        let expected: MethodSchema = serde_json::from_str(known).unwrap();
        assert_eq!(read.to_json(), expected.to_json());
    }
}
