//! The rules by which clients in Python read JSON.
//!
//! Their types do not exist at run time, but a client must know which strings are bytes or dates,
//! and so which branch of a union a value has. A rule is a literal of nested lists, which
//! `runtime/client.py` interprets.

use serde_json::Value;

use super::text::{joined, quoted};
use super::types::{Member, Presence, Shape, Type};

pub(super) fn of_shape(shape: &Shape) -> String {
    let branches = match shape {
        Shape::Alias(ty) => return of_type(ty),
        Shape::Record { members, others } => return of_record(members, others.as_ref()),
        Shape::Union(types) => of_types(types),
        Shape::Variant(cases) => {
            let cases = cases.iter().map(|(name, payload)| match payload {
                Some(ty) => format!(
                    r#"["object", [{}]]"#,
                    of_member(name, Presence::Required, ty)
                ),
                None => format!(r#"["literal", {}]"#, quoted(name)),
            });
            joined(cases, ", ")
        }
    };
    format!(r#"["union", [{branches}]]"#)
}

pub(super) fn of_type(ty: &Type) -> String {
    let kind = match ty {
        Type::Any => "any",
        Type::Boolean => "boolean",
        Type::Integer { .. } => "integer",
        Type::Decimal => "decimal",
        Type::Number => "number",
        Type::Date => "date",
        Type::Time => "time",
        Type::Uuid => "uuid",
        Type::String => "string",
        Type::Bytes => "bytes",
        Type::DateTime { .. } => "date-time",
        Type::Literal(value) => return format!(r#"["literal", {}]"#, literal(value)),
        Type::Named(name) => return format!(r#"["named", "{name}"]"#),
        Type::Nullable(ty) => {
            return of_shape(&Shape::Union(vec![Type::NULL, (**ty).clone()]));
        }
        Type::List(item) => return format!(r#"["list", {}]"#, of_type(item)),
        Type::Set(item) => return format!(r#"["set", {}]"#, of_type(item)),
        Type::Tuple(items) => return format!(r#"["tuple", [{}]]"#, of_types(items)),
        Type::Dictionary(value) => return of_record(&[], Some(value)),
        Type::Map(key, value) => {
            return format!(r#"["map", {}, {}]"#, of_type(key), of_type(value));
        }
    };
    format!(r#"["{kind}"]"#)
}

/// The value of a [`Type::Literal`] in Python.
pub(super) fn literal(value: &Value) -> String {
    match value {
        Value::String(text) => quoted(text),
        Value::Null => "None".to_owned(),
        Value::Bool(true) => "True".to_owned(),
        Value::Bool(false) => "False".to_owned(),
        _ => value.to_string(),
    }
}

fn of_types(types: &[Type]) -> String {
    joined(types.iter().map(of_type), ", ")
}

/// Literals come first: they tell the branches of a union apart before anything deep is read,
/// which would take exponential time in a recursive union.
fn of_record(members: &[Member], others: Option<&Type>) -> String {
    let mut members: Vec<&Member> = members.iter().collect();
    members.sort_by_key(|member| !matches!(member.ty, Type::Literal(_)));
    let members = members
        .iter()
        .map(|it| of_member(&it.name, it.presence, &it.ty));
    let others = others.map(|ty| format!(", {}", of_type(ty)));
    format!(
        r#"["object", [{}]{}]"#,
        joined(members, ", "),
        others.unwrap_or_default()
    )
}

fn of_member(name: &str, presence: Presence, ty: &Type) -> String {
    let presence = match presence {
        Presence::Required => "required",
        Presence::Optional | Presence::NullByDefault => "optional",
    };
    format!(r#"[{}, "{presence}", {}]"#, quoted(name), of_type(ty))
}
