//! Checks a field that a client writes against the state that its class declares.

use std::collections::BTreeMap;

use oprc_types::schema::{Definitions, JsonType, Schema};
use serde_json::Value;

use super::json_outline::Outline;
use super::json_text::{ValueError, excerpt, is_json};
use super::path::ValuePath;
use super::state_schema::Translation;
use super::validation::{Patterns, Validation};

/// The declared fields that an error lists.
const SHOWN_FIELDS_MAX: usize = 32;
/// The entry of a list with its first position, and that after its last one.
const BOUNDS: &str = "bounds";

/// The types of the fields of a class.
pub struct FieldTypes {
    /// The entries of a map are under `NAME/*`, and the elements of a list under `NAME/#`.
    declared: BTreeMap<String, Schema>,
    /// The type of any other field. `None` if there can be none.
    others: Option<Schema>,
    bounds: Schema,
    definitions: Definitions,
    patterns: Patterns,
}

impl FieldTypes {
    /// Reads the schema of `oprc:odgm/stored-state`. One without `properties` allows all fields.
    pub fn new(schema: &str) -> Self {
        let document: Value = serde_json::from_str(schema).unwrap_or_default();
        let mut translation = Translation::new(&document);

        let properties = document["properties"].as_object();
        let declared = properties.into_iter().flatten();
        let declared = declared.map(|(name, node)| (name.clone(), translation.field(node)));
        let declared = declared.collect();
        let others = match &document["additionalProperties"] {
            Value::Bool(false) => None,
            Value::Null if properties.is_some() => None,
            node => Some(translation.field(node)),
        };

        let (definitions, patterns) = translation.finish();
        Self {
            declared,
            others,
            bounds: Schema::tuple(vec![Schema::of(JsonType::Integer); 2], 2),
            definitions,
            patterns,
        }
    }

    /// Checks that the class has a field with this key, and can read `value` from it.
    ///
    /// # Errors
    /// A sentence that begins with the key, and says what is allowed and what was found, such as
    /// `lines[2].price: expected number, found string "5"`.
    pub fn check(&self, key: &str, value: &[u8]) -> Result<(), String> {
        self.check_value(key, value, false)
    }

    /// Like [`Self::check`], for a value from a backup or an export. It accepts all that a method
    /// can store, such as an undeclared member, or a string that does not match its `pattern`.
    ///
    /// # Errors
    /// Those of [`Self::check`] for an unknown field, another JSON type, or a missing member.
    pub fn check_leniently(&self, key: &str, value: &[u8]) -> Result<(), String> {
        self.check_value(key, value, true)
    }

    /// Whether the class has a field with this key.
    pub fn declares(&self, key: &str) -> bool {
        self.type_of(key).is_ok()
    }

    fn check_value(&self, key: &str, value: &[u8], is_lenient: bool) -> Result<(), String> {
        let schema = self.type_of(key)?;
        let Some(json) = str::from_utf8(value).ok().filter(|text| is_json(text)) else {
            let found = excerpt(&String::from_utf8_lossy(value));
            return Err(format!(
                "{key}: expected {schema}, found text that is not JSON: {found}; \
                 a string needs its double quotes"
            ));
        };

        let json = json.trim_ascii();
        let outline = Outline::new(json);
        let mut validation = Validation::new(&self.definitions, &self.patterns, &outline);
        validation.needs_plain_integers = true;
        validation.is_lenient = is_lenient;
        let checked = validation.check(json, schema, &ValuePath::root(key));
        checked.map_err(|ValueError(reason)| reason)
    }

    fn type_of(&self, key: &str) -> Result<&Schema, String> {
        if let Some((name, entry)) = key.split_once('/') {
            if let Some(entries) = self.declared.get(&format!("{name}/*")) {
                return Ok(entries);
            }
            if let Some(elements) = self.declared.get(&format!("{name}/#")) {
                return match entry.parse::<i64>() {
                    Ok(position) if position.to_string() == entry => Ok(elements),
                    _ if entry == BOUNDS => Ok(&self.bounds),
                    _ => Err(format!(
                        "{key}: {name} is a list, with the fields {name}/POSITION and {name}/{BOUNDS}"
                    )),
                };
            }
        }
        let found = self.declared.get(key).or(self.others.as_ref());
        found.ok_or_else(|| format!("{key}: unknown field; the class has {}", self.names()))
    }

    fn names(&self) -> String {
        let shown = |name: &String| name.replace("/*", "/KEY").replace("/#", "/POSITION");
        let names = self.declared.keys().take(SHOWN_FIELDS_MAX);
        let mut names: Vec<_> = names.map(shown).collect();
        if self.declared.len() > SHOWN_FIELDS_MAX {
            names.push("...".to_owned());
        }
        if names.is_empty() {
            return "none".to_owned();
        }
        names.join(", ")
    }
}
