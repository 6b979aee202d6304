//! WIT types of methods as the catalog stores them: as WIT text, in which each named type is
//! replaced by its definition.
//!
//! [`WitType::parse`] reads exactly what `Display` writes.

mod named_items;

use std::fmt;

pub use named_items::{Named, NamedItems};

/// Maximum nesting depth of types. Parser and writer are recursive, so it limits their stack usage
/// too.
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

/// The text is not a type. The field is the rest of the text from the error on.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not a WIT type that is written out, from {0:?} on")]
pub struct ParseTypeError(pub String);

impl WitType {
    /// Parses the text that `Display` writes.
    ///
    /// # Errors
    /// [`ParseTypeError`] for other text, or if the type is nested deeper than [`DEPTH_MAX`].
    pub fn parse(text: &str) -> Result<Self, ParseTypeError> {
        let mut reader = Reader { rest: text };
        reader
            .ty(0)
            .filter(|_| reader.rest.is_empty())
            .ok_or_else(|| ParseTypeError(reader.rest.to_owned()))
    }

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
}

/// A recursive descent parser. `rest` is the text that is not parsed yet.
struct Reader<'a> {
    rest: &'a str,
}

impl<'a> Reader<'a> {
    fn ty(&mut self, depth: usize) -> Option<WitType> {
        if depth == DEPTH_MAX {
            return None;
        }
        let before = self.rest;
        let keyword = self.name()?;
        Some(match keyword {
            "bool" => WitType::Bool,
            "s8" => WitType::S8,
            "u8" => WitType::U8,
            "s16" => WitType::S16,
            "u16" => WitType::U16,
            "s32" => WitType::S32,
            "u32" => WitType::U32,
            "s64" => WitType::S64,
            "u64" => WitType::U64,
            "f32" => WitType::F32,
            "f64" => WitType::F64,
            "char" => WitType::Char,
            "string" => WitType::String,
            "list" => match self.angled(depth)? {
                WitType::U8 => WitType::Bytes,
                item => WitType::List(Box::new(item)),
            },
            "option" => WitType::Option(Box::new(self.angled(depth)?)),
            "tuple" => {
                self.eat("<")?;
                WitType::Tuple(self.separated(">", |reader| reader.ty(depth + 1))?)
            }
            "result" => self.result(depth)?,
            "record" => WitType::record(self.braced(|reader| {
                let name = reader.name()?.to_owned();
                reader.eat(": ")?;
                Some((name, reader.ty(depth + 1)?))
            })?),
            "variant" => WitType::Variant(self.braced(|reader| reader.case(depth))?),
            "enum" => WitType::Enum(self.braced(|reader| reader.name().map(str::to_owned))?),
            "flags" => WitType::Flags(self.braced(|reader| reader.name().map(str::to_owned))?),
            _ => {
                self.rest = before;
                return None;
            }
        })
    }

    fn angled(&mut self, depth: usize) -> Option<WitType> {
        self.eat("<")?;
        let inner = self.ty(depth + 1)?;
        self.eat(">")?;
        Some(inner)
    }

    fn result(&mut self, depth: usize) -> Option<WitType> {
        if self.eat("<").is_none() {
            return Some(WitType::Result(None, None));
        }
        let ok = if self.eat("_").is_some() {
            None
        } else {
            Some(Box::new(self.ty(depth + 1)?))
        };
        let err = match self.eat(", ") {
            Some(()) => Some(Box::new(self.ty(depth + 1)?)),
            None => None,
        };
        if ok.is_none() && err.is_none() {
            return None; // it has another form: `result`
        }
        self.eat(">")?;
        Some(WitType::Result(ok, err))
    }

    fn case(&mut self, depth: usize) -> Option<(String, Option<WitType>)> {
        let name = self.name()?.to_owned();
        if self.eat("(").is_none() {
            return Some((name, None));
        }
        let payload = self.ty(depth + 1)?;
        self.eat(")")?;
        Some((name, Some(payload)))
    }

