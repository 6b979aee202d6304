//! The part of JSON Schema that describes the types of programming languages.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;
use std::sync::LazyLock;

use indexmap::IndexMap;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Number, Value};

/// What a reference has before the name of its definition.
const REFERENCE_PREFIX: &str = "#/$defs/";

/// The `format` of a named type of WIT. The `title` beside it is the name.
const WIT_FORMAT: &str = "wit";

/// Named types.
pub type Definitions = BTreeMap<String, Schema>;

/// A type: a reference, a union, a choice of constants, or one JSON type with its constraints.
/// Without any of these, it allows all values.
///
/// Other keywords are errors, because the host would publish them without enforcing them.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase")]
#[allow(missing_docs, reason = "each is the keyword of that name")]
pub struct Schema {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub title: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub default: Option<Value>,
    #[serde(rename = "$ref", skip_serializing_if = "Option::is_none")]
    pub reference: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub any_of: Vec<Schema>,
    #[serde(
        rename = "const",
        deserialize_with = "present",
        skip_serializing_if = "Option::is_none"
    )]
    pub constant: Option<Value>,
    #[serde(rename = "enum", skip_serializing_if = "Vec::is_empty")]
    pub cases: Vec<Value>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub ty: Option<JsonType>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub format: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub minimum: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maximum: Option<Number>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_length: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_length: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pattern: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub content_encoding: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub prefix_items: Vec<Schema>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub items: Option<Box<Schema>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub min_items: Option<usize>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_items: Option<usize>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unique_items: bool,
    #[serde(skip_serializing_if = "IndexMap::is_empty")]
    pub properties: IndexMap<String, Schema>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub required: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub property_names: Option<Box<Schema>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub additional_properties: Option<Additional>,
}

/// The keyword `type`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[allow(missing_docs, reason = "each is the type of that name")]
pub enum JsonType {
    Null,
    Boolean,
    Integer,
    Number,
    String,
    Array,
    Object,
}

/// The keyword `additionalProperties`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(
    untagged,
    expecting = "additionalProperties must be a boolean or a supported schema"
)]
pub enum Additional {
    /// Other members can have any value, or are not allowed.
    Allowed(bool),
    /// Other members have this type.
    Typed(Box<Schema>),
}

/// Keeps `null` apart from an absent keyword.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    Value::deserialize(deserializer).map(Some)
}

