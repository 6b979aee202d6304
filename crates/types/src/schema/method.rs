//! The types of one method.

use std::collections::BTreeSet;
use std::iter;

use serde::{Deserialize, Serialize};

use super::keywords::{Definitions, JsonType, Schema};

/// The nesting of schemas without a reference. JSON parsers limit the depth of the documents that
/// publish them.
const NESTING_MAX: usize = 48;

/// What a method takes and gives, with the names that its source has.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MethodSchema {
    /// Such as `addCard`. It becomes the exported name, in place of the one in WIT.
    pub name: String,
    /// Its parameters in order.
    #[serde(default)]
    pub params: Vec<ParamSchema>,
    /// Only a worker knows its parameters, so the host accepts any arguments.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untyped: bool,
    /// `None` if it returns nothing.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub result: Option<Schema>,
    /// Its own error. `None` if it declares none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<Schema>,
    /// The types that the others refer to.
    #[serde(
        default,
        rename = "$defs",
        skip_serializing_if = "Definitions::is_empty"
    )]
    pub definitions: Definitions,
}

/// A parameter.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ParamSchema {
    /// Its name in the source.
    pub name: String,
    /// A call cannot leave it out.
    #[serde(default)]
    pub required: bool,
    /// Its type and description.
    pub schema: Schema,
}

impl MethodSchema {
    /// The schema of an external function or task, which takes and gives any JSON.
    pub fn untyped(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            untyped: true,
            result: Some(Schema::default()),
            error: Some(Schema::default()),
            ..Self::default()
        }
    }

    /// The JSON text that the catalog stores.
    pub fn to_json(&self) -> String {
        // all keys are strings, so this cannot fail
        serde_json::to_string(self).unwrap_or_default()
    }

    /// The type of a body with the arguments by name.
    pub fn arguments_by_name(&self) -> Schema {
        if self.untyped {
            return Schema::of(JsonType::Object);
        }
        let mut object = Schema::closed_object();
        for param in &self.params {
            object.add_member(&param.name, param.schema.clone(), param.required);
        }
        object
    }

    /// The type of a body with the arguments in their order.
    pub fn arguments_by_position(&self) -> Schema {
        if self.untyped {
            return Schema::of(JsonType::Array);
        }
        let items = self.params.iter().map(|param| param.schema.clone());
        let last_required = self.params.iter().rposition(|param| param.required);
        Schema::tuple(items.collect(), last_required.map_or(0, |last| last + 1))
    }

    /// All schemas in this document, at any depth.
    pub fn schemas(&self) -> impl Iterator<Item = &Schema> {
        let mut open: Vec<_> = self.outermost().collect();
        iter::from_fn(move || {
            let schema = open.pop()?;
            open.extend(schema.parts());
            Some(schema)
        })
    }

    /// Checks what a component has declared.
    ///
    /// # Errors
    /// The reason why the host could not enforce or publish it.
    pub fn check(&self) -> Result<(), String> {
        if self.untyped {
            return Err("only an external function is `untyped`".to_owned());
        }

        let mut names = BTreeSet::new();
        if let Some(param) = self.params.iter().find(|param| !names.insert(&param.name)) {
            return Err(format!("two parameters have the name {}", param.name));
        }

        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
        let is_valid = |name: &str| !name.is_empty() && name.bytes().all(is_plain);
        if let Some(name) = self.definitions.keys().find(|name| !is_valid(name)) {
            return Err(format!(
                "{name:?} in $defs must consist of ASCII letters, digits, `_`, `.` and `-`"
            ));
        }

        if self.outermost().any(|schema| nesting(schema) > NESTING_MAX) {
            return Err(format!(
                "a type has more than {NESTING_MAX} levels; give a part of it a name"
            ));
        }
        self.schemas()
            .try_for_each(|schema| schema.check_keywords(&self.definitions))
    }

    fn outermost(&self) -> impl Iterator<Item = &Schema> {
        let params = self.params.iter().map(|param| &param.schema);
        params
            .chain(&self.result)
            .chain(&self.error)
            .chain(self.definitions.values())
    }
}

fn nesting(schema: &Schema) -> usize {
    1 + schema.parts().map(nesting).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn returning(schema: &str) -> Result<MethodSchema, String> {
        let text = format!(r#"{{"name":"m","params":[],"result":{schema}}}"#);
        let method: MethodSchema =
            serde_json::from_str(&text).map_err(|error| error.to_string())?;
        method.check().map(|()| method)
    }

    #[test]
    fn order_of_members_and_null_constants_are_kept() {
        let schema = r#"{"type":"object","properties":{"z":{"const":null},"a":{"default":null}}}"#;
        assert!(returning(schema).unwrap().to_json().contains(schema));
    }

    #[test]
    fn schema_that_would_not_be_enforced_is_rejected() {
        for (schema, expected) in [
            (r#"{"type":"number","multipleOf":2}"#, "multipleOf"),
            (r#"{"$ref":"other.json"}"#, "not in $defs"),
            (r#"{"anyOf":[{}],"type":"string"}"#, "only annotations"),
            (
                r#"{"type":"array","items":{"minLength":1}}"#,
                "needs a type",
            ),
            (r#"{"const":[]}"#, "no arrays"),
            (r#"{"type":"string","contentEncoding":"base32"}"#, "base64"),
        ] {
            let error = returning(schema).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
