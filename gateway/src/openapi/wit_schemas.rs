//! Converts WIT types to JSON Schema. Arguments and results have different schemas, because
//! arguments may have more forms.
//!
//! One rule cannot be expressed: JSON Schema accepts `1.0` as an integer, but the gateway requires
//! integers without fraction and exponent.

use oprc_types::catalog::{Method, Param};
use oprc_types::wit_types::WitType;
use serde_json::{Map, Value, json};

/// Every eighth level of nesting becomes a named component, because JSON parsers limit the depth of
/// documents.
const LEVELS_PER_COMPONENT: usize = 8;

/// The largest `f32` in its shortest decimal form. As an `f64` it is slightly larger than
/// `f32::MAX`.
const F32_MAX: f64 = 3.402_823_5e38;

/// Standard base64 with padding (RFC 4648). The unused bits of the last character are zero.
pub(super) const BASE64_PATTERN: &str =
    "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$";

/// Whether a value is an argument or a result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SchemaDirection {
    In,
    Out,
}

/// Converts types, and collects the named components of deeply nested ones.
pub(crate) struct SchemaCollector<'a> {
    /// The prefix of component names.
    prefix: String,
    direction: SchemaDirection,
    /// `None` for schemas without references.
    components: Option<&'a mut Map<String, Value>>,
}

/// Schemas that the documents of all classes have in common.
pub(super) fn shared_schemas() -> Map<String, Value> {
    let number_or_digits = |number: Value, pattern: &str| {
        json!({
            "anyOf": [number, { "type": "string", "pattern": pattern }],
            "description": "A number, or its decimal digits as a string for languages that store numbers as \
                doubles.",
        })
    };
    let unsigned = format!("^({})$", digits_up_to(u64::MAX));
    let signed = format!("^(-?({})|{})$", digits_up_to(i64::MAX as u64), i64::MIN);
    let schemas = [
        (
            "U64",
            number_or_digits(integer(0, u64::MAX, Some("uint64")), &unsigned),
        ),
        (
            "S64",
            number_or_digits(
                integer(i64::MIN, i64::MAX.unsigned_abs(), Some("int64")),
                &signed,
            ),
        ),
        (
            "Bytes",
            json!({ "type": "string", "contentEncoding": "base64", "pattern": BASE64_PATTERN }),
        ),
    ];
    schemas
        .into_iter()
        .map(|(name, schema)| (name.to_owned(), schema))
        .collect()
}

/// A regular expression for the decimal digits of all numbers from 0 to `maximum`, which has at
/// least two digits.
fn digits_up_to(maximum: u64) -> String {
    let digits = maximum.to_string();
    let shorter = digits.len() - 2;
    let mut alternatives = vec![format!("0|[1-9][0-9]{{0,{shorter}}}")];
    // numbers that have the same first digits as the maximum and then a smaller one
    for (index, digit) in digits.bytes().enumerate() {
        let smallest = if index == 0 { b'1' } else { b'0' };
        if digit > smallest {
            let common = &digits[..index];
            let smaller = format!("[{}-{}]", char::from(smallest), char::from(digit - 1));
            let remaining = digits.len() - index - 1;
            alternatives.push(format!("{common}{smaller}[0-9]{{{remaining}}}"));
        }
    }
    alternatives.push(digits);
    alternatives.join("|")
}

impl<'a> SchemaCollector<'a> {
    pub(super) fn new(
        prefix: String,
        direction: SchemaDirection,
        components: &'a mut Map<String, Value>,
    ) -> Self {
        Self {
            prefix,
            direction,
            components: Some(components),
        }
    }

    /// For schemas that language models read. They have no references, which not all models
    /// support, and integers are only numbers.
    pub(crate) fn inline(direction: SchemaDirection) -> Self {
        Self {
            prefix: String::new(),
            direction,
            components: None,
        }
    }

