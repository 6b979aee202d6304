//! The rules by which clients in Python and TypeScript read JSON.
//!
//! Their types do not exist at run time, but a client must know which strings are bytes or dates,
//! and so which branch of a union a value has. A rule is a literal of nested lists. The type
//! `JsonRule` in `runtime/client.ts` has its forms.

use serde_json::Value;

use super::text::{joined, quoted};
use super::types::{Member, Presence, Shape, Type};

/// The language that reads the rules.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rules {
    Python,
    TypeScript,
}

impl Rules {
    pub(super) fn of_shape(self, shape: &Shape) -> String {
        let branches = match shape {
            Shape::Alias(ty) => return self.of_type(ty),
            Shape::Record { members, others } => return self.of_record(members, others.as_ref()),
            Shape::Union(types) => self.of_types(types),
            Shape::Variant(cases) => {
                let cases = cases.iter().map(|(name, payload)| match payload {
                    Some(ty) => format!(
                        r#"["object", [{}]]"#,
                        self.of_member(name, Presence::Required, ty)
                    ),
                    None => format!(r#"["literal", {}]"#, quoted(name)),
                });
                joined(cases, ", ")
            }
        };
        format!(r#"["union", [{branches}]]"#)
    }

    pub(super) fn of_type(self, ty: &Type) -> String {
        let is_python = self == Self::Python;
        let kind = match ty {
            Type::Any => "any",
            Type::Boolean => "boolean",
            Type::Integer { bits: 64.., .. } if !is_python => "bigint",
            Type::Integer { .. } => "integer",
            Type::Decimal if is_python => "decimal",
            Type::Number | Type::Decimal => "number",
            Type::Date if is_python => "date",
            Type::Time if is_python => "time",
            Type::Uuid if is_python => "uuid",
            Type::String | Type::Date | Type::Time | Type::Uuid => "string",
            Type::Bytes => "bytes",
            Type::DateTime { may_be_local: true } if !is_python => {
                return r#"["union", [["date-time"], ["string"]]]"#.to_owned();
            }
            Type::DateTime { .. } => "date-time",
            Type::Literal(value) => return format!(r#"["literal", {}]"#, self.literal(value)),
            Type::Named(name) => return format!(r#"["named", "{name}"]"#),
            Type::Nullable(ty) => {
                return self.of_shape(&Shape::Union(vec![Type::NULL, (**ty).clone()]));
            }
            Type::List(item) => return format!(r#"["list", {}]"#, self.of_type(item)),
            Type::Set(item) => return format!(r#"["set", {}]"#, self.of_type(item)),
            Type::Tuple(items) => return format!(r#"["tuple", [{}]]"#, self.of_types(items)),
            Type::Dictionary(value) => return self.of_record(&[], Some(value)),
            Type::Map(key, value) => {
                return format!(r#"["map", {}, {}]"#, self.of_type(key), self.of_type(value));
            }
        };
        format!(r#"["{kind}"]"#)
    }

    /// The value of a [`Type::Literal`] in the language.
    pub(super) fn literal(self, value: &Value) -> String {
        match (self, value) {
            (_, Value::String(text)) => quoted(text),
            (Self::Python, Value::Null) => "None".to_owned(),
            (Self::Python, Value::Bool(true)) => "True".to_owned(),
            (Self::Python, Value::Bool(false)) => "False".to_owned(),
            _ => value.to_string(),
        }
    }

    fn of_types(self, types: &[Type]) -> String {
        joined(types.iter().map(|ty| self.of_type(ty)), ", ")
    }

    /// Literals come first: they tell the branches of a union apart before anything deep is read,
    /// which would take exponential time in a recursive union.
    fn of_record(self, members: &[Member], others: Option<&Type>) -> String {
        let mut members: Vec<&Member> = members.iter().collect();
        members.sort_by_key(|member| !matches!(member.ty, Type::Literal(_)));
        let members = members
            .iter()
            .map(|it| self.of_member(&it.name, it.presence, &it.ty));
        let others = others.map(|ty| format!(", {}", self.of_type(ty)));
        format!(
            r#"["object", [{}]{}]"#,
            joined(members, ", "),
            others.unwrap_or_default()
        )
    }

    fn of_member(self, name: &str, presence: Presence, ty: &Type) -> String {
        let presence = match presence {
            Presence::Required => "required",
            Presence::Optional | Presence::NullByDefault => "optional",
        };
        format!(r#"[{}, "{presence}", {}]"#, quoted(name), self.of_type(ty))
    }
}
