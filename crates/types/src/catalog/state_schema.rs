//! Compares two JSON Schemas (draft 2020-12) of stored state: does the new one read each value of
//! the old one as it was meant?
//!
//! A schema is taken as a list of alternatives, each with one JSON type. Every old alternative
//! needs a new one that reads it. The keywords that count are those of `docs/reference/values.md`;
//! others are ignored.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ptr;

use serde_json::Value;

use super::state_constraints::{Constraints, has_constraints};
use crate::version::{ClusterVersion, Feature};

/// The nesting of types that is compared. It limits the stack, and ends references that refer to
/// themselves.
const DEPTH_MAX: usize = 64;
/// The pairs of alternatives that one comparison looks at. The catalog compares while it applies an
/// entry.
const STEPS_MAX: usize = 1_000_000;
/// The alternatives of one type, such as the cases of an enum.
const ALTERNATIVES_MAX: usize = 10_000;
/// The nesting that [`Schema::text`] shows.
const TEXT_DEPTH: usize = 2;
/// The members and alternatives of one type that [`Schema::text`] shows.
const TEXT_ITEMS_MAX: usize = 8;

/// A schema inside its document, in which references are resolved.
#[derive(Clone, Copy)]
pub(crate) struct Schema<'a> {
    node: &'a Value,
    document: &'a Value,
}

/// The values of a schema that have one JSON type.
#[derive(Clone, Copy)]
struct Alternative<'a> {
    schema: Schema<'a>,
    /// The keyword `type`; `any` without one.
    kind: &'a str,
    /// The only value, if there is just one.
    constant: Option<&'a Value>,
    /// The name that is stored with each value, to tell it from those of other branches of a union.
    tag: Option<&'a str>,
    /// The keyword `order` of the schema, or of the nearest union or reference that leads to it.
    order: Option<&'a Value>,
    /// The outermost union or reference that leads to the schema and has constraints of its own.
    enclosing: Option<&'a Value>,
}

impl<'a> Schema<'a> {
    pub(crate) fn root(document: &'a Value) -> Self {
        Self {
            node: document,
            document,
        }
    }

    pub(crate) fn node(self) -> &'a Value {
        self.node
    }

    pub(crate) fn properties(self) -> impl Iterator<Item = (&'a str, Self)> {
        let members = self.node["properties"].as_object().into_iter().flatten();
        members.map(move |(name, node)| (name.as_str(), self.with(node)))
    }

    /// The type as a short text, such as `list<{price: number}> | null`.
    pub(super) fn text(self) -> String {
        self.text_within(TEXT_DEPTH)
    }

    fn text_within(self, depth: usize) -> String {
        joined(
            self.alternatives().into_iter().map(|each| each.text(depth)),
            " | ",
        )
    }

    fn with(self, node: &'a Value) -> Self {
        Self { node, ..self }
    }

    /// The schema under a keyword. An absent one allows any value.
    fn child(self, keyword: &str) -> Self {
        self.with(&self.node[keyword])
    }

    fn list(self, keyword: &str) -> &'a [Value] {
        self.node[keyword].as_array().map_or(&[], Vec::as_slice)
    }

    fn requires(self, member: &str) -> bool {
        self.list("required").iter().any(|name| name == member)
    }

    fn alternatives(self) -> Vec<Alternative<'a>> {
        let mut found = Vec::new();
        let mut open = vec![(self, None, None, None)];
        for _ in 0..ALTERNATIVES_MAX {
            let Some((schema, tag, order, enclosing)) = open.pop() else {
                break;
            };
            let node = schema.node;
            let tag = node["tag"].as_str().or(tag);
            let order = node.get("order").or(order);
            let of = |kind, constant| Alternative {
                schema,
                kind,
                constant,
                tag,
                order,
                enclosing,
            };
            let target = node["$ref"]
                .as_str()
                .and_then(|reference| self.document.pointer(reference.trim_start_matches('#')));
            let branches = ["anyOf", "oneOf", "allOf"]
                .into_iter()
                .flat_map(|keyword| schema.list(keyword));
            let parts: Vec<_> = branches.chain(target).collect();
            if !parts.is_empty() {
                let parts = parts.into_iter().rev();
                let enclosing = enclosing.or_else(|| has_constraints(node).then_some(node));
                open.extend(parts.map(|part| (self.with(part), tag, order, enclosing)));
                // Members beside the parts, as of a struct with a flattened enum, need a reader
                // too. So does each part of `allOf`.
                found.extend(node.get("properties").map(|_| of("object", None)));
            } else if node.get("const").is_some() || node.get("enum").is_some() {
                let constants = node.get("const").into_iter().chain(schema.list("enum"));
                found.extend(constants.map(|constant| of(kind_of(constant), Some(constant))));
            } else if let Some(kinds) = node["type"].as_array() {
                found.extend(
                    kinds
                        .iter()
                        .filter_map(Value::as_str)
                        .map(|kind| of(kind, None)),
                );
            } else {
                found.push(of(node["type"].as_str().unwrap_or("any"), None));
            }
        }
        found
    }
}

