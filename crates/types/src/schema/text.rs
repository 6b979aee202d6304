//! Shows types to people, much as TypeScript writes them: `addCard(title: string): Card`.

use std::fmt;

use super::keywords::{JsonType, Schema};
use super::method::{MethodSchema, ParamSchema};

/// The members or branches of one type that are shown.
const SHOWN_MAX: usize = 20;

impl fmt::Display for MethodSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut params: Vec<_> = self.params.iter().map(ToString::to_string).collect();
        params.extend(self.untyped.then(|| "...".to_owned()));
        write!(f, "{}({})", self.name, params.join(", "))?;
        if let Some(result) = &self.result {
            write!(f, ": {result}")?;
        }
        match &self.error {
            Some(error) if !error.is_any() => write!(f, " throws {error}"),
            _ => Ok(()),
        }
    }
}

impl fmt::Display for ParamSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&member(&self.name, self.required, &self.schema))
    }
}

impl fmt::Display for Schema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&joined(alternatives(self), " | "))
    }
}

fn alternatives(schema: &Schema) -> Vec<String> {
    let branches = schema.any_of.iter().flat_map(alternatives);
    let constants = schema.constants().iter().map(ToString::to_string);
    let mut texts: Vec<_> = branches.chain(constants).collect();
    // the two forms of a 64-bit integer have one name
    texts.dedup();
    if texts.is_empty() {
        texts.push(single(schema));
    }
    texts
}

fn single(schema: &Schema) -> String {
    let format_or = |plain| schema.format.as_deref().unwrap_or(plain);
    let name = match schema.ty {
        None => schema.referenced_name().unwrap_or("any"),
        Some(JsonType::Null) => "null",
        Some(JsonType::Boolean) => "boolean",
        Some(JsonType::Integer) => format_or("integer"),
        Some(JsonType::Number) => format_or("number"),
        Some(JsonType::String) if schema.is_bytes() => "bytes",
        Some(JsonType::String) => format_or("string"),
        Some(JsonType::Array) => return array(schema),
        Some(JsonType::Object) => return object(schema),
    };
    name.to_owned()
}

fn array(schema: &Schema) -> String {
    if !schema.prefix_items.is_empty() || schema.max_items == Some(0) {
        let items = schema.prefix_items.iter().map(ToString::to_string);
        let rest = schema.items.iter().map(|item| format!("...{}", list(item)));
        return format!("[{}]", joined(items.chain(rest).collect(), ", "));
    }
    list(schema.item(0))
}

fn list(item: &Schema) -> String {
    let texts = alternatives(item);
    match texts.as_slice() {
        [only] => format!("{only}[]"),
        _ => format!("({})[]", joined(texts, " | ")),
    }
}

fn object(schema: &Schema) -> String {
    let declared = schema.properties.iter().take(SHOWN_MAX + 1);
    let declared = declared.map(|(name, part)| member(name, schema.requires(name), part));
    let others = schema
        .other_members()
        .map(|part| member("[key]", true, part));
    let members: Vec<_> = declared.chain(others).collect();
    if members.is_empty() {
        return "{}".to_owned();
    }
    format!("{{ {} }}", joined(members, ", "))
}

fn member(name: &str, is_required: bool, schema: &Schema) -> String {
    let mark = if is_required { "" } else { "?" };
    format!("{name}{mark}: {schema}")
}

fn joined(mut texts: Vec<String>, separator: &str) -> String {
    if texts.len() > SHOWN_MAX {
        texts.truncate(SHOWN_MAX);
        texts.push("...".to_owned());
    }
    texts.join(separator)
}
