//! Translates the JSON Schema of a class's state into the keywords that a validation enforces.
//!
//! That schema describes the types of a language, and `docs/reference/values.md` says which JSON
//! they are stored as. It differs from the schema of a method in these ways:
//!
//! - `tag` wraps a branch of a union, and a map can be an array of pairs.
//! - An object with `properties` has no other members, unless it says so.
//! - A required member can be absent if it has a default, or the initial value of its field has it.
//!   The latter does not hold if the root has `"fillsMembers": false`.
//! - References, unions and members can be combined, as for a flattened enum of Rust.
//!
//! What cannot be translated allows any value.

use std::slice;

use oprc_types::schema::{Additional, Definitions, JsonType, Schema};
use serde::Deserialize as _;
use serde_json::{Number, Value};

use super::string_formats::{LOCAL_DATE_TIME, LOCAL_TIME};
use super::validation::{Patterns, compile_pattern};

/// The nesting of one definition. It limits the stack.
const DEPTH_MAX: usize = 32;
/// The parts of one schema. Combined unions multiply, and a reference can lead to itself.
const STEPS_MAX: usize = 100_000;
/// The keys of a map with the format `integer-map`.
const INTEGER_PATTERN: &str = "^-?[0-9]+$";

/// The translation of one document.
pub(super) struct Translation<'d> {
    document: &'d Value,
    definitions: Definitions,
    patterns: Patterns,
    /// The definitions that have a name, but are not translated yet.
    pending: Vec<(&'d str, &'d Value)>,
    depth: usize,
    steps_left: usize,
}

/// Schemas that all apply to one value.
#[derive(Clone, Default)]
struct Parts<'d> {
    nodes: Vec<&'d Value>,
    /// The unions in them from which no branch has been chosen yet.
    unions: Vec<&'d [Value]>,
}

impl<'d> Parts<'d> {
    fn all(&self, keyword: &str) -> impl Iterator<Item = &'d Value> {
        self.nodes.iter().filter_map(move |node| node.get(keyword))
    }

    fn first(&self, keyword: &str) -> Option<&'d Value> {
        self.all(keyword).next()
    }

    fn text(&self, keyword: &str) -> Option<&'d str> {
        self.first(keyword)?.as_str()
    }

    fn number(&self, keyword: &str) -> Option<Number> {
        self.first(keyword)?.as_number().cloned()
    }

    fn count(&self, keyword: &str) -> Option<usize> {
        self.first(keyword)?.as_u64()?.try_into().ok()
    }

    /// Whether they say nothing but "one of these branches".
    fn are_only_a_union(&self) -> bool {
        self.unions.is_empty() && self.first("type").or(self.first("properties")).is_none()
    }
}

impl<'d> Translation<'d> {
    pub(super) fn new(document: &'d Value) -> Self {
        Self {
            document,
            definitions: Definitions::new(),
            patterns: Patterns::new(),
            pending: Vec::new(),
            depth: 0,
            steps_left: STEPS_MAX,
        }
    }

    /// Translates the schema of a field, whose `default` is its initial value.
    pub(super) fn field(&mut self, node: &'d Value) -> Schema {
        if self.document["fillsMembers"] == false {
            return self.part(node);
        }
        self.translate(node, &node["default"])
    }

    /// Returns what the translated schemas refer to.
    pub(super) fn finish(mut self) -> (Definitions, Patterns) {
        while let Some((name, node)) = self.pending.pop() {
            let schema = self.part(node);
            self.definitions.insert(name.to_owned(), schema);
        }
        (self.definitions, self.patterns)
    }

    /// Translates the schema of a value that has no initial one.
    fn part(&mut self, node: &'d Value) -> Schema {
        self.translate(node, &Value::Null)
    }

    fn translate(&mut self, node: &'d Value, initial: &Value) -> Schema {
        // Only there does the type need a copy of its own.
        let is_special = initial.is_object() || node.get("properties").is_some();
        let schema = match self.target(node) {
            Some((name, target)) if !is_special => self.reference(name, target),
            _ => self.combine(Parts::default(), node, initial),
        };
        match node["tag"].as_str() {
            Some(tag) => tagged(tag, schema),
            None => schema,
        }
    }