impl<'a> Alternative<'a> {
    fn format(self) -> Option<&'a str> {
        let node = self.schema.node;
        let set = (node["uniqueItems"] == true).then_some("set");
        // a double is the plain JSON number
        node["format"]
            .as_str()
            .filter(|format| *format != "double")
            .or(set)
    }

    /// The integers that a numeric type holds exactly.
    fn integers(self) -> (i128, i128) {
        if let Some(constant) = self.constant.and_then(Value::as_i64) {
            return (constant.into(), constant.into());
        }
        let bits = |prefix| {
            self.format()?
                .strip_prefix(prefix)?
                .parse::<u32>()
                .ok()
                .filter(|bits| (8..=64).contains(bits))
        };
        match (self.kind, self.format(), bits("uint"), bits("int")) {
            (_, _, Some(bits), _) => (0, (1 << bits) - 1),
            (_, _, _, Some(bits)) => (-(1 << (bits - 1)), (1 << (bits - 1)) - 1),
            ("number", None, ..) => (-(1 << f64::MANTISSA_DIGITS), 1 << f64::MANTISSA_DIGITS),
            ("number", Some("float"), ..) => {
                (-(1 << f32::MANTISSA_DIGITS), 1 << f32::MANTISSA_DIGITS)
            }
            (_, Some("uint" | "uint128"), ..) => (0, i128::MAX),
            _ => (i128::MIN, i128::MAX),
        }
    }

    /// Whether this alternative reads the values of `stored`, apart from their members and items.
    fn reads(self, stored: Self) -> bool {
        if self.tag != stored.tag {
            return false;
        }
        if let Some(constant) = self.constant {
            // The name of a number is its meaning: it changes if the cases of an enum are
            // reordered.
            let has_same_name =
                !constant.is_number() || self.schema.node["title"] == stored.schema.node["title"];
            return stored.constant == Some(constant) && has_same_name;
        }
        match (stored.kind, self.kind) {
            ("null", "null") => true,
            ("integer", "integer" | "number") => {
                let own = self.integers();
                let stored = stored.integers();
                self.format() != Some("seconds") && own.0 <= stored.0 && stored.1 <= own.1
            }
            ("number", "number") if stored.format() == Some("float") => {
                matches!(self.format(), None | Some("float"))
            }
            (stored_kind, kind) => stored_kind == kind && stored.format() == self.format(),
        }
    }

    fn constraints(self) -> Constraints<'a> {
        Constraints {
            nodes: [self.schema.node, self.enclosing.unwrap_or(&Value::Null)],
            kind: self.kind,
            constant: self.constant,
            integers: self.integers(),
            is_set: self.format() == Some("set"),
        }
    }

    fn text(self, depth: usize) -> String {
        let Self {
            schema,
            kind,
            constant,
            tag,
            ..
        } = self;
        if let Some(tag) = tag {
            return format!("tagged {tag}");
        }
        if let Some(constant) = constant {
            let name = schema.node["title"]
                .as_str()
                .filter(|_| constant.is_number());
            return name.map_or_else(
                || constant.to_string(),
                |name| format!("{name} = {constant}"),
            );
        }
        let name = self
            .format()
            .unwrap_or(if kind == "array" { "list" } else { kind });
        let Some(depth) = depth.checked_sub(1) else {
            return name.to_owned();
        };
        let inner = |schema: Schema<'_>| schema.text_within(depth);
        let tuple = schema.list("prefixItems");
        let mut members = schema.properties().peekable();
        match kind {
            "array" if tuple.is_empty() => format!("{name}<{}>", inner(schema.child("items"))),
            "array" => format!(
                "[{}]",
                joined(tuple.iter().map(|item| inner(schema.with(item))), ", ")
            ),
            "object" if members.peek().is_none() => format!("map<{}>", inner(entries(schema))),
            "object" => {
                let members = members.map(|(name, member)| format!("{name}: {}", inner(member)));
                format!("{{{}}}", joined(members, ", "))
            }
            _ => name.to_owned(),
        }
    }
}

