//! Derives the schema of a method from its WIT types. Arguments can have more forms than results.
//!
//! The name of a type is only an annotation, so it has no effect on the comparison of two versions.
//! [`MethodSchema::published`] turns the annotations into definitions.
//!
//! One rule cannot be expressed: JSON Schema accepts `1.0` as an integer, but an integer of WIT is
//! written without fraction and exponent.

use serde_json::{Number, Value};

use super::keywords::{Definitions, JsonType, Schema};
use super::method::{MethodSchema, ParamSchema};
use crate::wit_types::WitType;

/// A type at this level of nesting becomes a definition, because JSON parsers limit the depth of
/// documents. See [`Depth`].
const LEVELS_PER_DEFINITION: usize = 8;

/// The largest `f32` in its shortest decimal form. As an `f64` it is slightly larger than
/// `f32::MAX`.
const F32_MAX: f64 = 3.402_823_5e38;

/// Standard base64 with padding (RFC 4648). The unused bits of the last character are zero.
const BASE64_PATTERN: &str =
    "^([A-Za-z0-9+/]{4})*([A-Za-z0-9+/][AQgw]==|[A-Za-z0-9+/]{2}[AEIMQUYcgkosw048]=)?$";

impl MethodSchema {
    /// The schema of a function. If it returns a WIT `result`, the `err` case is its own error.
    pub fn from_wit(name: &str, params: &[(String, WitType)], result: Option<&WitType>) -> Self {
        let mut converter = Converter {
            is_argument: true,
            definitions: Definitions::new(),
        };
        let params = params.iter().map(|(name, ty)| ParamSchema {
            name: name.clone(),
            required: !ty.is_option(),
            schema: converter.schema(ty, Depth::default()),
        });
        let params = params.collect();

        converter.is_argument = false;
        let (result, error) = match result {
            Some(WitType::Result(ok, err)) => (
                ok.as_deref(),
                Some(converter.payload(err.as_deref(), Depth::default())),
            ),
            other => (other, None),
        };
        Self {
            name: name.to_owned(),
            params,
            untyped: false,
            result: result.map(|ty| converter.schema(ty, Depth::default())),
            error,
            definitions: converter.definitions,
        }
    }
}

/// The levels of nesting around a type.
#[derive(Clone, Copy, Default)]
struct Depth {
    /// The levels in the enclosing definition, parameter or result.
    in_definition: usize,
    /// The same, but only those in the innermost named type.
    in_named_type: usize,
}

impl Depth {
    /// Returns whether `ty` becomes a definition here, and the depth of its parts.
    ///
    /// Only `in_named_type` decides about an anonymous type. So a named type has the same parts
    /// wherever it occurs, and a definition has at most twice [`LEVELS_PER_DEFINITION`] levels.
    fn enter(self, ty: &WitType) -> (bool, Self) {
        let (levels, in_named_type) = match ty.name() {
            Some(_) => (self.in_definition, 0),
            None => (self.in_named_type, self.in_named_type),
        };
        let is_definition = levels >= LEVELS_PER_DEFINITION;
        let outer = |levels: usize| if is_definition { 0 } else { levels };
        let inner = Self {
            in_definition: outer(self.in_definition) + 1,
            in_named_type: outer(in_named_type) + 1,
        };
        (is_definition, inner)
    }
}

struct Converter {
    is_argument: bool,
    definitions: Definitions,
}

impl Converter {
    fn schema(&mut self, ty: &WitType, depth: Depth) -> Schema {
        let (is_definition, inner) = depth.enter(ty);
        let mut schema = self.inline_schema(ty, inner);
        if let Some(name) = ty.name() {
            schema.set_wit_name(name);
        }
        if !is_definition {
            return schema;
        }
        let name = format!("Part{}", self.definitions.len() + 1);
        let reference = Schema::named(&name);
        self.definitions.insert(name, schema);
        reference
    }

