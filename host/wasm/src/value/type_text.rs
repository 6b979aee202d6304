//! Parses the text in which the catalog stores a WIT type. That text is the `Display` of
//! [`WitType`], so it has no comments and no named types.

use super::wit_types::{DEPTH_MAX, WitType};

/// Returns the type that `text` describes; `None` if no type has this text.
pub(crate) fn parse_type(text: &str) -> Option<WitType> {
    let mut parser = Parser { rest: text };
    let ty = parser.ty(0)?;
    parser.rest.is_empty().then_some(ty)
}

struct Parser<'a> {
    rest: &'a str,
}

impl Parser<'_> {
    fn ty(&mut self, depth: usize) -> Option<WitType> {
        if depth > DEPTH_MAX {
            return None;
        }
        let depth = depth + 1;
        Some(match self.name()?.as_str() {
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
            "list" => match self.enclosed("<", ">", depth)? {
                WitType::U8 => WitType::Bytes,
                item => WitType::List(Box::new(item)),
            },
            "option" => WitType::Option(Box::new(self.enclosed("<", ">", depth)?)),
            "tuple" => WitType::Tuple(self.items("<", ">", |parser| parser.ty(depth))?),
            "enum" => WitType::Enum(self.items(" { ", " }", Self::name)?),
            "flags" => WitType::Flags(self.items(" { ", " }", Self::name)?),
            "record" => WitType::record(self.items(" { ", " }", |parser| parser.field(depth))?),
            "variant" => WitType::Variant(self.items(" { ", " }", |parser| parser.case(depth))?),
            "result" if self.rest.starts_with('<') => self.result(depth)?,
            "result" => WitType::Result(None, None),
            _ => return None,
        })
    }

    fn field(&mut self, depth: usize) -> Option<(String, WitType)> {
        let name = self.name()?;
        self.take(": ")?;
        Some((name, self.ty(depth)?))
    }

    fn case(&mut self, depth: usize) -> Option<(String, Option<WitType>)> {
        let name = self.name()?;
        if !self.rest.starts_with('(') {
            return Some((name, None));
        }
        Some((name, Some(self.enclosed("(", ")", depth)?)))
    }

    /// Reads `<T>`, `<_, E>` or `<T, E>`.
    fn result(&mut self, depth: usize) -> Option<WitType> {
        let parts: Vec<_> = self.items("<", ">", |parser| match parser.take("_") {
            Some(()) => Some(None),
            None => parser.ty(depth).map(|ty| Some(Box::new(ty))),
        })?;
        let mut parts = parts.into_iter();
        let result = WitType::Result(parts.next()?, parts.next().flatten());
        parts.next().is_none().then_some(result)
    }

    fn enclosed(&mut self, open: &str, close: &str, depth: usize) -> Option<WitType> {
        self.take(open)?;
        let ty = self.ty(depth)?;
        self.take(close)?;
        Some(ty)
    }

    /// Reads items that commas separate.
    fn items<T, C: FromIterator<T>>(
        &mut self,
        open: &str,
        close: &str,
        item: impl Fn(&mut Self) -> Option<T>,
    ) -> Option<C> {
        self.take(open)?;
        let mut items = Vec::new();
        while self.take(close).is_none() {
            if !items.is_empty() {
                self.take(", ")?;
            }
            items.push(item(self)?);
        }
        Some(items.into_iter().collect())
    }

    fn name(&mut self) -> Option<String> {
        let is_end = |character: char| !character.is_ascii_alphanumeric() && character != '-';
        let end = self.rest.find(is_end).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        (!name.is_empty()).then(|| name.to_owned())
    }

    fn take(&mut self, token: &str) -> Option<()> {
        self.rest = self.rest.strip_prefix(token)?;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_of_type_is_parsed_from_its_text() {
        for text in [
            "tuple<bool, s8, u8, s16, u16, s32, u32, s64, u64, f32, f64, char, string>",
            "list<option<option<list<u8>>>>",
            "record { total-cents: s64, list: enum { free, pro }, record: flags { a, b } }",
            "variant { none, some(record { json-text: string }), result(result) }",
            "tuple<result<u8>, result<_, string>, result<result, u8>>",
        ] {
            assert_eq!(parse_type(text).map(|ty| ty.to_string()), Some(text.into()));
        }
        assert_eq!(parse_type("list<u8>"), Some(WitType::Bytes));
        assert_eq!(
            parse_type("record { json-text: string }"),
            Some(WitType::Json)
        );
    }

    #[test]
    fn other_texts_are_rejected() {
        let deep = "list<".repeat(100) + "u8" + &">".repeat(100);
        for text in [
            "",
            "u9",
            "u8 ",
            "list<u8",
            "enum { a b }",
            "result<>",
            &deep,
        ] {
            assert_eq!(parse_type(text), None, "{text}");
        }
    }
}