/// The types that a field, or a value inside it, can have. Queries are checked against them.
pub(crate) struct Types<'a>(Vec<Alternative<'a>>);

impl<'a> Types<'a> {
    /// The types of all these schemas. Beyond [`ALTERNATIVES_MAX`], any value is allowed.
    pub(crate) fn of(schemas: impl IntoIterator<Item = Schema<'a>>) -> Self {
        let all = schemas.into_iter().flat_map(Schema::alternatives);
        let all: Vec<_> = all.take(ALTERNATIVES_MAX).collect();
        if all.len() == ALTERNATIVES_MAX {
            return Self::any();
        }
        Self(all)
    }

    pub(crate) fn any() -> Self {
        Self(Schema::root(&Value::Null).alternatives())
    }

    /// Whether a value can have one of these JSON types, as the keyword `type` names them.
    pub(crate) fn allows(&self, kinds: &[&str]) -> bool {
        self.0
            .iter()
            .any(|each| each.kind == "any" || kinds.contains(&each.kind))
    }

    /// Whether each value is a time or null.
    pub(crate) fn are_times(&self) -> bool {
        let mut values = self.0.iter().filter(|each| each.kind != "null").peekable();
        values.peek().is_some() && values.all(|each| each.format() == Some("date-time"))
    }

    /// The keyword `order` of each type except null.
    pub(crate) fn orders(&self) -> impl Iterator<Item = Option<&'a Value>> {
        let values = self.0.iter().filter(|each| each.kind != "null");
        values.map(|each| each.order)
    }

    /// All values that have one of these JSON types, if each such value is a constant.
    pub(crate) fn cases(&self, kinds: &[&str]) -> Option<Vec<&'a Value>> {
        let has_kind = |each: &&Alternative<'a>| each.kind == "any" || kinds.contains(&each.kind);
        let found = self.0.iter().filter(has_kind);
        found.map(|each| each.constant).collect()
    }

    /// The schema of each type that is a JSON object.
    pub(crate) fn records(&self) -> impl Iterator<Item = &'a Value> {
        let records = self.0.iter().filter(|each| each.kind == "object");
        records.map(|each| each.schema.node)
    }

    /// The schema that each JSON object among the values has, if there is just one such schema.
    pub(crate) fn only_record(&self) -> Option<Schema<'a>> {
        let is_object =
            |it: &&Alternative<'a>| it.tag.is_some() || matches!(it.kind, "object" | "any");
        let mut objects = self.0.iter().filter(is_object);
        let only = objects.next().filter(|it| it.tag.is_none())?;
        objects.next().is_none().then_some(only.schema)
    }

    /// The types of the elements of those that are lists.
    pub(crate) fn elements(&self) -> Self {
        let lists = self
            .0
            .iter()
            .filter(|each| matches!(each.kind, "array" | "any"));
        Self::of(lists.flat_map(|list| {
            let schema = list.schema;
            let tuple = schema.list("prefixItems");
            let rest = tuple.is_empty().then(|| schema.child("items"));
            tuple.iter().map(move |item| schema.with(item)).chain(rest)
        }))
    }

    /// The types after one step of a JSON pointer. `None` if no value has this member.
    pub(crate) fn member(&self, name: &str) -> Option<Self> {
        let found = Self::of(self.0.iter().filter_map(|each| {
            let schema = each.schema;
            match (each.tag, each.kind) {
                (Some(_), _) => {
                    matches!(name, "$type" | "$value").then(|| schema.with(&Value::Null))
                }
                (None, "any") => Some(schema),
                (None, "array") => {
                    let item = schema.list("prefixItems").get(name.parse::<usize>().ok()?);
                    Some(schema.with(item.unwrap_or(&schema.node["items"])))
                }
                (None, "object") => {
                    let others = entries(schema);
                    let is_map = others.node.is_object() || schema.properties().next().is_none();
                    let declared = schema.node["properties"].get(name);
                    declared
                        .map(|node| schema.with(node))
                        .or(is_map.then_some(others))
                }
                _ => None,
            }
        }));
        (!found.0.is_empty()).then_some(found)
    }

    /// See [`Schema::text`].
    pub(crate) fn text(&self) -> String {
        joined(self.0.iter().map(|each| each.text(TEXT_DEPTH)), " | ")
    }
}