    /// The name and the schema that a node refers to.
    fn target(&self, node: &'d Value) -> Option<(&'d str, &'d Value)> {
        let pointer = node["$ref"].as_str()?.strip_prefix('#')?;
        let name = pointer.strip_prefix("/$defs/").unwrap_or(pointer);
        Some((name, self.document.pointer(pointer)?))
    }

    fn reference(&mut self, name: &'d str, target: &'d Value) -> Schema {
        if !self.definitions.contains_key(name) {
            self.definitions.insert(name.to_owned(), Schema::default());
            self.pending.push((name, target));
        }
        Schema::named(name)
    }

    /// Returns the type of the values that fit both `parts` and `node`.
    fn combine(&mut self, mut parts: Parts<'d>, node: &'d Value, initial: &Value) -> Schema {
        let mut open = vec![node];
        while let Some(node) = open.pop() {
            if self.steps_left == 0 || self.depth == DEPTH_MAX {
                return Schema::default();
            }
            self.steps_left -= 1;
            parts.nodes.push(node);
            open.extend(self.target(node).map(|(_, target)| target));
            open.extend(list(&node["allOf"]));
            let unions = [list(&node["anyOf"]), list(&node["oneOf"])].into_iter();
            parts.unions.extend(unions.filter(|it| !it.is_empty()));
        }

        self.depth += 1;
        let schema = match parts.unions.pop() {
            None => self.plain(&parts, initial),
            Some(branches) if parts.are_only_a_union() => {
                union(branches.iter().map(|it| self.translate(it, initial)))
            }
            Some(branches) => {
                let combined = |branch| self.combine(parts.clone(), branch, initial);
                union(branches.iter().map(combined))
            }
        };
        self.depth -= 1;
        schema
    }

    /// Translates parts without an open union.
    fn plain(&mut self, parts: &Parts<'d>, initial: &Value) -> Schema {
        let cases = parts.first("enum").map(list);
        let cases = parts.first("const").map(slice::from_ref).or(cases);
        let is_scalar = |case: &Value| !case.is_array() && !case.is_object();
        if let Some(cases) = cases.filter(|cases| cases.iter().all(is_scalar)) {
            return Schema {
                ty: cases.iter().all(Value::is_i64).then_some(JsonType::Integer),
                cases: cases.to_vec(),
                ..Schema::default()
            };
        }

        let names = match parts.first("type") {
            Some(Value::Array(names)) => names,
            Some(name) => slice::from_ref(name),
            None if parts.first("properties").is_some() => return self.object(parts, initial),
            None => return Schema::default(),
        };
        let has_number = names.iter().any(|name| name == "number");
        let types = names.iter().flat_map(JsonType::deserialize);
        let types = types.filter(|ty| !(has_number && *ty == JsonType::Integer));
        union(types.map(|ty| match ty {
            JsonType::Null | JsonType::Boolean => Schema::of(ty),
            JsonType::Integer | JsonType::Number => number(ty, parts),
            JsonType::String => self.string(parts),
            JsonType::Array => self.array(parts),
            JsonType::Object => self.object(parts, initial),
        }))
    }

    fn string(&mut self, parts: &Parts<'d>) -> Schema {
        let format = parts.text("format");
        let with_format = |format: Option<&str>| Schema {
            format: format.map(str::to_owned),
            content_encoding: (format == Some("bytes")).then(|| "base64".to_owned()),
            min_length: parts.count("minLength"),
            max_length: parts.count("maxLength"),
            ..Schema::of(JsonType::String)
        };
        if parts
            .first("localTime")
            .is_some_and(|allows| allows == true)
        {
            let is_time = format == Some("time");
            let local = if is_time { LOCAL_TIME } else { LOCAL_DATE_TIME };
            return union([format, Some(local)].map(with_format));
        }
        Schema {
            pattern: parts.text("pattern").and_then(|it| self.pattern(it)),
            ..with_format(format)
        }
    }

    /// Returns the pattern if a validation can use it.
    fn pattern(&mut self, pattern: &str) -> Option<String> {
        compile_pattern(&mut self.patterns, pattern).ok()?;
        Some(pattern.to_owned())
    }

