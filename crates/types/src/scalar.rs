//! The values that objects can be compared by: those of fields, and of members of JSON documents in
//! fields.
//!
//! Replicas compute the rows of indexes from these values, so the same bytes must give the same
//! value in every version.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize as _;
use serde::de::{self, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

use crate::json::{Text, unexpected_string};

/// A value as queries see it. Lists and records are not compared as a whole.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scalar<'a> {
    /// There is no value that can be compared.
    Null,
    /// `true` or `false`.
    Bool(bool),
    /// A number, as JSON writes it.
    Number(&'a str),
    /// A text.
    Text(Cow<'a, str>),
    /// A JSON array, with its text: see [`Self::elements`].
    List(&'a str),
    /// A JSON object.
    Record,
}

impl<'a> Scalar<'a> {
    /// The value of a field. If `pointer` is not empty, the value that this JSON pointer (RFC 6901)
    /// leads to in the field's document.
    ///
    /// UTF-8 that is not JSON is a text. Other bytes and members that do not exist are
    /// [`Self::Null`]. A value that an SDK has tagged with its `$type` counts as its `$value`.
    pub fn of_field(value: &'a [u8], pointer: &str) -> Self {
        let Ok(text) = std::str::from_utf8(value) else {
            return Self::Null;
        };
        match find(text, pointer) {
            Ok(found) => found.map_or(Self::Null, |found| Self::of_json(found.get())),
            Err(_) if pointer.is_empty() => Self::Text(text.into()),
            Err(_) => Self::Null,
        }
    }

    /// The elements of a list. Other values have none.
    pub fn elements(&self) -> impl ExactSizeIterator<Item = Scalar<'a>> + use<'a> {
        self.written_elements().map(Self::of_json)
    }

    /// The JSON of each element of a list.
    pub(crate) fn written_elements(&self) -> impl ExactSizeIterator<Item = &'a str> + use<'a> {
        let items: Vec<&'a RawValue> = match *self {
            Self::List(json) => serde_json::from_str(json).unwrap_or_default(),
            _ => Vec::new(),
        };
        items.into_iter().map(RawValue::get)
    }

    /// The JSON of a boolean, a number or a text.
    pub(crate) fn to_json(&self) -> Option<String> {
        match self {
            Self::Bool(value) => Some(value.to_string()),
            Self::Number(number) => Some((*number).to_owned()),
            Self::Text(text) => Some(serde_json::Value::from(&**text).to_string()),
            Self::Null | Self::List(_) | Self::Record => None,
        }
    }

    /// `json` is valid.
    fn of_json(json: &'a str) -> Self {
        let json = tagged_value(json).unwrap_or(json);
        match json.as_bytes().first() {
            Some(b'[') => Self::List(json),
            Some(b'{') => Self::Record,
            Some(b't') => Self::Bool(true),
            Some(b'f') => Self::Bool(false),
            Some(b'-' | b'0'..=b'9') => Self::Number(json),
            // The escape of half a surrogate pair is valid, but stands for no text.
            Some(b'"') => serde_json::from_str(json)
                .map_or(Self::Null, |text: String| Self::Text(text.into())),
            _ => Self::Null,
        }
    }
}

/// The JSON text that a JSON pointer leads to in a document.
pub(crate) fn json_at<'a>(document: &'a str, pointer: &str) -> Option<&'a str> {
    find(document, pointer).ok().flatten().map(RawValue::get)
}

/// The string that a JSON pointer leads to, with U+FFFD in place of each byte of a lone surrogate.
pub(crate) fn lossy_text_at(document: &str, pointer: &str) -> Option<String> {
    struct Lossy;
    impl Visitor<'_> for Lossy {
        type Value = String;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }

        fn visit_bytes<E: de::Error>(self, bytes: &[u8]) -> Result<String, E> {
            Ok(String::from_utf8_lossy(bytes).into_owned())
        }
    }

    let json = json_at(document, pointer).filter(|json| json.starts_with('"'))?;
    let mut reader = serde_json::Deserializer::from_str(json);
    reader.deserialize_bytes(Lossy).ok()
}

/// The position in a JSON pointer, counted from 1, of the first member that its JSON object lacks.
/// `None` if the pointer leads to a value, or meets another type than an object on its way.
pub(crate) fn first_missing_member(document: &str, pointer: &str) -> Option<usize> {
    let mut parent = document.trim_ascii_start();
    for (position, step) in (1..).zip(pointer.split('/').skip(1)) {
        match json_at(parent, &format!("/{step}")) {
            Some(member) => parent = member,
            None => return parent.starts_with('{').then_some(position),
        }
    }
    None
}

/// Escapes the name of a member for a JSON pointer.
pub fn pointer_step(name: &str) -> String {
    name.replace('~', "~0").replace('/', "~1")
}

/// The `$value` of a JSON object that also has a `$type`.
fn tagged_value(json: &str) -> Option<&str> {
    if !json.starts_with('{') {
        return None;
    }
    let member = |pointer| find(json, pointer).ok().flatten();
    member("/$type")?;
    member("/$value").map(RawValue::get)
}

