//! Writes the schema of a method in the form that language models and their clients read best.

use oprc_types::schema::{Definitions, JsonType, Schema};
use serde_json::{Value, json};

/// The formats that all clients know. Their validators warn of others.
const STANDARD_FORMATS: [&str; 4] = ["date-time", "date", "time", "uuid"];
/// References are replaced within this number of schemas. Named types can stand for far more.
const INLINED_MAX: usize = 500;
/// The same for the depth, which JSON parsers limit.
const INLINED_DEPTH_MAX: usize = 8;

/// Returns `schema` as a document. Not all models follow references, so only recursive and very
/// large types keep them.
pub(super) fn tool_schema(mut schema: Schema, definitions: &Definitions) -> Value {
    let mut writer = Writer {
        definitions,
        outer: Vec::new(),
        referenced: Vec::new(),
        written: 0,
    };
    writer.simplify(&mut schema, 0);

    let mut document = json!(schema);
    while let Some(name) = writer.referenced.pop() {
        if document["$defs"].get(name).is_none() {
            let mut definition = definitions[name].clone();
            writer.simplify(&mut definition, INLINED_DEPTH_MAX);
            document["$defs"][name] = json!(definition);
        }
    }
    document
}

struct Writer<'a> {
    definitions: &'a Definitions,
    /// The definitions that are being written out.
    outer: Vec<&'a str>,
    /// The definitions that references remain to.
    referenced: Vec<&'a str>,
    written: usize,
}

impl Writer<'_> {
    fn simplify(&mut self, schema: &mut Schema, depth: usize) {
        self.written += 1;
        let name = schema.referenced_name();
        if let Some((name, definition)) = name.and_then(|name| self.definitions.get_key_value(name))
        {
            let is_too_large = self.written > INLINED_MAX || depth >= INLINED_DEPTH_MAX;
            if is_too_large || self.outer.contains(&name.as_str()) {
                self.referenced.push(name);
                return;
            }
            replace(schema, definition.clone());
            self.outer.push(name);
            self.simplify(schema, depth);
            self.outer.pop();
            return;
        }

        // A model writes numbers of any length, so it needs no strings of digits.
        if let [integer, digits] = schema.any_of.as_slice()
            && integer.ty == Some(JsonType::Integer)
            && integer.format.is_some()
            && digits.ty == Some(JsonType::String)
            && digits.format == integer.format
        {
            let integer = integer.clone();
            replace(schema, integer);
        }
        if schema.is_bytes() {
            schema.pattern = None;
        }
        schema
            .format
            .take_if(|format| !STANDARD_FORMATS.contains(&format.as_str()));

        for part in schema.parts_mut() {
            self.simplify(part, depth + 1);
        }
    }
}

/// Replaces the type of `schema`, and keeps what it says about the place where it is used.
fn replace(schema: &mut Schema, mut other: Schema) {
    other.description = match (schema.description.take(), other.description) {
        (Some(of_use), Some(of_type)) => Some(format!("{of_use}\n\n{of_type}")),
        (of_use, of_type) => of_use.or(of_type),
    };
    other.default = schema.default.take().or(other.default);
    *schema = other;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_recursive_types_keep_references() {
        let tree = json!({ "type": "array", "items": { "$ref": "#/$defs/Tree" } });
        let name = json!({ "type": "string", "description": "A name." });
        let definitions = serde_json::from_value(json!({ "Tree": tree, "Name": name })).unwrap();
        let schema = Schema::union(vec![Schema::named("Name"), Schema::named("Tree")]);
        assert_eq!(
            tool_schema(schema, &definitions),
            json!({ "anyOf": [name, tree], "$defs": { "Tree": tree } })
        );
    }
}