    fn braced<T: Named>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<NamedItems<T>> {
        self.eat(" { ")?;
        self.separated(" }", item).map(NamedItems::new)
    }

    fn separated<T>(
        &mut self,
        close: &str,
        item: impl Fn(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        let mut items = Vec::new();
        while self.eat(close).is_none() {
            if !items.is_empty() {
                self.eat(", ")?;
            }
            items.push(item(self)?);
        }
        Some(items)
    }

    fn eat(&mut self, token: &str) -> Option<()> {
        self.rest = self.rest.strip_prefix(token)?;
        Some(())
    }

    fn name(&mut self) -> Option<&'a str> {
        let is_part = |c: char| c.is_ascii_alphanumeric() || c == '-';
        let end = self.rest.find(|c| !is_part(c)).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        Some(name).filter(|name| !name.is_empty())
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

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    fn types() -> impl Strategy<Value = WitType> {
        use WitType::{Bool, Bytes, Char, F32, F64, S8, S16, S32, S64, String, U8, U16, U32, U64};
        let plain = prop::sample::select(vec![
            Bool, S8, U8, S16, U16, S32, U32, S64, U64, F32, F64, Char, String, Bytes,
        ]);
        let names = || prop::collection::vec(name(), 1..4).prop_map(NamedItems::new);
        let leaf = prop_oneof![
            plain,
            Just(WitType::Json),
            names().prop_map(WitType::Enum),
            names().prop_map(WitType::Flags)
        ];
        leaf.prop_recursive(4, 24, 3, |inner| {
            let maybe = prop::option::of(inner.clone());
            let boxed = |ty: WitType| Box::new(ty);
            prop_oneof![
                inner
                    .clone()
                    .prop_filter("a list of u8 is Bytes", |ty| *ty != U8)
                    .prop_map(move |ty| WitType::List(boxed(ty))),
                inner.clone().prop_map(move |ty| WitType::Option(boxed(ty))),
                prop::collection::vec(inner.clone(), 1..4).prop_map(WitType::Tuple),
                prop::collection::vec((name(), inner), 1..4)
                    .prop_map(|fields| WitType::Record(NamedItems::new(fields))),
                prop::collection::vec((name(), maybe.clone()), 1..4)
                    .prop_map(|cases| WitType::Variant(NamedItems::new(cases))),
                (maybe.clone(), maybe)
                    .prop_map(move |(ok, err)| WitType::Result(ok.map(boxed), err.map(boxed))),
            ]
        })
    }

    /// Names as WIT has them, keywords too.
    fn name() -> impl Strategy<Value = String> {
        prop_oneof![
            "[a-z][a-z0-9]{0,4}(-[a-zA-Z0-9]{1,4}){0,2}",
            Just("record".to_owned()),
            Just("u8".to_owned())
        ]
    }

    proptest! {
        #[test]
        fn type_survives_round_trip(ty in types()) {
            prop_assert_eq!(WitType::parse(&ty.to_string()), Ok(ty));
        }
    }

    #[test]
    fn parse_error_has_the_text_after_the_error() {
        for (text, from) in [
            ("", ""),
            ("point", "point"),
            ("list<point>", "point>"),
            ("u64 ", " "),
            ("list<u64", ""),
            ("tuple<u8,u8>", ",u8>"),
            ("record { x u8 }", " u8 }"),
            ("result<u8, >", ">"),
            ("result<_>", ">"),
        ] {
            assert_eq!(
                WitType::parse(text),
                Err(ParseTypeError(from.to_owned())),
                "{text}"
            );
        }
    }

    #[test]
    fn type_nested_too_deeply_is_rejected() {
        let nested =
            |levels: usize| format!("{}bool{}", "list<".repeat(levels), ">".repeat(levels));
        assert!(WitType::parse(&nested(DEPTH_MAX - 1)).is_ok());
        assert!(WitType::parse(&nested(DEPTH_MAX)).is_err());
        assert!(WitType::parse(&nested(1_000_000)).is_err());
    }
}