    /// The schema of a call's arguments: an object by parameter name, or an array by position.
    /// Options may be omitted; in an array only at the end.
    pub(crate) fn arguments(&mut self, params: &[Param]) -> Value {
        let types: Vec<Option<WitType>> = params
            .iter()
            .map(|param| WitType::parse(&param.ty).ok())
            .collect();
        let is_option = |ty: &Option<WitType>| ty.as_ref().is_some_and(WitType::is_option);
        let schemas: Vec<Value> = params
            .iter()
            .map(|param| self.schema_of_text(&param.ty))
            .collect();
        let names = params.iter().map(|param| param.name.clone());
        let required: Vec<String> = names
            .clone()
            .zip(&types)
            .filter(|(_, ty)| !is_option(ty))
            .map(|(name, _)| name)
            .collect();
        let properties: Map<String, Value> = names.zip(schemas.iter().cloned()).collect();
        let items_min = types
            .iter()
            .rposition(|ty| !is_option(ty))
            .map_or(0, |last| last + 1);
        let mut by_position =
            json!({ "type": "array", "minItems": items_min, "maxItems": params.len() });
        if !schemas.is_empty() {
            by_position["prefixItems"] = schemas.into();
        }
        let mut by_name =
            json!({ "type": "object", "required": required, "additionalProperties": false });
        by_name["properties"] = properties.into();
        any_of(vec![by_name, by_position])
    }

    /// The schema of a type in WIT syntax. A type that cannot be parsed comes from a newer host;
    /// its schema accepts everything.
    pub(super) fn schema_of_text(&mut self, text: &str) -> Value {
        match WitType::parse(text) {
            Ok(ty) => self.schema(&ty),
            Err(_) => json!({ "description": text }),
        }
    }

    /// The schema of a type.
    pub(crate) fn schema(&mut self, ty: &WitType) -> Value {
        self.schema_at(ty, 0)
    }

    fn schema_at(&mut self, ty: &WitType, depth: usize) -> Value {
        let schema = self.inline_schema(ty, depth + 1);
        let is_named = depth > 0 && depth.is_multiple_of(LEVELS_PER_COMPONENT);
        let Some(components) = self.components.as_mut().filter(|_| is_named) else {
            return schema;
        };
        let name = format!("{}.{}", self.prefix, components.len());
        components.insert(name.clone(), schema);
        reference(&name)
    }

    fn inline_schema(&mut self, ty: &WitType, depth: usize) -> Value {
        let is_inline = self.components.is_none();
        let accepts_digits = self.direction == SchemaDirection::In && !is_inline;
        match ty {
            WitType::Bool => json!({ "type": "boolean" }),
            WitType::S8 => integer(i8::MIN.into(), i8::MAX.unsigned_abs().into(), None),
            WitType::U8 => integer(0, u8::MAX.into(), None),
            WitType::S16 => integer(i16::MIN.into(), i16::MAX.unsigned_abs().into(), None),
            WitType::U16 => integer(0, u16::MAX.into(), None),
            WitType::S32 => integer(
                i32::MIN.into(),
                i32::MAX.unsigned_abs().into(),
                Some("int32"),
            ),
            WitType::U32 => integer(0, u32::MAX.into(), None),
            WitType::S64 if accepts_digits => reference("S64"),
            WitType::S64 => integer(i64::MIN, i64::MAX.unsigned_abs(), Some("int64")),
            WitType::U64 if accepts_digits => reference("U64"),
            // validators of clients warn about the format `uint64`
            WitType::U64 if is_inline => integer(0, u64::MAX, None),
            WitType::U64 => integer(0, u64::MAX, Some("uint64")),
            WitType::F32 => number(F32_MAX, "float"),
            WitType::F64 => number(f64::MAX, "double"),
            WitType::Char => json!({ "type": "string", "minLength": 1, "maxLength": 1 }),
            WitType::String => json!({ "type": "string" }),
            WitType::Bytes if is_inline => json!({ "type": "string", "contentEncoding": "base64" }),
            WitType::Bytes => reference("Bytes"),
            WitType::Json => json!({ "description": "Any JSON value." }),
            WitType::List(item) => json!({ "type": "array", "items": self.schema_at(item, depth) }),
            WitType::Record(fields) => self.record(fields, depth),
            WitType::Tuple(types) => {
                let items: Vec<Value> = types.iter().map(|ty| self.schema_at(ty, depth)).collect();
                let count = items.len();
                json!({ "type": "array", "prefixItems": items, "minItems": count, "maxItems": count })
            }
            WitType::Variant(cases) => self.variant(cases, depth),
            WitType::Enum(names) => json!({ "enum": names[..] }),
            WitType::Option(some) if some.is_option() => {
                json!({ "anyOf": [{ "type": "null" }, object_with("some", &self.schema_at(some, depth))] })
            }
            WitType::Option(some) => {
                json!({ "anyOf": [{ "type": "null" }, self.schema_at(some, depth)] })
            }
            WitType::Result(ok, err) => {
                let ok = self.case("ok", ok.as_deref(), depth);
                let err = self.case("err", err.as_deref(), depth);
                json!({ "anyOf": [ok, err] })
            }
            WitType::Flags(names) => {
                let unique = self.direction == SchemaDirection::Out;
                json!({ "type": "array", "items": { "enum": names[..] }, "uniqueItems": unique })
            }
        }
    }