impl Schema {
    /// The type of all values.
    pub fn any() -> &'static Self {
        static ANY: LazyLock<Schema> = LazyLock::new(Schema::default);
        &ANY
    }

    /// All values of a JSON type.
    pub fn of(ty: JsonType) -> Self {
        Self {
            ty: Some(ty),
            ..Self::default()
        }
    }

    /// The values of any of the `branches`.
    pub fn union(branches: Vec<Self>) -> Self {
        Self {
            any_of: branches,
            ..Self::default()
        }
    }

    /// A reference to the definition `name`.
    pub fn named(name: &str) -> Self {
        Self {
            reference: Some(format!("{REFERENCE_PREFIX}{name}")),
            ..Self::default()
        }
    }

    /// An object that allows no members until [`Self::add_member`] declares them.
    pub fn closed_object() -> Self {
        Self {
            additional_properties: Some(Additional::Allowed(false)),
            ..Self::of(JsonType::Object)
        }
    }

    /// An array with these `items`. The first `required` ones must be there.
    pub fn tuple(items: Vec<Self>, required: usize) -> Self {
        Self {
            min_items: Some(required),
            max_items: Some(items.len()),
            prefix_items: items,
            ..Self::of(JsonType::Array)
        }
    }

    /// Declares a member of an object.
    pub fn add_member(&mut self, name: &str, schema: Self, is_required: bool) {
        self.properties.insert(name.to_owned(), schema);
        self.required.extend(is_required.then(|| name.to_owned()));
    }

    /// The name of the definition that this refers to.
    pub fn referenced_name(&self) -> Option<&str> {
        self.reference.as_ref()?.strip_prefix(REFERENCE_PREFIX)
    }

    /// The name of the WIT type that this describes, if it has one.
    pub(super) fn wit_name(&self) -> Option<&str> {
        let is_valid =
            |name: &&str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let is_of_wit = self.format.as_deref() == Some(WIT_FORMAT);
        self.title.as_deref().filter(|_| is_of_wit).filter(is_valid)
    }

    /// Annotates this as the WIT type `name`, with keywords that each release accepts.
    pub(super) fn set_wit_name(&mut self, name: &str) {
        self.title = Some(name.to_owned());
        self.format = Some(WIT_FORMAT.to_owned());
    }

    /// The values of `const` or `enum`; empty if there is neither.
    pub fn constants(&self) -> &[Value] {
        self.constant
            .as_ref()
            .map_or(&self.cases[..], slice::from_ref)
    }

    /// Whether it allows all values by itself.
    pub fn is_any(&self) -> bool {
        self.ty.is_none()
            && self.reference.is_none()
            && self.any_of.is_empty()
            && self.constants().is_empty()
    }

    /// Whether it is a string that stands for bytes.
    pub fn is_bytes(&self) -> bool {
        self.content_encoding.is_some()
    }

    /// The type of the item of an array at `index`.
    pub fn item(&self, index: usize) -> &Self {
        let declared = self.prefix_items.get(index).or(self.items.as_deref());
        declared.unwrap_or(Self::any())
    }

    /// The type of a member of an object. `None` if the object cannot have it.
    pub fn member(&self, name: &str) -> Option<&Self> {
        self.properties.get(name).or_else(|| self.other_members())
    }

    /// The type of the members that are not in `properties`. `None` if the object is closed.
    pub fn other_members(&self) -> Option<&Self> {
        match &self.additional_properties {
            None | Some(Additional::Allowed(true)) => Some(Self::any()),
            Some(Additional::Allowed(false)) => None,
            Some(Additional::Typed(schema)) => Some(schema),
        }
    }

    /// Whether an object must have this member.
    pub fn requires(&self, member: &str) -> bool {
        self.required.iter().any(|name| name == member)
    }

    /// The types that a value can have, in their declared order. None is a union or a reference.
    pub fn branches<'a>(&'a self, definitions: &'a Definitions) -> Vec<&'a Self> {
        let mut found = Vec::new();
        let mut followed = BTreeSet::new();
        let mut open = vec![self];
        while let Some(schema) = open.pop() {
            if let Some(name) = schema.referenced_name() {
                open.extend(definitions.get(name).filter(|_| followed.insert(name)));
            } else if schema.any_of.is_empty() {
                found.push(schema);
            } else {
                open.extend(schema.any_of.iter().rev());
            }
        }
        found
    }

    /// The schemas directly inside this one.
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        let additional = match &self.additional_properties {
            Some(Additional::Typed(schema)) => Some(&**schema),
            _ => None,
        };
        self.any_of
            .iter()
            .chain(&self.prefix_items)
            .chain(self.items.as_deref())
            .chain(self.properties.values())
            .chain(self.property_names.as_deref())
            .chain(additional)
    }

    /// As [`Self::parts`], to change them.
    pub fn parts_mut(&mut self) -> impl Iterator<Item = &mut Self> {
        let additional = match &mut self.additional_properties {
            Some(Additional::Typed(schema)) => Some(&mut **schema),
            _ => None,
        };
        self.any_of
            .iter_mut()
            .chain(&mut self.prefix_items)
            .chain(self.items.as_deref_mut())
            .chain(self.properties.values_mut())
            .chain(self.property_names.as_deref_mut())
            .chain(additional)
    }

    /// Checks that this schema, without its parts, has only keywords that take effect together.
    pub(super) fn check_keywords(&self, definitions: &Definitions) -> Result<(), String> {
        if let Some(reference) = &self.reference
            && !self
                .referenced_name()
                .is_some_and(|name| definitions.contains_key(name))
        {
            return Err(format!("{reference} is not in $defs"));
        }

        let kinds = [
            self.reference.is_some(),
            !self.any_of.is_empty(),
            self.ty.is_some() || !self.constants().is_empty(),
        ];
        if kinds.into_iter().filter(|&is_kind| is_kind).count() > 1 {
            return Err("$ref and anyOf allow only annotations beside them".into());
        }
        if self.ty.is_none() && self.has_constraints() {
            return Err("a schema with constraints needs a type".into());
        }
        if self
            .constants()
            .iter()
            .any(|value| value.is_array() || value.is_object())
        {
            return Err("const and enum allow no arrays and objects".into());
        }
        if self
            .content_encoding
            .as_ref()
            .is_some_and(|encoding| encoding != "base64")
        {
            return Err("contentEncoding must be base64".into());
        }
        Ok(())
    }

    fn has_constraints(&self) -> bool {
        let lengths = [
            self.min_length,
            self.max_length,
            self.min_items,
            self.max_items,
        ];
        lengths.iter().any(Option::is_some)
            || self.minimum.is_some()
            || self.maximum.is_some()
            || self.pattern.is_some()
            || self.is_bytes()
            || self.unique_items
            || !self.required.is_empty()
            || self.additional_properties.is_some()
            || self.parts().count() > self.any_of.len()
    }
}
