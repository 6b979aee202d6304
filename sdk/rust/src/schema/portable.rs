//! Rewrites a schema of `schemars` with the keywords that the host enforces, which
//! `docs/reference/components.md` lists.
//!
//! There, a schema is a reference, a union, or one type with its constraints. `schemars` combines
//! them, as for a flattened enum. So each combination is multiplied out into one union.

use serde_json::{Map, Value as Json, json};

type Keywords = Map<String, Json>;

const ANNOTATIONS: [&str; 3] = ["title", "description", "default"];
/// The constraints that have no schemas inside. Others, such as `multipleOf`, are dropped.
const CONSTRAINTS: [&str; 13] = [
    "const",
    "enum",
    "format",
    "minimum",
    "maximum",
    "minLength",
    "maxLength",
    "pattern",
    "contentEncoding",
    "minItems",
    "maxItems",
    "uniqueItems",
    "required",
];
/// The largest `f32` in its shortest decimal form. serde would read a larger number as infinity.
const F32_MAX: f64 = 3.402_823_5e38;

/// Returns a schema for the same values. Its objects have no other members than their type's.
pub(super) fn portable(schema: &Json, definitions: &Keywords) -> Json {
    let mut schema = keywords(schema);
    let annotations = ANNOTATIONS.map(|name| schema.remove_entry(name));

    let branches = alternatives(schema, definitions).into_iter();
    let mut branches: Vec<_> = branches.map(|it| one_type(it, definitions)).collect();
    let mut converted = match branches.len() {
        1 => branches.remove(0),
        _ => Keywords::from_iter([("anyOf".to_owned(), json!(branches))]),
    };
    converted.extend(annotations.into_iter().flatten());
    converted.into()
}

/// The schema `true` has no keywords.
fn keywords(schema: &Json) -> Keywords {
    schema.as_object().cloned().unwrap_or_default()
}

/// The branches of a schema. Each is a plain reference, or has at most one type.
fn alternatives(mut schema: Keywords, definitions: &Keywords) -> Vec<Keywords> {
    let is_plain = |name: &String| name == "$ref" || ANNOTATIONS.contains(&name.as_str());
    if schema.keys().all(is_plain) {
        return vec![schema];
    }

    // A value must fit one branch of each factor.
    let branches = |schema: &Json| alternatives(keywords(schema), definitions);
    let mut factors: Vec<Vec<Keywords>> = Vec::new();
    for union in ["anyOf", "oneOf"] {
        if let Some(Json::Array(parts)) = schema.remove(union) {
            factors.push(parts.iter().flat_map(branches).collect());
        }
    }
    if let Some(Json::Array(parts)) = schema.remove("allOf") {
        factors.extend(parts.iter().map(branches));
    }
    if let Some(Json::String(reference)) = schema.remove("$ref") {
        let name = reference.rsplit('/').next().unwrap_or_default();
        factors.push(branches(definitions.get(name).unwrap_or(&Json::Null)));
    }
    if let Some(Json::Array(types)) = schema.get("type").cloned() {
        schema.remove("type");
        let of_type = |name| keywords(&json!({ "type": name }));
        factors.push(types.iter().map(of_type).collect());
    }

    factors.iter().fold(vec![schema], |products, factor| {
        let pairs = products.iter().flat_map(|product| {
            let branches = factor.iter();
            branches.map(|branch| merged(product.clone(), branch.clone()))
        });
        // A reference may now have constraints beside it.
        pairs.flat_map(|it| alternatives(it, definitions)).collect()
    })
}

/// The constraints of both.
fn merged(mut first: Keywords, second: Keywords) -> Keywords {
    for (name, value) in second {
        match (name.as_str(), first.get_mut(&name), value) {
            ("properties", Some(Json::Object(own)), Json::Object(more)) => own.extend(more),
            ("required", Some(Json::Array(own)), Json::Array(more)) => own.extend(more),
            (_, Some(_), _) => {}
            (_, None, value) => drop(first.insert(name, value)),
        }
    }
    first
}

/// Converts one of the [`alternatives`].
fn one_type(mut branch: Keywords, definitions: &Keywords) -> Keywords {
    let kind = branch.get("type").and_then(Json::as_str).map(str::to_owned);
    let own: &[&str] = match kind.as_deref() {
        None => &["$ref", "const", "enum"],
        // The other constraints of an `Option` are those of its value.
        Some("null") => &[],
        Some(_) => &CONSTRAINTS,
    };
    let kept = ["type"].iter().chain(&ANNOTATIONS).chain(own);
    let mut converted: Keywords = kept.filter_map(|it| branch.remove_entry(*it)).collect();
    if let (Some(_), Some(Json::Array(cases))) = (&kind, converted.get_mut("enum")) {
        cases.retain(|case| !case.is_null());
    }

    let convert = |schema: &Json| portable(schema, definitions);
    match kind.as_deref() {
        Some("array") => add_items(&mut converted, &branch, convert),
        Some("object") => add_members(&mut converted, &branch, convert),
        Some("integer" | "number") => add_range(&mut converted),
        // That format is for the state. A method has `contentEncoding`.
        Some("string") if converted.contains_key("contentEncoding") => {
            converted.remove("format");
        }
        _ => {}
    }
    converted
}

fn add_items(array: &mut Keywords, source: &Keywords, convert: impl Fn(&Json) -> Json) {
    if let Some(Json::Array(items)) = source.get("prefixItems") {
        array.insert("prefixItems".into(), items.iter().map(&convert).collect());
    }
    if let Some(items) = source.get("items") {
        array.insert("items".into(), convert(items));
    }
}

fn add_members(object: &mut Keywords, source: &Keywords, convert: impl Fn(&Json) -> Json) {
    if let Some(Json::Object(members)) = source.get("properties") {
        let members = members.iter().map(|(name, it)| (name, convert(it)));
        object.insert("properties".into(), members.collect());
    }
    if let Some(names) = source.get("propertyNames") {
        object.insert("propertyNames".into(), convert(names));
    }

    // A map whose keys are numbers has its values under a pattern.
    let patterns = source.get("patternProperties").and_then(Json::as_object);
    let pattern = patterns.and_then(|patterns| patterns.iter().next());
    let open = ["additionalProperties", "unevaluatedProperties"].into_iter();
    let mut open = open.filter_map(|name| source.get(name));
    let others = match (pattern, open.find(|schema| **schema != false)) {
        (Some((pattern, values)), _) => {
            let names = json!({ "type": "string", "pattern": pattern });
            object.insert("propertyNames".into(), names);
            convert(values)
        }
        (None, Some(values)) => convert(values),
        (None, None) => false.into(),
    };
    object.insert("additionalProperties".into(), others);
}

/// Adds the bounds that `schemars` leaves to the format.
fn add_range(number: &mut Keywords) {
    let (format, minimum, maximum) = match number.get("format").and_then(Json::as_str) {
        // `isize` and `usize` have 32 bits in a component
        Some("int32" | "int") => ("int32", json!(i32::MIN), json!(i32::MAX)),
        Some("uint32" | "uint") => ("uint32", json!(0), json!(u32::MAX)),
        Some("int64") => ("int64", json!(i64::MIN), json!(i64::MAX)),
        Some("uint64") => ("uint64", json!(0), json!(u64::MAX)),
        Some("float") => ("float", json!(-F32_MAX), json!(F32_MAX)),
        _ => return,
    };
    number.insert("format".into(), format.into());
    number.entry("minimum").or_insert(minimum);
    number.entry("maximum").or_insert(maximum);
}