    fn array(&mut self, parts: &Parts<'d>) -> Schema {
        let tuple = parts.first("prefixItems").map_or(&[][..], list);
        let items = parts.first("items");
        // Python leaves the length of a tuple to its items.
        let length = (!tuple.is_empty() && items.is_none()).then_some(tuple.len());
        Schema {
            prefix_items: tuple.iter().map(|item| self.part(item)).collect(),
            items: items.map(|items| Box::new(self.part(items))),
            min_items: parts.count("minItems").or(length),
            max_items: parts.count("maxItems").or(length),
            ..Schema::of(JsonType::Array)
        }
    }

    fn object(&mut self, parts: &Parts<'d>, initial: &Value) -> Schema {
        let mut object = Schema::of(JsonType::Object);
        let members = parts.all("properties").filter_map(Value::as_object);
        for (name, node) in members.flatten() {
            let mut required = parts.all("required").flat_map(list);
            let has_default = node.get("default").or(initial.get(name)).is_some();
            let is_required = required.any(|it| it == name) && !has_default;
            object.add_member(name, self.translate(node, &initial[name]), is_required);
        }

        // In Rust, a map whose keys are numbers has its values under a pattern.
        let patterns = parts.first("patternProperties").and_then(Value::as_object);
        let (pattern, by_pattern) = patterns.and_then(|it| it.iter().next()).unzip();
        let open = ["additionalProperties", "unevaluatedProperties"].map(|it| parts.first(it));
        let others = by_pattern.or(open.into_iter().flatten().next());
        let values = match others {
            Some(Value::Bool(false)) => None,
            None if parts.first("properties").is_some() => None,
            others => Some(self.part(others.unwrap_or(&Value::Null))),
        };
        let Some(values) = values else {
            object.additional_properties = Some(Additional::Allowed(false));
            return object;
        };

        let format = parts.text("format");
        let keys = self.part(parts.first("propertyNames").unwrap_or(&Value::Null));
        let pattern = pattern.map(String::as_str);
        let names = match pattern.or((format == Some("integer-map")).then_some(INTEGER_PATTERN)) {
            Some(pattern) => Schema {
                pattern: self.pattern(pattern),
                ..Schema::of(JsonType::String)
            },
            None => keys.clone(),
        };
        object.property_names = Some(Box::new(names));
        object.additional_properties = Some(Additional::Typed(Box::new(values.clone())));
        if format != Some("map") {
            return object;
        }

        let pairs = Schema {
            items: Some(Box::new(Schema::tuple(vec![keys, values], 2))),
            ..Schema::of(JsonType::Array)
        };
        union([object, pairs])
    }
}

fn number(ty: JsonType, parts: &Parts<'_>) -> Schema {
    let format = parts.text("format");
    // `isize` and `usize` have 32 bits in a component. Narrower types declare their bounds.
    let (minimum, maximum) = match format {
        Some("int32" | "int") => Some((i32::MIN.into(), i32::MAX.into())),
        Some("uint32" | "uint") => Some((0.into(), u32::MAX.into())),
        Some("int64") => Some((i64::MIN.into(), i64::MAX.into())),
        Some("uint64") => Some((0.into(), u64::MAX.into())),
        _ => None,
    }
    .unzip();
    Schema {
        format: format.map(str::to_owned),
        minimum: parts.number("minimum").or(minimum),
        maximum: parts.number("maximum").or(maximum),
        ..Schema::of(ty)
    }
}

fn tagged(tag: &str, value: Schema) -> Schema {
    let name = Schema {
        constant: Some(tag.into()),
        ..Schema::default()
    };
    let mut object = Schema::closed_object();
    object.add_member("$type", name, true);
    object.add_member("$value", value, true);
    object
}

fn union(branches: impl IntoIterator<Item = Schema>) -> Schema {
    match <[Schema; 1]>::try_from(Vec::from_iter(branches)) {
        Ok([only]) => only,
        Err(branches) => Schema::union(branches),
    }
}

fn list(node: &Value) -> &[Value] {
    node.as_array().map_or(&[], Vec::as_slice)
}
