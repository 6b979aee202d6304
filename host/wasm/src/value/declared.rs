//! The schema that a component declares for a method. The WIT types of that method only carry the
//! values, as scalars or as JSON text.

use std::borrow::Cow;

use oprc_types::schema::{JsonType, MethodSchema, Schema};
use oprc_types::wit_types::NamedItems;
use serde_json::Value;
use wasmtime::component::Val;

use super::json_number::JsonNumber;
use super::json_outline::Outline;
use super::json_text::ValueError;
use super::json_to_wit::{ArgumentMemory, decode};
use super::path::ValuePath;
use super::validation::{Patterns, Validation, compile_pattern};
use super::wit_types::WitType;

/// A declared schema, ready to check values.
#[derive(Debug, Clone)]
pub(crate) struct DeclaredTypes {
    pub(super) schema: MethodSchema,
    pub(super) param_names: NamedItems<String>,
    patterns: Patterns,
}

impl DeclaredTypes {
    /// Prepares the schema of a function with these WIT types. It must have passed
    /// [`MethodSchema::check`], in this release or an earlier one.
    ///
    /// # Errors
    /// The reason why the function cannot carry its values, or a pattern does not compile.
    pub(crate) fn new(
        mut schema: MethodSchema,
        params: &[(String, WitType)],
        result: Option<&WitType>,
    ) -> Result<Self, String> {
        check_params(&schema, params)?;

        let (ok, err) = match result {
            Some(WitType::Result(ok, err)) => (ok.as_deref(), err.as_deref()),
            other => (other, None),
        };
        if err.is_some() {
            schema.error.get_or_insert_default();
        }
        for (part, declared, ty) in [
            ("result", &schema.result, ok),
            ("error", &schema.error, err),
        ] {
            match (declared, ty) {
                (Some(declared), Some(ty)) => check_carrier(&schema, part, declared, ty)?,
                (None, None) => {}
                _ => return Err(format!("only one of schema and function has the {part}")),
            }
        }

        Ok(Self {
            param_names: schema
                .params
                .iter()
                .map(|param| param.name.clone())
                .collect(),
            patterns: compile_patterns(&schema)?,
            schema,
        })
    }

    /// Checks the argument at `index`, and converts it to `ty`. An option is none only if the
    /// argument is absent, so `null` stays a value.
    pub(super) fn decode_argument(
        &self,
        index: usize,
        json: &str,
        ty: &WitType,
        memory: &mut ArgumentMemory,
    ) -> Result<Val, ValueError> {
        if let WitType::Option(some) = ty {
            let value = self.decode_argument(index, json, some, memory)?;
            return Ok(Val::Option(Some(Box::new(value))));
        }
        let param = &self.schema.params[index];
        let path = ValuePath::root(&param.name);
        if !param.schema.is_any() {
            let outline = Outline::new(json);
            let mut validation = self.validation(&outline);
            validation.reads_floats = true;
            validation.check(json, &param.schema, &path)?;
        }

        // For JSON Schema, `1.0` is an integer too.
        if *ty == WitType::S64
            && let Some(integer) = JsonNumber::parse(json).and_then(|number| number.to_integer())
        {
            return decode(&integer.to_string(), ty, &path, memory);
        }
        decode(json, ty, &path, memory)
    }

    /// Returns a result or an error without its undeclared members.
    ///
    /// # Errors
    /// If the rest does not have the type.
    pub(super) fn conform<'j>(
        &self,
        json: &'j str,
        schema: &Schema,
        path: &ValuePath<'_>,
    ) -> Result<Cow<'j, str>, ValueError> {
        let outline = Outline::new(json);
        if self.validation(&outline).check(json, schema, path).is_ok() {
            return Ok(json.into());
        }
        let mut stripped = String::new();
        self.validation(&outline)
            .strip(json, schema, path, &mut stripped)?;
        self.check(&stripped, schema, path)?;
        Ok(stripped.into())
    }

    /// Returns whether `json` has the type that the method declares for its errors. A method that
    /// allows any error declares none.
    pub(super) fn is_error(&self, json: &str) -> bool {
        let declared = self.schema.error.as_ref().filter(|error| !error.is_any());
        declared.is_some_and(|error| self.check(json, error, &ValuePath::root("error")).is_ok())
    }

    fn check(&self, json: &str, schema: &Schema, path: &ValuePath<'_>) -> Result<(), ValueError> {
        if schema.is_any() {
            return Ok(());
        }
        self.validation(&Outline::new(json))
            .check(json, schema, path)
    }

    fn validation<'a>(&'a self, outline: &'a Outline<'a>) -> Validation<'a> {
        Validation::new(&self.schema.definitions, &self.patterns, outline)
    }
}

fn check_params(method: &MethodSchema, params: &[(String, WitType)]) -> Result<(), String> {
    if method.params.len() != params.len() {
        return Err(format!("the function has {} parameters", params.len()));
    }
    for (param, (_, ty)) in method.params.iter().zip(params) {
        let carrier = match ty {
            WitType::Option(some) if !param.required => some,
            _ if !param.required => {
                return Err(format!("{} is optional, so it needs an option", param.name));
            }
            _ => ty,
        };
        check_carrier(method, &param.name, &param.schema, carrier)?;
    }
    Ok(())
}

fn check_carrier(
    method: &MethodSchema,
    name: &str,
    schema: &Schema,
    ty: &WitType,
) -> Result<(), String> {
    let branches = schema.branches(&method.definitions);
    if branches.into_iter().all(|branch| carries(ty, branch)) {
        return Ok(());
    }
    Err(format!("{name} is {schema}, which {ty} cannot carry"))
}

fn carries(ty: &WitType, branch: &Schema) -> bool {
    let is = |kind, has_kind: fn(&Value) -> bool| match branch.constants() {
        [] => branch.ty == Some(kind),
        constants => constants.iter().all(has_kind),
    };
    match ty {
        WitType::Json => true,
        WitType::Bool => is(JsonType::Boolean, Value::is_boolean),
        WitType::S64 => is(JsonType::Integer, Value::is_i64),
        WitType::F64 => is(JsonType::Number, Value::is_number),
        WitType::String => is(JsonType::String, Value::is_string),
        WitType::Bytes => branch.is_bytes(),
        _ => false,
    }
}

fn compile_patterns(method: &MethodSchema) -> Result<Patterns, String> {
    let mut patterns = Patterns::new();
    for pattern in method
        .schemas()
        .filter_map(|schema| schema.pattern.as_ref())
    {
        compile_pattern(&mut patterns, pattern)?;
    }
    Ok(patterns)
}
