//! The form of a method's schema from which clients are generated.
//!
//! The catalog stores the exact schema, in which one WIT type has two forms: an argument can give a
//! 64-bit integer as a string, omit an `option` member, and repeat a flag, and a result does none
//! of that. The checks of a deployment need the difference. A client needs one type for each name,
//! so that it can pass a result back as an argument.

use std::collections::BTreeMap;
use std::mem;

use serde_json::Value;

use super::keywords::{Definitions, JsonType, Schema};
use super::method::MethodSchema;

impl MethodSchema {
    /// Returns the schema with plain integers, and with one definition for each named type of WIT.
    ///
    /// The method accepts all arguments that the returned schema allows, and the returned schema
    /// allows all results of the method. If two different schemas have one name, all types of the
    /// method stay where they are.
    #[must_use]
    pub fn published(mut self) -> Self {
        for schema in self.outermost_mut() {
            remove_digit_strings(schema);
        }
        self.clone().with_named_definitions().unwrap_or(self)
    }

    /// Moves each named type into the definitions. Returns `None` for a conflict of names.
    fn with_named_definitions(mut self) -> Option<Self> {
        let stored = mem::take(&mut self.definitions);
        let new_name =
            |(key, schema): (&String, &Schema)| Some((key.clone(), schema.wit_name()?.to_owned()));
        let mut extractor = Extractor {
            renamed: stored.iter().filter_map(new_name).collect(),
            definitions: Definitions::new(),
        };

        for (key, mut schema) in stored {
            extractor.extract(&mut schema)?;
            if !extractor.renamed.contains_key(&key) {
                extractor.define(key, schema)?;
            }
        }
        for schema in self.outermost_mut() {
            extractor.extract(schema)?;
        }
        self.definitions = extractor.definitions;
        Some(self)
    }

    fn outermost_mut(&mut self) -> impl Iterator<Item = &mut Schema> {
        let params = self.params.iter_mut().map(|param| &mut param.schema);
        params
            .chain(&mut self.result)
            .chain(&mut self.error)
            .chain(self.definitions.values_mut())
    }
}

/// Collects named types. Its methods return `None` for a conflict of names.
struct Extractor {
    /// The name of each named type that is stored as a definition, by the key of that definition.
    renamed: BTreeMap<String, String>,
    definitions: Definitions,
}

impl Extractor {
    /// Replaces each named type in `schema` by a reference.
    fn extract(&mut self, schema: &mut Schema) -> Option<()> {
        let key = schema.referenced_name();
        if let Some(name) = key.and_then(|key| self.renamed.get(key)) {
            schema.reference = Schema::named(name).reference;
        }
        for part in schema.parts_mut() {
            self.extract(part)?;
        }

        let Some(name) = schema.wit_name().map(str::to_owned) else {
            return Some(());
        };
        let definition = mem::replace(schema, Schema::named(&name));
        self.define(name, common_form(definition))
    }

    fn define(&mut self, name: String, schema: Schema) -> Option<()> {
        let Some(known) = self.definitions.get(&name) else {
            self.definitions.insert(name, schema);
            return Some(());
        };
        (*known == schema).then_some(())
    }
}

/// Returns the form of a named type that arguments have, which also allows all results.
fn common_form(mut schema: Schema) -> Schema {
    let members = &schema.properties;
    let is_option = |name: &String| {
        let member = members.get(name);
        member.is_some_and(|member| member.default == Some(Value::Null))
    };
    schema.required.retain(|name| !is_option(name));
    Schema {
        title: None,
        format: None,
        unique_items: false,
        ..schema
    }
}

