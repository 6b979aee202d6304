//! The columns that the declared state of a class gives a table, and their types.

use oprc_host::FieldTypes;
use oprc_types::json::JsonMembers;
use serde::Deserialize;
use serde_json::Value;
use serde_json::value::RawValue;

use super::letters;

/// The parts of one type that are examined. A reference can lead to itself.
const PARTS_MAX: usize = 10_000;

/// How the cells of a column are read.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Kind {
    Text,
    Boolean,
    Integer,
    Number,
    /// A decimal number that is stored as a string.
    DecimalText,
    Date,
    Clock,
    DateTime(OffsetRule),
    /// The values of an enum.
    Cases(Vec<Value>),
    /// A list, a record or a tagged value, which a cell has as JSON.
    Json,
    /// No type or several. The text of a cell decides.
    Any,
}

/// Whether a stored time has an offset from UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum OffsetRule {
    Required,
    Optional,
    Forbidden,
}

/// What a column holds.
#[derive(Debug, Clone, PartialEq)]
pub(super) enum Content {
    /// The field with this key.
    Field(String, Kind),
    /// All entries of the map with this name.
    Map(String),
    /// All elements of the list with this name.
    List(String),
}

/// What a class declares about its state, which can be nothing.
pub(crate) struct DeclaredState {
    pub(super) version: Option<u32>,
    /// The fields and collections in their declared order, with the type of each value.
    properties: Vec<(String, Kind)>,
    /// Whether the class can have other fields.
    pub(super) is_open: bool,
    /// The server's check of written values.
    pub(super) types: Option<FieldTypes>,
}

impl Content {
    /// Whether the column is for the field with this full key.
    pub(super) fn holds(&self, key: &str) -> bool {
        match self {
            Self::Field(own, _) => own == key,
            Self::Map(name) | Self::List(name) => {
                key.split_once('/').is_some_and(|it| it.0 == name)
            }
        }
    }
}

impl DeclaredState {
    /// Reads the schema of `oprc:odgm/stored-state`.
    pub(crate) fn new(version: Option<u32>, schema: Option<&RawValue>) -> Self {
        #[derive(Deserialize)]
        struct Root<'a> {
            #[serde(borrow)]
            properties: JsonMembers<'a>,
        }

        let text = schema.map_or("{}", RawValue::get);
        let document: Value = serde_json::from_str(text).unwrap_or_default();
        let members = serde_json::from_str::<Root<'_>>(text).map(|root| root.properties.0);
        let is_open = members.is_err()
            || !matches!(
                document["additionalProperties"],
                Value::Null | Value::Bool(false)
            );
        let properties = members.into_iter().flatten().map(|(key, _)| {
            let kind = kind_of(&document["properties"][&*key], &document);
            (key.into_owned(), kind)
        });
        Self {
            version,
            properties: properties.collect(),
            is_open,
            types: (!is_open).then(|| FieldTypes::new(text)),
        }
    }

    /// The keys of the fields, with `NAME/*` for a map and `NAME/#` for a list.
    pub(super) fn keys(&self) -> impl Iterator<Item = &str> {
        self.properties.iter().map(|(key, _)| key.as_str())
    }

    /// What the column with this header holds. `None` if the class has no such field, or several
    /// whose names differ only in their spelling.
    pub(super) fn content_of(&self, header: &str) -> Option<Content> {
        if let Some(kind) = self.kind(header) {
            return Some(content(header, kind));
        }
        let entry = header.split_once('/');
        if let Some(kind) = entry.and_then(|(name, _)| self.kind(&format!("{name}/*"))) {
            return Some(content(header, kind));
        }
        if self.is_open {
            return Some(content(header, &Kind::Any));
        }
        let wanted = letters(header);
        let mut found = self.properties.iter().filter(|it| letters(&it.0) == wanted);
        let (key, kind) = found.next()?;
        found.next().is_none().then(|| content(key, kind))
    }

    fn kind(&self, key: &str) -> Option<&Kind> {
        let found = self.properties.iter().find(|it| it.0 == key);
        found.map(|(_, kind)| kind)
    }
}