/// The schema of the values of a map. One whose keys are numbers has it under a pattern.
fn entries(map: Schema<'_>) -> Schema<'_> {
    let patterns = map.node["patternProperties"].as_object();
    let of_pattern = patterns.and_then(|patterns| patterns.values().next());
    of_pattern.map_or_else(|| map.child("additionalProperties"), |node| map.with(node))
}

/// The form of the keys of a map, if they are numbers.
fn key_pattern(map: Schema<'_>) -> Option<&String> {
    map.node["patternProperties"].as_object()?.keys().next()
}

/// Whether the schema `read` of an object lacks a key that the schema `stored` allows.
fn has_fewer_keys(stored: Schema<'_>, read: Schema<'_>) -> bool {
    let is_map = |schema: Schema<'_>| {
        let values = entries(schema).node;
        values.is_object() || *values == true
    };
    let is_record = read.properties().next().is_some() || *entries(read).node == false;
    let patterns = [stored, read].map(|schema| schema.node["patternProperties"].as_object());
    match patterns {
        [Some(stored), Some(read)] => stored.keys().any(|pattern| !read.contains_key(pattern)),
        _ => is_map(stored) && !is_map(read) && is_record,
    }
}

fn kind_of(value: &Value) -> &'static str {
    match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(number) if number.is_f64() => "number",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    }
}

fn joined(mut texts: impl Iterator<Item = String>, separator: &str) -> String {
    let mut shown: Vec<_> = texts.by_ref().take(TEXT_ITEMS_MAX).collect();
    shown.extend(texts.next().map(|_| "...".to_owned()));
    shown.join(separator)
}

/// One comparison of two schemas. Its methods return the first change that breaks, which begins
/// with the path to it.
pub(super) struct Comparison {
    /// Whether the cluster has [`Feature::NarrowerTypes`].
    has_narrower_types: bool,
    /// The results for pairs of nodes, by their addresses. A pair that is still being compared
    /// counts as fine, which ends recursive types.
    known: HashMap<[usize; 3], Option<String>>,
    steps: usize,
}

impl Comparison {
    /// A comparison by the rules of a cluster version.
    pub(super) fn new(rules: ClusterVersion) -> Self {
        Self {
            has_narrower_types: rules.has(Feature::NarrowerTypes),
            known: HashMap::new(),
            steps: 0,
        }
    }

    /// Returns a breaking change for each field that has one. A new field breaks nothing: it has
    /// its initial value, or none.
    pub(super) fn of_fields(
        &mut self,
        stored: Schema<'_>,
        read: Schema<'_>,
    ) -> BTreeMap<String, String> {
        let changes = stored.properties().filter_map(|(name, field)| {
            let change = self.of_member(name, field, read, &Value::Null, 0)?;
            Some((name.to_owned(), format!("{name}{change}")))
        });
        changes.collect()
    }