/// Follows a JSON pointer. Reads the document once, however many members the pointer names:
/// replicas do this for each commit.
///
/// # Errors
/// The text is not JSON, or a member on the way is neither an object nor an array.
fn find<'a>(document: &'a str, pointer: &str) -> serde_json::Result<Option<&'a RawValue>> {
    let names = pointer
        .split('/')
        .skip(1)
        .map(|name| name.replace("~1", "/").replace("~0", "~"));
    let names: Vec<String> = names.collect();
    let mut reader = serde_json::Deserializer::from_str(document);
    let found = Member(&names).deserialize(&mut reader)?;
    reader.end()?;
    Ok(found)
}

/// The value that these names lead to; that of the document itself without names.
struct Member<'n>(&'n [String]);

impl<'de> DeserializeSeed<'de> for Member<'_> {
    type Value = Option<&'de RawValue>;

    fn deserialize<D: Deserializer<'de>>(self, reader: D) -> Result<Self::Value, D::Error> {
        match self.0 {
            [] => <&RawValue>::deserialize(reader).map(Some),
            [name, rest @ ..] => reader.deserialize_any(Container {
                name,
                rest: Member(rest),
            }),
        }
    }
}

/// An object or array with the member `name`, in which the search goes on.
struct Container<'n> {
    name: &'n str,
    rest: Member<'n>,
}

impl<'de> Visitor<'de> for Container<'_> {
    type Value = Option<&'de RawValue>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or an array")
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
        Err(unexpected_string(text, &self))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let Self {
            name,
            rest: Member(rest),
        } = self;
        let mut found = None;
        while let Some(Text(key)) = members.next_key()? {
            if key == name {
                found = members.next_value_seed(Member(rest))?;
            } else {
                members.next_value::<IgnoredAny>()?;
            }
        }
        Ok(found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self::Value, A::Error> {
        let Self { name, rest } = self;
        let Ok(wanted) = name.parse::<usize>() else {
            while items.next_element::<IgnoredAny>()?.is_some() {}
            return Ok(None);
        };
        for _ in 0..wanted {
            if items.next_element::<IgnoredAny>()?.is_none() {
                return Ok(None);
            }
        }
        let found = items.next_element_seed(rest)?.flatten();
        while items.next_element::<IgnoredAny>()?.is_some() {}
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> Scalar<'_> {
        Scalar::Text(text.into())
    }

    #[test]
    fn json_and_other_text_are_values() {
        for (value, scalar) in [
            (&b"open"[..], text("open")),
            (b"\"open\"", text("open")),
            (b" \"a\\u00e9\" ", text("a\u{e9}")),
            (b"", text("")),
            (b"007", text("007")),
            (b"7", Scalar::Number("7")),
            (b"-1.5e3", Scalar::Number("-1.5e3")),
            (b"true", Scalar::Bool(true)),
            (b"false", Scalar::Bool(false)),
            (b"null", Scalar::Null),
            (b"[1]", Scalar::List("[1]")),
            (br#"{"$type": "bigint", "$value": 7}"#, Scalar::Number("7")),
            (b"{\"a\": 1}", Scalar::Record),
            // serde_json 1.0.157 rejects this name, which would change the keys of indexes
            (b"{\"$serde_json::private::RawValue\": 1}", Scalar::Record),
            (b"\"\\ud800\"", Scalar::Null),
            (b"\xff", Scalar::Null),
        ] {
            assert_eq!(
                Scalar::of_field(value, ""),
                scalar,
                "{}",
                value.escape_ascii()
            );
        }
    }

    #[test]
    fn pointer_leads_to_a_member() {
        let document = br#"{"a": {"b/c": [1, "x"]}, "": 2, "~1": 3, "d": 4, "d": 5}"#;
        for (pointer, scalar) in [
            ("/a/b~1c/1", text("x")),
            ("/a/b~1c/2", Scalar::Null),
            ("/a/b~1c/9", Scalar::Null),
            ("/d/e", Scalar::Null),
            ("/a/b~1c", Scalar::List(r#"[1, "x"]"#)),
            ("/a/b~1c/x", Scalar::Null),
            ("/a/b~1c/0/e", Scalar::Null),
            ("/", Scalar::Number("2")),
            ("/~01", Scalar::Number("3")),
            ("/d", Scalar::Number("5")),
            ("/e", Scalar::Null),
        ] {
            assert_eq!(Scalar::of_field(document, pointer), scalar, "{pointer}");
        }
        assert_eq!(Scalar::of_field(b"open", "/a"), Scalar::Null);
        assert_eq!(
            Scalar::of_field(b"{\"a\": 1} 2", "/a"),
            Scalar::Null,
            "it is not JSON"
        );
    }

    #[test]
    fn error_for_a_string_on_the_way_is_short() {
        let document = format!("\"{}\"", "\x7f".repeat(10_000));
        assert!(find(&document, "/a").unwrap_err().to_string().len() < 2_000);
    }
}
