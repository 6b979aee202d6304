//! The WIT types of methods, in which each named type is replaced by its definition. A definition
//! can keep its name, which only schemas use.

mod named_items;

use std::fmt;

pub use named_items::{Named, NamedItems};

/// Maximum nesting depth of types. It limits the stack of the functions that walk them.
pub const DEPTH_MAX: usize = 32;

/// The record in which a guest takes and gives the text of any JSON value.
pub const JSON_RECORD: &str = "record { json-text: string }";
/// The member of [`JSON_RECORD`].
pub const JSON_MEMBER: &str = "json-text";

/// Writes `json` for each [`JSON_RECORD`] in a text for callers, who never see that record.
pub fn abbreviate_json(text: &str) -> String {
    text.replace(JSON_RECORD, "json")
}

/// A WIT type that has a JSON form.
#[derive(Debug, Clone, PartialEq, Eq)]
#[allow(missing_docs, reason = "each is the WIT type of that name")]
pub enum WitType {
    Bool,
    S8,
    U8,
    S16,
    U16,
    S32,
    U32,
    S64,
    U64,
    F32,
    F64,
    Char,
    String,
    /// `list<u8>`, which is base64 in JSON.
    Bytes,
    /// Any JSON value. In WIT it is [`JSON_RECORD`].
    Json,
    List(Box<WitType>),
    Record(NamedItems<(String, WitType)>),
    Tuple(Vec<WitType>),
    Variant(NamedItems<(String, Option<WitType>)>),
    Enum(NamedItems<String>),
    Option(Box<WitType>),
    Result(Option<Box<WitType>>, Option<Box<WitType>>),
    Flags(NamedItems<String>),
}

impl WitType {
    /// The type of a record with these fields.
    pub fn record(fields: NamedItems<(String, Self)>) -> Self {
        match &*fields {
            [(name, Self::String)] if name == JSON_MEMBER => Self::Json,
            _ => Self::Record(fields),
        }
    }

    /// Whether a JSON value may be omitted.
    pub fn is_option(&self) -> bool {
        matches!(self, Self::Option(_))
    }

    /// The published name of a record, variant, enum or flags type, if it has one.
    pub fn name(&self) -> Option<&str> {
        match self {
            Self::Record(fields) => fields.type_name.as_deref(),
            Self::Variant(cases) => cases.type_name.as_deref(),
            Self::Enum(names) | Self::Flags(names) => names.type_name.as_deref(),
            _ => None,
        }
    }

    /// Returns a record, variant, enum or flags type with this name. Other types cannot have one.
    #[must_use]
    pub fn named(mut self, name: &str) -> Self {
        if let Some(own_name) = self.name_mut() {
            *own_name = Some(name.into());
        }
        self
    }

    /// Names each record, variant, enum and flags type in this type, with one call of `next_name`
    /// for each. A type comes before its parts, and parts are in their declared order.
    pub fn name_all<'a>(&mut self, next_name: &mut impl FnMut() -> Option<&'a str>) {
        if let Some(own_name) = self.name_mut() {
            *own_name = next_name().map(Into::into);
        }
        let parts: Vec<&mut Self> = match self {
            Self::List(part) | Self::Option(part) => vec![&mut **part],
            Self::Record(fields) => fields.values_mut().collect(),
            Self::Tuple(types) => types.iter_mut().collect(),
            Self::Variant(cases) => cases.values_mut().flatten().collect(),
            Self::Result(ok, err) => ok.iter_mut().chain(err).map(|ty| &mut **ty).collect(),
            _ => Vec::new(),
        };
        for part in parts {
            part.name_all(next_name);
        }
    }

    fn name_mut(&mut self) -> Option<&mut Option<Box<str>>> {
        match self {
            Self::Record(fields) => Some(&mut fields.type_name),
            Self::Variant(cases) => Some(&mut cases.type_name),
            Self::Enum(names) | Self::Flags(names) => Some(&mut names.type_name),
            _ => None,
        }
    }
}

/// WIT text, with named types written out.
impl fmt::Display for WitType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bool => f.write_str("bool"),
            Self::S8 => f.write_str("s8"),
            Self::U8 => f.write_str("u8"),
            Self::S16 => f.write_str("s16"),
            Self::U16 => f.write_str("u16"),
            Self::S32 => f.write_str("s32"),
            Self::U32 => f.write_str("u32"),
            Self::S64 => f.write_str("s64"),
            Self::U64 => f.write_str("u64"),
            Self::F32 => f.write_str("f32"),
            Self::F64 => f.write_str("f64"),
            Self::Char => f.write_str("char"),
            Self::String => f.write_str("string"),
            Self::Bytes => f.write_str("list<u8>"),
            Self::Json => f.write_str(JSON_RECORD),
            Self::List(item) => write!(f, "list<{item}>"),
            Self::Option(some) => write!(f, "option<{some}>"),
            Self::Record(fields) => braced(f, "record", fields, |f, (name, ty)| {
                write!(f, "{name}: {ty}")
            }),
            Self::Variant(cases) => braced(f, "variant", cases, |f, (name, ty)| match ty {
                Some(ty) => write!(f, "{name}({ty})"),
                None => f.write_str(name),
            }),
            Self::Enum(names) => braced(f, "enum", names, |f, name| f.write_str(name)),
            Self::Flags(names) => braced(f, "flags", names, |f, name| f.write_str(name)),
            Self::Tuple(types) => {
                f.write_str("tuple<")?;
                separated(f, types, |f, ty| write!(f, "{ty}"))?;
                f.write_str(">")
            }
            Self::Result(None, None) => f.write_str("result"),
            Self::Result(Some(ok), None) => write!(f, "result<{ok}>"),
            Self::Result(None, Some(err)) => write!(f, "result<_, {err}>"),
            Self::Result(Some(ok), Some(err)) => write!(f, "result<{ok}, {err}>"),
        }
    }
}

type Write<T> = fn(&mut fmt::Formatter<'_>, &T) -> fmt::Result;

fn braced<T>(
    f: &mut fmt::Formatter<'_>,
    keyword: &str,
    items: &[T],
    write: Write<T>,
) -> fmt::Result {
    write!(f, "{keyword} {{ ")?;
    separated(f, items, write)?;
    f.write_str(" }")
}

fn separated<T>(f: &mut fmt::Formatter<'_>, items: &[T], write: Write<T>) -> fmt::Result {
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            f.write_str(", ")?;
        }
        write(f, item)?;
    }
    Ok(())
}