/// Replaces each union of an integer and its string of digits by the integer.
fn remove_digit_strings(schema: &mut Schema) {
    if let [integer, digits] = schema.any_of.as_slice()
        && integer.ty == Some(JsonType::Integer)
        && integer.format.is_some()
        && digits.ty == Some(JsonType::String)
        && digits.format == integer.format
    {
        *schema = Schema {
            description: schema.description.take(),
            default: schema.default.take(),
            ..integer.clone()
        };
    }
    for part in schema.parts_mut() {
        remove_digit_strings(part);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use serde_json::json;

    use super::*;
    use crate::wit_types::{DEPTH_MAX, NamedItems, WitType};

    /// What cluster version 32 has stored for [`echo`] of [`account`].
    const STORED_BY_32: &str = concat!(
        r#"{"name":"echo","params":[{"name":"value","required":true,"schema":{"type":"object","#,
        r#""properties":{"note":{"default":null,"anyOf":[{"type":"string"},{"type":"null"}]},"#,
        r#""rights":{"type":"array","items":{"enum":["read"],"type":"string"}}},"#,
        r#""required":["rights"],"additionalProperties":false}}],"result":{"type":"object","#,
        r#""properties":{"note":{"default":null,"anyOf":[{"type":"string"},{"type":"null"}]},"#,
        r#""rights":{"type":"array","items":{"enum":["read"],"type":"string"},"#,
        r#""uniqueItems":true}},"required":["note","rights"],"additionalProperties":false}}"#,
    );

    fn record<const N: usize>(fields: [(&str, WitType); N]) -> WitType {
        let fields = fields.into_iter().map(|(name, ty)| (name.to_owned(), ty));
        WitType::Record(fields.collect())
    }

    fn rights() -> WitType {
        WitType::Flags(NamedItems::new(vec!["read".to_owned()])).named("Rights")
    }

    fn account() -> WitType {
        let note = WitType::Option(Box::new(WitType::String));
        record([("note", note), ("rights", rights())]).named("Account")
    }

    fn echo(ty: &WitType) -> MethodSchema {
        MethodSchema::from_wit("echo", &[("value".to_owned(), ty.clone())], Some(ty))
    }

    fn in_lists(ty: WitType, levels: usize) -> WitType {
        (0..levels).fold(ty, |ty, _| WitType::List(Box::new(ty)))
    }

    #[test]
    fn named_type_is_one_definition_for_arguments_and_results() {
        let ty = record([("total", WitType::U64), ("owner", account())]).named("Usage");
        let published = echo(&ty).published();
        assert_eq!(published.params[0].schema, Schema::named("Usage"));
        assert_eq!(published.result, Some(Schema::named("Usage")));

        let total =
            json!({ "type": "integer", "format": "uint64", "minimum": 0, "maximum": u64::MAX });
        let note = json!({ "default": null, "anyOf": [{ "type": "string" }, { "type": "null" }] });
        let expected = json!({
            "Usage": {
                "type": "object",
                "properties": { "total": total, "owner": { "$ref": "#/$defs/Account" } },
                "required": ["total", "owner"],
                "additionalProperties": false,
            },
            "Account": {
                "type": "object",
                "properties": { "note": note, "rights": { "$ref": "#/$defs/Rights" } },
                "required": ["rights"],
                "additionalProperties": false,
            },
            "Rights": { "type": "array", "items": { "type": "string", "enum": ["read"] } },
        });
        assert_eq!(json!(published.definitions), expected);
        assert_eq!(published.clone().published(), published);
    }

    #[test]
    fn definition_does_not_depend_on_the_depth_of_its_use() {
        let expected = echo(&account()).published().definitions;
        for levels in 1..DEPTH_MAX - 2 {
            let published = echo(&in_lists(account(), levels)).published();
            assert_eq!(published.check(), Ok(()), "{levels}");
            for (name, schema) in &expected {
                assert_eq!(published.definitions.get(name), Some(schema), "{levels}");
            }
        }
    }

    #[test]
    fn deepest_named_types_can_be_stored_and_published() {
        let wrap = |ty, level| {
            let cases = vec![("some".to_owned(), Some(ty))];
            WitType::Variant(NamedItems::new(cases)).named(&format!("Level{level}"))
        };
        let stored = echo(&(1..DEPTH_MAX).fold(WitType::U64, wrap));
        let parsed: MethodSchema = serde_json::from_str(&stored.to_json()).unwrap();
        let published = parsed.published();
        assert_eq!(published.check(), Ok(()));
        assert_eq!(published.definitions.len(), DEPTH_MAX - 1);
    }

    #[test]
    fn names_break_no_callers_of_a_version_that_was_stored_without_them() {
        let old: MethodSchema = serde_json::from_str(STORED_BY_32).unwrap();
        let mut unnamed = account();
        unnamed.name_all(&mut || None);
        assert_eq!(echo(&unnamed).to_json(), STORED_BY_32);

        let mut renamed = account();
        renamed.name_all(&mut || Some("Other"));
        for new in [echo(&account()), echo(&renamed)] {
            assert_eq!(old.breaking_changes(&new), []);
            assert_eq!(new.breaking_changes(&old), []);
        }
    }

    #[test]
    fn removed_option_of_a_named_result_breaks_callers() {
        let returning = |ty: &WitType| MethodSchema::from_wit("get", &[], Some(ty));
        let smaller = record([("rights", rights())]).named("Account");
        let changes = returning(&account()).breaking_changes(&returning(&smaller));
        assert_eq!(changes.len(), 1);
        assert_eq!(changes[0].description, "result.note is removed");
    }

    #[test]
    fn different_types_of_one_name_stay_where_they_are() {
        let stored = echo(&WitType::Tuple(vec![rights(), account().named("Rights")]));
        assert_eq!(stored.clone().published(), stored);
    }

    #[test]
    fn titles_of_a_declared_schema_are_no_names() {
        let declared = json!({
            "name": "get",
            "result": { "title": "Note", "type": "array", "items": { "$ref": "#/$defs/Card" } },
            "$defs": { "Card": { "title": "Examples", "type": "object" } },
        });
        let declared: MethodSchema = serde_json::from_value(declared).unwrap();
        assert_eq!(declared.clone().published(), declared);
    }
}
