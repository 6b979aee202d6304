//! Writes the types of a class as the schemas of an OpenAPI document, in forms that client
//! generators read. `docs/call/generated-clients.md` lists the forms.
//!
//! - Each record, enum and union is a component, because generators name inline ones badly.
//! - The type of a component excludes `null`. Each use of a nullable type adds it.
//! - Where generators would make wrong code, the exact schema is under `then` of an `if` that
//!   always holds. Validators apply it, and generators ignore it and use plain JSON.

use std::collections::BTreeSet;

use oprc_types::schema::{Additional, Definitions, JsonType, ParamSchema, Schema};
use serde_json::{Map, Value, json};

use super::forms::{Form, Union, branches_without_null, definition, is_converted, is_nullable};
use super::names::{Names, name_of_part};

const REFERENCE_PREFIX: &str = "#/components/schemas/";

/// Collects the schemas that the operations of a class refer to.
pub(super) struct Components<'d> {
    definitions: &'d Definitions,
    names: Names,
    schemas: Map<String, Value>,
    /// The definitions that were referred to.
    used: BTreeSet<String>,
    /// The used definitions that are not in `schemas` yet.
    unwritten: Vec<String>,
}

impl<'d> Components<'d> {
    /// The keys of `definitions` must be taken in `names`.
    pub(super) fn new(definitions: &'d Definitions, names: Names) -> Self {
        Self {
            definitions,
            names,
            schemas: Map::new(),
            used: BTreeSet::new(),
            unwritten: Vec::new(),
        }
    }

    /// Returns all components that the written schemas refer to.
    pub(super) fn finish(mut self) -> Map<String, Value> {
        while let Some(name) = self.unwritten.pop() {
            let schema = definition(&name, self.definitions);
            let written = match Form::of(schema, self.definitions) {
                Form::Named(_) => self.untyped(schema, None),
                form => self.write(schema, form, &name),
            };
            self.schemas.insert(name, described(written, schema));
        }
        self.schemas
    }

    /// The schema of a body or a member. If it needs a component, that gets the name `name`.
    pub(super) fn schema(&mut self, schema: &Schema, name: &str) -> Value {
        let form = Form::of(schema, self.definitions);
        let is_untyped = matches!(form, Form::Untyped(None));
        // Generators write a default as source code, which works only for plain scalars.
        let has_default = matches!(form, Form::Scalar(scalar) if !is_converted(scalar));
        let mut written = self.non_null(schema, form, name);
        if !is_untyped && is_nullable(schema, self.definitions) {
            written = json!({ "anyOf": [written, { "type": "null" }] });
        }
        if let Some(default) = &schema.default
            && has_default
            && !default.is_null()
        {
            written["default"] = default.clone();
        }
        described(written, schema)
    }

    /// The schema of a result. Generated clients fail on `null` in place of a list of models.
    pub(super) fn result(&mut self, schema: &Schema, name: &str) -> Value {
        if is_nullable(schema, self.definitions) {
            self.item(schema, name)
        } else {
            self.schema(schema, name)
        }
    }

    /// The query parameter of a GET for a parameter of `method`. A list is repeated.
    pub(super) fn query_parameter(&mut self, method: &str, param: &ParamSchema) -> Value {
        let (name, schema) = (&param.name, &param.schema);
        let type_name = name_of_part(method, name);
        let (written, is_required) = match Form::resolved(schema, self.definitions) {
            Form::Array(list) if list.prefix_items.is_empty() => {
                let items = self.query_value(list.item(0), &type_name);
                (json!({ "type": "array", "items": items }), false)
            }
            _ => (self.query_value(schema, &type_name), param.required),
        };
        let parameter =
            json!({ "name": name, "in": "query", "required": is_required, "schema": written });
        described(parameter, schema)
    }

    fn query_value(&mut self, schema: &Schema, name: &str) -> Value {
        match Form::resolved(schema, self.definitions) {
            Form::Scalar(_) | Form::Enum(_) => {
                self.non_null(schema, Form::of(schema, self.definitions), name)
            }
            _ => json!({ "type": "string", "description": "The value as JSON." }),
        }
    }