    fn inline_schema(&mut self, ty: &WitType, depth: Depth) -> Schema {
        match ty {
            WitType::Bool => Schema::of(JsonType::Boolean),
            WitType::S8 => integer(i8::MIN, i8::MAX, "int8"),
            WitType::U8 => integer(0, u8::MAX, "uint8"),
            WitType::S16 => integer(i16::MIN, i16::MAX, "int16"),
            WitType::U16 => integer(0, u16::MAX, "uint16"),
            WitType::S32 => integer(i32::MIN, i32::MAX, "int32"),
            WitType::U32 => integer(0, u32::MAX, "uint32"),
            WitType::S64 => {
                let digits = format!("^(-?({})|{})$", digits_up_to(i64::MAX as u64), i64::MIN);
                self.or_digits(integer(i64::MIN, i64::MAX, "int64"), digits)
            }
            WitType::U64 => {
                let digits = format!("^({})$", digits_up_to(u64::MAX));
                self.or_digits(integer(0, u64::MAX, "uint64"), digits)
            }
            WitType::F32 => Schema {
                minimum: Number::from_f64(-F32_MAX),
                maximum: Number::from_f64(F32_MAX),
                ..number("float")
            },
            WitType::F64 => number("double"),
            WitType::Char => Schema {
                min_length: Some(1),
                max_length: Some(1),
                ..Schema::of(JsonType::String)
            },
            WitType::String => Schema::of(JsonType::String),
            WitType::Bytes => Schema {
                content_encoding: Some("base64".into()),
                pattern: Some(BASE64_PATTERN.into()),
                ..Schema::of(JsonType::String)
            },
            WitType::Json => Schema::default(),
            WitType::List(item) => list(self.schema(item, depth)),
            WitType::Record(fields) => self.record(fields, depth),
            WitType::Tuple(types) => {
                let items = types.iter().map(|ty| self.schema(ty, depth));
                Schema::tuple(items.collect(), types.len())
            }
            WitType::Variant(cases) => self.variant(cases, depth),
            WitType::Enum(names) => one_of(names),
            WitType::Option(some) if some.is_option() => {
                or_null(self.case("some", Some(some), depth))
            }
            WitType::Option(some) => or_null(self.schema(some, depth)),
            WitType::Result(ok, err) => Schema::union(vec![
                self.case("ok", ok.as_deref(), depth),
                self.case("err", err.as_deref(), depth),
            ]),
            WitType::Flags(names) => Schema {
                unique_items: !self.is_argument,
                ..list(one_of(names))
            },
        }
    }

    /// An argument can be a string of digits, for languages whose numbers are doubles.
    fn or_digits(&self, integer: Schema, pattern: String) -> Schema {
        if !self.is_argument {
            return integer;
        }
        let digits = Schema {
            format: integer.format.clone(),
            pattern: Some(pattern),
            ..Schema::of(JsonType::String)
        };
        Schema::union(vec![integer, digits])
    }

    /// Arguments can omit fields of an option type; results contain all fields.
    fn record(&mut self, fields: &[(String, WitType)], depth: Depth) -> Schema {
        let mut object = Schema::closed_object();
        for (name, ty) in fields {
            let is_required = !(self.is_argument && ty.is_option());
            object.add_member(name, self.schema(ty, depth), is_required);
        }
        object
    }

    /// A case without a payload is a string with its name.
    fn variant(&mut self, cases: &[(String, Option<WitType>)], depth: Depth) -> Schema {
        let forms = cases.iter().map(|(name, ty)| match ty {
            Some(ty) => self.case(name, Some(ty), depth),
            None => Schema {
                constant: Some(name.as_str().into()),
                ..Schema::default()
            },
        });
        Schema::union(forms.collect())
    }

    /// `{"name": payload}`.
    fn case(&mut self, name: &str, ty: Option<&WitType>, depth: Depth) -> Schema {
        let mut object = Schema::closed_object();
        object.add_member(name, self.payload(ty, depth), true);
        object
    }

    fn payload(&mut self, ty: Option<&WitType>, depth: Depth) -> Schema {
        ty.map_or_else(|| Schema::of(JsonType::Null), |ty| self.schema(ty, depth))
    }
}

fn integer<T: Into<Number>>(minimum: T, maximum: T, format: &str) -> Schema {
    Schema {
        format: Some(format.into()),
        minimum: Some(minimum.into()),
        maximum: Some(maximum.into()),
        ..Schema::of(JsonType::Integer)
    }
}

fn number(format: &str) -> Schema {
    Schema {
        format: Some(format.into()),
        ..Schema::of(JsonType::Number)
    }
}

fn list(item: Schema) -> Schema {
    Schema {
        items: Some(Box::new(item)),
        ..Schema::of(JsonType::Array)
    }
}

fn one_of(names: &[String]) -> Schema {
    Schema {
        cases: names.iter().map(|name| name.as_str().into()).collect(),
        ..Schema::of(JsonType::String)
    }
}

/// An option that is absent is the same as `null`.
fn or_null(schema: Schema) -> Schema {
    Schema {
        default: Some(Value::Null),
        ..Schema::union(vec![schema, Schema::of(JsonType::Null)])
    }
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