fn content(key: &str, kind: &Kind) -> Content {
    match key.split_once('/') {
        Some((name, "*")) => Content::Map(name.to_owned()),
        Some((name, "#")) => Content::List(name.to_owned()),
        _ => Content::Field(key.to_owned(), kind.clone()),
    }
}

/// Joins the kinds of all alternatives of a type, apart from null.
fn kind_of(schema: &Value, document: &Value) -> Kind {
    let mut kinds = Vec::new();
    let mut open = vec![(schema, false)];
    for _ in 0..PARTS_MAX {
        let Some((node, is_decimal)) = open.pop() else {
            return kinds.into_iter().reduce(joined).unwrap_or(Kind::Any);
        };
        let is_decimal = is_decimal || node["order"] == "decimal";
        let pointer = node["$ref"].as_str().and_then(|it| it.strip_prefix('#'));
        let branches = ["anyOf", "oneOf", "allOf"].into_iter();
        let mut parts: Vec<_> = branches.flat_map(|it| list(&node[it])).collect();
        parts.extend(pointer.and_then(|it| document.pointer(it)));

        let constants = node.get("const").into_iter().chain(list(&node["enum"]));
        let constants: Vec<_> = constants.collect();
        if node.get("tag").is_some() {
            kinds.push(Kind::Json);
        } else if !parts.is_empty() {
            open.extend(parts.into_iter().rev().map(|part| (part, is_decimal)));
        } else if !constants.is_empty() {
            kinds.extend(constants.into_iter().filter_map(|value| match value {
                Value::Null => None,
                Value::Bool(_) => Some(Kind::Boolean),
                _ => Some(Kind::Cases(vec![value.clone()])),
            }));
        } else if let Some(names) = node["type"].as_array() {
            kinds.extend(names.iter().filter_map(|it| plain(it, node, is_decimal)));
        } else {
            kinds.extend(plain(&node["type"], node, is_decimal));
        }
    }
    Kind::Any
}

/// The kind of one JSON type of a schema; `None` for null.
fn plain(name: &Value, node: &Value, is_decimal: bool) -> Option<Kind> {
    Some(match (name.as_str(), node["format"].as_str()) {
        (Some("null"), _) => return None,
        (Some("boolean"), _) => Kind::Boolean,
        (Some("integer"), _) => Kind::Integer,
        (Some("number"), _) => Kind::Number,
        (Some("array" | "object"), _) => Kind::Json,
        (Some("string"), _) if is_decimal => Kind::DecimalText,
        (Some("string"), Some("date")) => Kind::Date,
        (Some("string"), Some("time" | "partial-time")) => Kind::Clock,
        (Some("string"), Some("partial-date-time")) => Kind::DateTime(OffsetRule::Forbidden),
        (Some("string"), Some("date-time")) if node["localTime"] == true => {
            Kind::DateTime(OffsetRule::Optional)
        }
        (Some("string"), Some("date-time")) => Kind::DateTime(OffsetRule::Required),
        (Some("string"), _) => Kind::Text,
        _ => Kind::Any,
    })
}

fn joined(one: Kind, other: Kind) -> Kind {
    match (one, other) {
        (Kind::Cases(mut cases), Kind::Cases(more)) => {
            cases.extend(more);
            Kind::Cases(cases)
        }
        (Kind::Integer, Kind::Number) | (Kind::Number, Kind::Integer) => Kind::Number,
        (Kind::DecimalText, Kind::Number) | (Kind::Number, Kind::DecimalText) => Kind::DecimalText,
        (Kind::Text, Kind::Cases(cases)) | (Kind::Cases(cases), Kind::Text)
            if cases.iter().all(Value::is_string) =>
        {
            Kind::Text
        }
        (one, other) if one == other => one,
        _ => Kind::Any,
    }
}

fn list(node: &Value) -> &[Value] {
    node.as_array().map_or(&[], Vec::as_slice)
}