    fn non_null(&mut self, schema: &Schema, form: Form<'_>, name: &str) -> Value {
        if !matches!(form, Form::Record(_) | Form::Enum(_) | Form::Union(_)) {
            return self.write(schema, form, name);
        }
        let name = self.names.take(name);
        let written = self.write(schema, form, &name);
        self.add(name, written)
    }

    /// Writes `schema`, which has this `form`, in place.
    fn write(&mut self, schema: &Schema, form: Form<'_>, name: &str) -> Value {
        match form {
            Form::Named(name) => self.refer_to(name),
            Form::Scalar(schema) => scalar(schema),
            Form::Enum(cases) => choice(&cases),
            Form::Record(record) => self.record(record, name),
            Form::Array(array) => self.array(array, name),
            Form::Map(map) => self.map(map, name),
            Form::Union(union) => self.union(&union, name),
            Form::Untyped(ty) => self.untyped(schema, ty),
        }
    }

    fn record(&mut self, record: &Schema, name: &str) -> Value {
        let members = record.properties.iter();
        let members =
            members.map(|(key, member)| (key, self.schema(member, &name_of_part(name, key))));
        let members: Map<_, _> = members.map(|(key, member)| (key.clone(), member)).collect();
        let mut written = json!({ "type": "object", "properties": members });
        if !record.required.is_empty() {
            written["required"] = json!(record.required);
        }
        match &record.additional_properties {
            Some(Additional::Allowed(false)) => written["additionalProperties"] = false.into(),
            // With typed further members, `typescript-fetch` sends renamed members twice.
            Some(Additional::Typed(_)) => hide(&mut written, self.exact(record)),
            _ => {}
        }
        written
    }

    fn array(&mut self, array: &Schema, name: &str) -> Value {
        let mut written = json!(Schema {
            min_items: array.min_items,
            max_items: array.max_items,
            ..Schema::of(JsonType::Array)
        });
        let tuple = &array.prefix_items;
        let has_rest = array.max_items.is_none_or(|count| count > tuple.len());
        let is_plain = |item: &Schema| {
            let form = Form::of(item, self.definitions);
            matches!(form, Form::Scalar(it) if !is_converted(it) && it.constant.is_none())
        };

        // `uniqueItems` makes a `Set` in TypeScript, which is not converted in all places.
        let mut is_exact = !array.unique_items;
        written["items"] = json!({});
        if tuple.is_empty() || !has_rest && tuple.iter().all(|item| *item == tuple[0]) {
            written["items"] = self.item(array.item(0), &name_of_part(name, "item"));
        } else if !has_rest && tuple.iter().all(is_plain) {
            written["prefixItems"] = tuple.iter().map(|item| self.schema(item, name)).collect();
        } else {
            // Generators read `prefixItems` as a union of all positions.
            is_exact = false;
        }
        if !is_exact {
            hide(&mut written, self.exact(array));
        }
        written
    }

    fn map(&mut self, map: &Schema, name: &str) -> Value {
        let values = map.other_members().unwrap_or(Schema::any());
        let values = self.item(values, &name_of_part(name, "value"));
        let mut written = json!({ "type": "object", "additionalProperties": values });
        if map.property_names.is_some() || !map.required.is_empty() {
            hide(&mut written, self.exact(map));
        }
        written
    }

    /// The schema of the items of a list, or of the values of a map.
    fn item(&mut self, schema: &Schema, name: &str) -> Value {
        let is_collection = matches!(
            Form::resolved(schema, self.definitions),
            Form::Array(_) | Form::Map(_)
        );
        // Generators convert the models in a collection only at its first level.
        if is_collection && !self.is_plain_json(schema) {
            described(self.untyped(schema, None), schema)
        } else {
            self.schema(schema, name)
        }
    }

    /// Whether generated clients pass the values on as they are.
    fn is_plain_json(&self, schema: &Schema) -> bool {
        match Form::of(schema, self.definitions) {
            Form::Scalar(_) | Form::Untyped(_) => true,
            Form::Array(parts) | Form::Map(parts) => {
                parts.parts().all(|part| self.is_plain_json(part))
            }
            _ => false,
        }
    }