    /// Compares a stored member with the one of this name in `record`. `defaults` is the initial
    /// value of the record.
    fn of_member(
        &mut self,
        name: &str,
        stored: Schema<'_>,
        record: Schema<'_>,
        defaults: &Value,
        depth: usize,
    ) -> Option<String> {
        let Some(member) = record.node["properties"].get(name) else {
            return Some(" is removed".to_owned());
        };
        let mut default = member.get("default").unwrap_or(&defaults[name]);
        // Serde does not take a missing member from the default of its record.
        if self.has_narrower_types && record.document["fillsMembers"] == false {
            default = &Value::Null;
        }
        self.of_schemas(stored, record.with(member), default, depth)
    }

    fn of_schemas(
        &mut self,
        stored: Schema<'_>,
        read: Schema<'_>,
        default: &Value,
        depth: usize,
    ) -> Option<String> {
        let pair = [stored.node, read.node, default].map(|node| ptr::from_ref(node).addr());
        if let Some(known) = self.known.get(&pair) {
            return known.clone();
        }
        self.known.insert(pair, None);
        let olds = stored.alternatives();
        let news = read.alternatives();
        let change = olds.into_iter().enumerate().find_map(|(index, old)| {
            let mut inner_change = None;
            // Most alternatives keep their position, so a large enum needs no search.
            for &new in news.get(index).into_iter().chain(&news) {
                self.steps += 1;
                if self.steps > STEPS_MAX || depth > DEPTH_MAX {
                    return Some(" is too complex to compare".to_owned());
                }
                if !new.reads(old) {
                    continue;
                }
                let change = self.of_parts(old, new, default, depth + 1);
                let change = change.or_else(|| self.of_constraints(old, new))?;
                inner_change.get_or_insert(change);
            }
            inner_change.or_else(|| {
                Some(format!(
                    ": {} becomes {}",
                    old.text(TEXT_DEPTH),
                    read.text()
                ))
            })
        });
        self.known.insert(pair, change.clone());
        change
    }

    /// Compares what two alternatives of the same type demand of a value, such as a pattern.
    fn of_constraints(&self, old: Alternative<'_>, new: Alternative<'_>) -> Option<String> {
        // A constant reads only the same constant.
        if !self.has_narrower_types || new.constant.is_some() {
            return None;
        }
        let change = |demand| format!(": {} becomes {} {demand}", old.text(1), new.text(1));
        if old.kind == "object" && has_fewer_keys(old.schema, new.schema) {
            return Some(change("with fewer keys".to_owned()));
        }
        let (keyword, value) = old.constraints().narrowed_by(&new.constraints())?;
        Some(change(format!("with \"{keyword}\": {value}")))
    }

    /// Compares the items or members of two alternatives of the same type.
    fn of_parts(
        &mut self,
        old: Alternative<'_>,
        new: Alternative<'_>,
        default: &Value,
        depth: usize,
    ) -> Option<String> {
        let stored = old.schema;
        let read = new.schema;
        let mut part = |path: &str, stored, read| {
            let change = self.of_schemas(stored, read, &Value::Null, depth)?;
            Some(format!("{path}{change}"))
        };
        match old.kind {
            "array" => {
                let olds = stored.list("prefixItems");
                let news = read.list("prefixItems");
                let most =
                    |schema: Schema<'_>| schema.node["maxItems"].as_u64().unwrap_or(u64::MAX);
                if olds.len() != news.len()
                    || most(read) < most(stored)
                    || read.node["minItems"].as_u64() > stored.node["minItems"].as_u64()
                {
                    return Some(format!(": {} becomes {}", old.text(1), new.text(1)));
                }
                let mut pairs = olds.iter().zip(news).enumerate();
                let in_tuple = pairs.find_map(|(index, (old, new))| {
                    part(&format!("[{index}]"), stored.with(old), read.with(new))
                });
                in_tuple.or_else(|| part("[]", stored.child("items"), read.child("items")))
            }
            "object"
                if key_pattern(read)
                    .is_some_and(|pattern| Some(pattern) != key_pattern(stored)) =>
            {
                Some("[key] has another type".to_owned())
            }
            "object" => part(
                "[key]",
                stored.child("propertyNames"),
                read.child("propertyNames"),
            )
            .or_else(|| part("[]", entries(stored), entries(read)))
            .or_else(|| self.of_members(stored, read, default, depth)),
            _ => None,
        }
    }

