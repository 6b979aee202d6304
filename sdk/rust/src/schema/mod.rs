//! What a component says about its classes: the document `oprc:classes`, and the shape of their
//! state.

mod accepted;
mod defaults;
mod leaves;
mod notes;
mod order;
mod portable;
mod samples;

use std::any::TypeId;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value as Json, json};

use self::defaults::Initial;
pub use self::notes::{Note, Notes};
pub(crate) use self::order::is_order_of_member;
use self::portable::portable;
use crate::calls::{Answer, is_optional};
use crate::registry::{self, ClassEntry, Kind, MethodEntry, Public};
use crate::state::State;
use crate::value::Value;

/// Collects the types of one method.
#[derive(Default)]
pub struct MethodSchema {
    generator: SchemaGenerator,
    params: Vec<(&'static str, bool, Json)>,
    /// The members `result` and `error`.
    answers: Vec<(&'static str, Json)>,
}

impl MethodSchema {
    /// Adds the next parameter.
    #[must_use]
    pub fn param<T: Value>(mut self, name: &'static str) -> Self {
        let schema = self.generator.subschema_for::<T>().into();
        self.params.push((name, !is_optional::<T>(), schema));
        self
    }

    /// Returns the member `schema` of a method with this name, which ends with an `A`.
    pub fn finish<A: Answer>(mut self, name: &str) -> Json {
        accepted::widen(self.generator.definitions_mut());
        if TypeId::of::<A::Value>() != TypeId::of::<()>() {
            self.add_answer::<A::Value>("result");
        }
        if A::CAN_FAIL {
            self.add_answer::<A::Error>("error");
        }
        self.into_json(name)
    }

    /// The host drops the members of an answer that its schema lacks. So a type that is written
    /// with other members than it is read with, as by `skip_deserializing`, is published as any.
    fn add_answer<T: Value>(&mut self, part: &'static str) {
        let settings = SchemaSettings::default();
        let [read, written] = [settings.clone(), settings.for_serialize()].map(|settings| {
            let schema = settings.into_generator().into_root_schema_for::<T>();
            without_presence(schema.into())
        });
        let schema = if read == written {
            self.generator.subschema_for::<T>().into()
        } else {
            json!({})
        };
        self.answers.push((part, schema));
    }

    fn into_json(self, name: &str) -> Json {
        let definitions = self.generator.definitions();
        let convert = |schema| portable(schema, definitions);
        let params = self.params.iter().map(|(name, required, schema)| {
            json!({ "name": name, "required": required, "schema": convert(schema) })
        });
        let converted = definitions.iter();
        let converted = converted.map(|(name, schema)| (name.clone(), convert(schema)));

        let mut method = json!({
            "name": name,
            "params": Json::from_iter(params),
            "$defs": Map::from_iter(converted),
        });
        for (part, schema) in &self.answers {
            method[part] = convert(schema);
        }
        method
    }
}

/// Removes the keywords that only say whether a member can be absent.
fn without_presence(schema: Json) -> Json {
    match schema {
        Json::Array(items) => items.into_iter().map(without_presence).collect(),
        Json::Object(members) => {
            // A member can have such a name too, but then it has a schema.
            let is_presence = |name: &str, value: &Json| name == "required" && value.is_array();
            let members = members.into_iter();
            members
                .filter(|(name, value)| !is_presence(name, value) && name != "default")
                .map(|(name, value)| (name, without_presence(value)))
                .collect()
        }
        scalar => scalar,
    }
}

/// The JSON Schema of the fields of a class, for `oprc:odgm/stored-state`.
pub fn state_schema<S: State>() -> Json {
    let state = S::initial();
    let fields = state.shared_fields();
    let generate = || {
        let mut generator = SchemaGenerator::default();
        let schemas = Vec::from_iter(fields.iter().map(|(_, it)| it.schema(&mut generator)));
        (schemas, generator.take_definitions(false))
    };
    let (schemas, named) = generate();
    let mut definitions = defaults::with_exact_members(|| generate().1);
    for definition in definitions.values_mut() {
        order::add_to_parts(definition, &named);
    }

    let (mut properties, mut computed) = (Map::new(), Vec::new());
    let details = defaults::of_fields::<S>().into_iter().zip(S::COMPARERS);
    for (((name, field), schema), (initial, comparer)) in fields.iter().zip(schemas).zip(details) {
        // The schema of any JSON is `true`, which cannot have keywords.
        let mut schema = Json::from(schema.as_object().cloned().unwrap_or_default());
        order::add_to_field(&mut schema, *comparer, &named);
        match initial {
            Initial::Constant(constant) => schema["default"] = constant,
            Initial::Computed => computed.push(*name),
            Initial::Unstored => {}
        }
        properties.insert(format!("{name}{}", field.suffix()), schema);
    }
    json!({
        "type": "object",
        "properties": properties,
        "computedFields": computed,
        // Serde does not take a missing member from the initial value of its field.
        "fillsMembers": false,
        "$defs": definitions,
    })
}

/// The document `oprc:classes`.
///
/// # Panics
/// If there is no class, or two have the same name. The deployment fails with this message.
#[cfg_attr(not(target_family = "wasm"), allow(dead_code))]
pub(crate) fn declarations() -> Json {
    let mut classes = Map::new();
    for class in registry::classes() {
        let other = classes.insert(class.name.to_owned(), class_declaration(class));
        assert!(other.is_none(), "two classes are named {}", class.name);
    }
    assert!(
        !classes.is_empty(),
        "there is no class; add #[oprc::methods] to the `impl` of a struct with #[oprc::class]"
    );
    classes.into()
}

fn class_declaration(class: &ClassEntry) -> Json {
    let methods = class.methods.iter();
    let methods = methods.map(|method| (method.name.to_owned(), method_declaration(method)));
    json!({
        "doc": class.doc,
        "http": class.http.is_some(),
        "authorize": class.authorize.is_some(),
        "calls": registry::callees(),
        "methods": Map::from_iter(methods),
    })
}

fn method_declaration(method: &MethodEntry) -> Json {
    let public = method.public.map(|public| match public {
        Public::Method => "method",
        Public::Function => "function",
    });
    json!({
        "doc": method.doc,
        "readonly": method.kind == Kind::ReadOnly,
        "atomic": method.kind == Kind::Atomic,
        "task": method.kind == Kind::Task,
        "workflow": method.kind == Kind::Workflow,
        "public": public,
        "visitors": method.public_options.contains(&"visitors"),
        "asynchronous": method.public_options.contains(&"asynchronous"),
        "cancellable": method.public_options.contains(&"cancellable"),
        "reply": method.is_reply,
        "private": method.is_private,
        "schema": (method.schema)(),
    })
}