    /// Arguments may omit fields of an option type; results contain all fields.
    fn record(&mut self, fields: &[(String, WitType)], depth: usize) -> Value {
        let is_required = |ty: &WitType| self.direction == SchemaDirection::Out || !ty.is_option();
        let required: Vec<&String> = fields
            .iter()
            .filter(|(_, ty)| is_required(ty))
            .map(|(name, _)| name)
            .collect();
        let required = json!(required);
        let properties: Map<String, Value> = fields
            .iter()
            .map(|(name, ty)| (name.clone(), self.schema_at(ty, depth)))
            .collect();
        json!({ "type": "object", "properties": properties, "required": required, "additionalProperties": false })
    }

    /// A case without a payload is a string with its name. Arguments may also use `{"name": null}`.
    fn variant(&mut self, cases: &[(String, Option<WitType>)], depth: usize) -> Value {
        let without_payload: Vec<&String> = cases
            .iter()
            .filter(|(_, ty)| ty.is_none())
            .map(|(name, _)| name)
            .collect();
        let mut forms = Vec::new();
        if !without_payload.is_empty() {
            forms.push(json!({ "enum": without_payload }));
        }
        for (name, ty) in cases {
            if ty.is_some() || self.direction == SchemaDirection::In {
                forms.push(self.case(name, ty.as_ref(), depth));
            }
        }
        any_of(forms)
    }

    /// `{"name": payload}`, with null for a case without a payload.
    fn case(&mut self, name: &str, ty: Option<&WitType>, depth: usize) -> Value {
        match ty {
            Some(ty) => object_with(name, &self.schema_at(ty, depth)),
            None => object_with(name, &json!({ "type": "null" })),
        }
    }
}

/// Whether a call must have a body: the method has a parameter that is not an option.
pub(super) fn requires_body(method: &Method) -> bool {
    method
        .params
        .iter()
        .any(|param| !WitType::parse(&param.ty).is_ok_and(|ty| ty.is_option()))
}

/// Accepts what one of the schemas accepts. Unlike `json!`, it does not copy them.
fn any_of(schemas: Vec<Value>) -> Value {
    Value::from_iter([("anyOf", schemas)])
}

/// An object with a single member.
fn object_with(name: &str, value: &Value) -> Value {
    json!({ "type": "object", "properties": { name: value }, "required": [name], "additionalProperties": false })
}

fn integer(minimum: i64, maximum: u64, format: Option<&str>) -> Value {
    let mut schema = json!({ "type": "integer", "minimum": minimum, "maximum": maximum });
    if let Some(format) = format {
        schema["format"] = format.into();
    }
    schema
}

/// A floating-point number. The bounds exclude numbers that would become infinite, which JSON
/// cannot represent.
fn number(maximum: f64, format: &str) -> Value {
    json!({ "type": "number", "minimum": -maximum, "maximum": maximum, "format": format })
}

fn reference(name: &str) -> Value {
    json!({ "$ref": format!("#/components/schemas/{name}") })
}