    fn of_members(
        &mut self,
        stored: Schema<'_>,
        read: Schema<'_>,
        defaults: &Value,
        depth: usize,
    ) -> Option<String> {
        let changed = stored.properties().find_map(|(name, member)| {
            let change = self.of_member(name, member, read, defaults, depth)?;
            Some(format!(".{name}{change}"))
        });
        changed.or_else(|| {
            let (name, _) = read.properties().find(|(name, member)| {
                let has_default = member.node.get("default").or(defaults.get(name)).is_some();
                read.requires(name) && !stored.requires(name) && !has_default
            })?;
            Some(format!(".{name} is new and has no default"))
        })
    }
}

/// A search for the members of stored records that other code reads without declaring them. Unlike
/// [`Comparison`], it skips the values that the other code cannot read at all, such as a new case
/// of an enum: reading those fails, so no write can drop a part of them.
#[derive(Default)]
pub(super) struct MemberSearch {
    /// The pairs of nodes that drop nothing or are being searched, by their addresses.
    visited: HashSet<[usize; 2]>,
    steps: usize,
}

impl MemberSearch {
    /// Returns the path of a dropped member for each field that has one.
    pub(super) fn of_fields(stored: Schema<'_>, read: Schema<'_>) -> BTreeMap<String, String> {
        let mut search = Self::default();
        let paths = stored.properties().filter_map(|(name, field)| {
            let reader = read.with(read.node["properties"].get(name)?);
            let path = search.in_schemas(field, reader, 0)?;
            Some((name.to_owned(), format!("{name}{path}")))
        });
        paths.collect()
    }

    fn in_schemas(&mut self, stored: Schema<'_>, read: Schema<'_>, depth: usize) -> Option<String> {
        let pair = [stored.node, read.node].map(|node| ptr::from_ref(node).addr());
        if stored.node.is_null() || !self.visited.insert(pair) {
            return None;
        }
        let readers = read.alternatives();
        let path = stored.alternatives().into_iter().find_map(|value| {
            if !matches!(value.kind, "array" | "object") {
                return None;
            }
            let mut first_path = None;
            for reader in &readers {
                self.steps += 1;
                if self.steps > STEPS_MAX || depth > DEPTH_MAX {
                    return Some(" (too complex to compare)".to_owned());
                }
                if reader.reads(value) && is_same_case(value.schema, reader.schema) {
                    let path = self.in_parts(value.schema, reader.schema, depth + 1)?;
                    first_path.get_or_insert(path);
                }
            }
            first_path
        });
        if path.is_some() {
            self.visited.remove(&pair);
        }
        path
    }

    /// Searches the items or members of two arrays or objects.
    fn in_parts(&mut self, stored: Schema<'_>, read: Schema<'_>, depth: usize) -> Option<String> {
        let mut part = |step: &str, stored, read| {
            let path = self.in_schemas(stored, read, depth)?;
            Some(format!("{step}{path}"))
        };
        let in_member =
            stored.properties().find_map(|(name, member)| {
                match read.node["properties"].get(name) {
                    Some(reader) => part(&format!(".{name}"), member, read.with(reader)),
                    None if entries(read).node.is_object() || *entries(read).node == true => None,
                    None => Some(format!(".{name}")),
                }
            });
        let tuples = stored.list("prefixItems").iter();
        let mut tuples = tuples.zip(read.list("prefixItems")).enumerate();
        in_member
            .or_else(|| {
                tuples.find_map(|(index, (item, reader))| {
                    part(&format!("[{index}]"), stored.with(item), read.with(reader))
                })
            })
            .or_else(|| part("[]", stored.child("items"), read.child("items")))
            .or_else(|| part("[]", entries(stored), entries(read)))
    }
}

/// Whether two records can be the same case of a union: `stored` has the members that `read`
/// requires, and their constant members agree.
fn is_same_case(stored: Schema<'_>, read: Schema<'_>) -> bool {
    read.properties().all(|(name, member)| {
        let Some(own) = stored.node["properties"].get(name) else {
            return !read.requires(name);
        };
        let constants = own.get("const").zip(member.node.get("const"));
        constants.is_none_or(|(own, expected)| own == expected)
    })
}