    fn union(&mut self, union: &Union<'_>, name: &str) -> Value {
        // A named enum as a branch does not compile in `typescript-fetch`.
        let words = (!union.words.is_empty()).then(|| choice(&union.words));
        let scalars = union.scalars.iter().map(|schema| scalar(schema));
        let mut branches: Vec<_> = words.into_iter().chain(scalars).collect();
        let mut mapping = Map::new();
        for case in &union.cases {
            let branch = if let Form::Named(record) = Form::of(case.schema, self.definitions) {
                self.refer_to(record)
            } else {
                let name = self.names.take(&name_of_part(name, case.label));
                let mut record = described(self.record(case.schema, &name), case.schema);
                if case.has_nullable_key {
                    for other in union.cases.iter().filter(|other| other.key != case.key) {
                        record["properties"][other.key] = member_of_other_case();
                    }
                }
                self.add(name, record)
            };
            mapping.insert(case.label.to_owned(), branch["$ref"].clone());
            branches.push(branch);
        }

        let mut written = json!({ "oneOf": branches });
        // Generators use the name of a discriminator as an identifier.
        let is_word = |tag: &&str| tag.bytes().all(|byte| byte.is_ascii_alphabetic());
        if let Some(tag) = union.tag.filter(is_word) {
            written["discriminator"] = json!({ "propertyName": tag, "mapping": mapping });
        }
        written
    }

    /// A schema for which generators use plain JSON, or the scalar type `ty`.
    fn untyped(&mut self, schema: &Schema, ty: Option<JsonType>) -> Value {
        let mut written = ty.map_or(json!({}), |ty| json!({ "type": ty }));
        if !matches!(branches_without_null(schema)[..], [only] if only.is_any()) {
            hide(&mut written, self.exact(schema));
        }
        written
    }

    /// `schema` as it is, with references to components.
    fn exact(&mut self, schema: &Schema) -> Value {
        let mut schema = schema.clone();
        let mut open = vec![&mut schema];
        while let Some(part) = open.pop() {
            if part.reference.is_none() {
                open.extend(part.parts_mut());
            } else if let Form::Named(name) = Form::of(part, self.definitions) {
                let target = Schema {
                    reference: self.refer_to(name)["$ref"].as_str().map(str::to_owned),
                    ..Schema::default()
                };
                *part = if is_nullable(part, self.definitions) {
                    Schema::union(vec![target, Schema::of(JsonType::Null)])
                } else {
                    target
                };
            }
        }
        json!(schema)
    }

    fn refer_to(&mut self, definition: &str) -> Value {
        if self.used.insert(definition.to_owned()) {
            self.unwritten.push(definition.to_owned());
        }
        reference(definition)
    }

    /// Adds a component, and returns a reference to it.
    fn add(&mut self, name: String, schema: Value) -> Value {
        let reference = reference(&name);
        self.schemas.insert(name, schema);
        reference
    }
}

/// A reference to the component `name`.
pub(super) fn reference(name: &str) -> Value {
    json!({ "$ref": format!("{REFERENCE_PREFIX}{name}") })
}

fn scalar(schema: &Schema) -> Value {
    json!(Schema {
        title: None,
        description: None,
        default: None,
        // only a constant string can lack its type
        ty: schema.ty.or(Some(JsonType::String)),
        ..schema.clone()
    })
}

fn choice(cases: &[&Value]) -> Value {
    let are_words = cases.iter().all(|case| case.is_string());
    json!({ "type": if are_words { "string" } else { "integer" }, "enum": cases })
}

/// An optional member that no value fits. The Python client of OpenAPI Generator reads an absent
/// member as `null`, so it would take every case for the one whose payload is nullable. With these
/// members, that case rejects the others.
fn member_of_other_case() -> Value {
    json!({
        "type": "integer",
        "minimum": 1,
        "maximum": 0,
        "description": "Never present. It belongs to another case.",
    })
}

/// Adds the constraints of `exact` to `written`, where only validators read them.
fn hide(written: &mut Value, exact: Value) {
    written["if"] = json!({});
    written["then"] = exact;
}

fn described(mut written: Value, source: &Schema) -> Value {
    if let Some(description) = &source.description {
        written["description"] = description.as_str().into();
    }
    written
}
