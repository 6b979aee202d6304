//! Generates example arguments from the schema of a method.

use oprc_types::schema::{Definitions, JsonType, MethodSchema, Schema};
use serde_json::{Map, Value, json};

/// The values in one example. Named types can stand for far more.
const VALUES_MAX: usize = 200;

/// Example arguments by parameter name. `None` if a required one has no simple example.
pub(super) fn example_arguments(method: &MethodSchema) -> Option<Value> {
    let mut generator = Generator {
        definitions: &method.definitions,
        outer: Vec::new(),
        values_left: VALUES_MAX,
    };
    generator.value(&method.arguments_by_name())
}

struct Generator<'a> {
    definitions: &'a Definitions,
    /// The types of the values around the current one. A recursive type meets one of them again.
    outer: Vec<*const Schema>,
    values_left: usize,
}

impl Generator<'_> {
    fn value(&mut self, schema: &Schema) -> Option<Value> {
        self.values_left = self.values_left.checked_sub(1)?;
        schema
            .branches(self.definitions)
            .into_iter()
            .find_map(|branch| {
                if self.outer.contains(&std::ptr::from_ref(branch)) {
                    return None;
                }
                self.outer.push(branch);
                let value = self.of_branch(branch);
                self.outer.pop();
                value
            })
    }

    fn of_branch(&mut self, schema: &Schema) -> Option<Value> {
        if let Some(constant) = schema.constants().first() {
            return Some(constant.clone());
        }
        match schema.ty {
            None => Some(json!({})),
            Some(JsonType::Null) => Some(Value::Null),
            Some(JsonType::Boolean) => Some(json!(true)),
            Some(JsonType::Integer | JsonType::Number) => Some(number(schema)),
            Some(JsonType::String) => string(schema).map(Value::from),
            Some(JsonType::Array) => self.array(schema),
            Some(JsonType::Object) => self.object(schema),
        }
    }

    fn array(&mut self, schema: &Schema) -> Option<Value> {
        let required = schema.min_items.unwrap_or(0);
        let count = required.max(1).min(schema.max_items.unwrap_or(usize::MAX));
        let items: Vec<_> = (0..count)
            .map_while(|index| self.value(schema.item(index)))
            .collect();
        (items.len() >= required).then(|| items.into())
    }

    fn object(&mut self, schema: &Schema) -> Option<Value> {
        let members = schema.properties.iter();
        let members: Map<_, _> = members
            .filter_map(|(name, member)| Some((name.clone(), self.value(member)?)))
            .collect();
        let is_complete = schema
            .required
            .iter()
            .all(|name| members.contains_key(name));
        is_complete.then(|| members.into())
    }
}

/// 1, or the bound that excludes it.
fn number(schema: &Schema) -> Value {
    let above = schema
        .minimum
        .clone()
        .filter(|bound| bound.as_f64() > Some(1.0));
    let below = schema
        .maximum
        .clone()
        .filter(|bound| bound.as_f64() < Some(1.0));
    above.or(below).map_or(json!(1), Value::Number)
}

fn string(schema: &Schema) -> Option<&'static str> {
    match (
        schema.format.as_deref(),
        schema.min_length,
        schema.max_length,
    ) {
        _ if schema.is_bytes() => Some("AAEC"),
        (Some("date-time"), ..) => Some("2026-12-24T18:00:00Z"),
        (Some("date"), ..) => Some("2026-12-24"),
        _ if schema.pattern.is_some() => None,
        (None, None, None) => Some("text"),
        (None, Some(1), _) => Some("a"),
        _ => None,
    }
}
