//! Field values in JSON. JSON text is written as it is, other UTF-8 text as `{"$text": "..."}`,
//! other bytes as `{"$base64": "..."}`.
//!
//! JSON text that looks like one of these forms, an object with one key that starts with `$`, is
//! written as `$text` too. So each value is read back unchanged.

use std::borrow::Cow;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Deserialize;
use serde::de::{self, Deserializer, Error as _, IgnoredAny, MapAccess, Unexpected, Visitor};
use serde_json::value::RawValue;

use crate::error::excerpt;
use crate::limits::{KIB, WRITE_KEYS};

/// Writes a field value.
pub fn write_value(out: &mut Vec<u8>, value: &[u8]) {
    let Ok(text) = std::str::from_utf8(value) else {
        out.extend_from_slice(b"{\"$base64\":");
        write_string(out, &STANDARD.encode(value));
        return out.push(b'}');
    };
    let is_json = serde_json::from_str::<IgnoredAny>(text).is_ok();
    if is_json
        && !matches!(
            reserved_key(text),
            ReservedKey::Single(_) | ReservedKey::Repeated
        )
    {
        return out.extend_from_slice(value);
    }
    write_text(out, text);
}

/// Writes a field value in the form `$text`.
pub fn write_text(out: &mut Vec<u8>, text: &str) {
    out.extend_from_slice(b"{\"$text\":");
    write_string(out, text);
    out.push(b'}');
}

/// Writes the fields of an object: `{"key":value,...}`.
pub fn write_fields<'a>(out: &mut Vec<u8>, fields: impl IntoIterator<Item = (&'a str, &'a [u8])>) {
    out.push(b'{');
    for (at, (key, value)) in fields.into_iter().enumerate() {
        if at > 0 {
            out.push(b',');
        }
        write_string(out, key);
        out.push(b':');
        write_value(out, value);
    }
    out.push(b'}');
}

/// Begins the next member of the JSON object that is open at the end of `out`.
pub fn write_name(out: &mut Vec<u8>, name: &str) {
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    write_string(out, name);
    out.push(b':');
}

/// Writes a JSON string with its quotes.
pub fn write_string(out: &mut Vec<u8>, text: &str) {
    let before = out.len();
    if serde_json::to_writer(&mut *out, text).is_err() {
        debug_assert!(
            false,
            "a string always serialises, and writing to memory never fails"
        );
        out.truncate(before);
    }
}

/// Returns the number of bytes that [`write_string`] writes.
pub fn string_bytes(text: &str) -> usize {
    let escaped_bytes = |byte| match byte {
        b'"' | b'\\' | b'\x08' | b'\t' | b'\n' | b'\x0c' | b'\r' => 2,
        0..0x20 => 6,
        _ => 1,
    };
    text.bytes().map(escaped_bytes).sum::<usize>() + 2
}

/// [`parse_document`] does not check a document up to this size, because its errors are small
/// enough.
const UNCHECKED_BYTES_MAX: usize = 64 * KIB;
/// Size of a name or a string in a larger document. An id or a key fits, even if all its characters
/// are escapes.
const SHORT_STRING_BYTES_MAX: usize = 4 * KIB;

/// Parses a large object of a client. All members of `T` must be scalars, except for
/// `large_member`. Its type must be [`RawValue`] or [`JsonMembers`].
///
/// An error of serde contains an unexpected name or string in full, with escapes of up to six bytes
/// for one. So long ones must not reach it.
///
/// # Errors
/// Those of [`serde_json::from_slice`], and for such a name or string.
pub fn parse_document<'a, T: Deserialize<'a>>(
    text: &'a [u8],
    large_member: &str,
) -> serde_json::Result<T> {
    if text.len() > UNCHECKED_BYTES_MAX {
        let JsonMembers(members) = serde_json::from_slice(text)?;
        for (name, value) in members.iter().filter(|(name, _)| name != large_member) {
            let value = value.get();
            if name.len() > SHORT_STRING_BYTES_MAX
                || (value.starts_with('"') && value.len() > SHORT_STRING_BYTES_MAX)
            {
                return Err(serde_json::Error::custom(format_args!(
                    "member `{}` is too long; only `{large_member}` may be large",
                    excerpt(name)
                )));
            }
        }
    }
    serde_json::from_slice(text)
}

/// The error of a visitor that expects no string. Unlike the default of serde, it repeats only the
/// start of the string.
pub(crate) fn unexpected_string<E: de::Error>(text: &str, expected: &dyn de::Expected) -> E {
    E::invalid_type(Unexpected::Str(&excerpt(text)), expected)
}

/// Returns a JSON text without the byte order mark that some editors and programs begin it with. A
/// parser may ignore the mark (RFC 8259, 8.1).
pub fn without_byte_order_mark(text: &[u8]) -> &[u8] {
    text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(text)
}

/// Members that an object of fields may have: as many as one write may change. Each takes several
/// times as much memory as text.
const MEMBERS_MAX: usize = WRITE_KEYS.cap as usize;

/// The members of a JSON object in their order, with unparsed values. An object with more members
/// than one write may change is an error.
pub struct JsonMembers<'a>(pub Vec<(Cow<'a, str>, &'a RawValue)>);

impl<'de: 'a, 'a> Deserialize<'de> for JsonMembers<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Members;
        impl<'de> Visitor<'de> for Members {
            type Value = JsonMembers<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object of fields")
            }

            fn visit_str<E: de::Error>(self, text: &str) -> Result<Self::Value, E> {
                Err(unexpected_string(text, &self))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let mut entries = Vec::new();
                while let Some((Text(key), value)) = map.next_entry()? {
                    if entries.len() == MEMBERS_MAX {
                        return Err(A::Error::custom(format_args!(
                            "more than {MEMBERS_MAX} fields"
                        )));
                    }
                    entries.push((key, value));
                }
                Ok(JsonMembers(entries))
            }
        }
        // `deserialize_map` would reject a string without the visitor
        deserializer.deserialize_any(Members)
    }
}

/// A string, borrowed if it has no escapes.
#[derive(Deserialize)]
pub(crate) struct Text<'a>(#[serde(borrow)] pub(crate) Cow<'a, str>);

/// Whether a JSON text is an object whose only key starts with `$`.
pub enum ReservedKey<'a> {
    /// It is not.
    None,
    /// It is, with this key.
    Single(Cow<'a, str>),
    /// It has the same `$` key several times. Parsers differ in how they read it, so it is never
    /// written as it is.
    Repeated,
}

/// Checks a JSON text for a reserved key.
pub fn reserved_key(text: &str) -> ReservedKey<'_> {
    // Most objects need no parser: their first key begins with neither `$` nor an escape.
    let members = text.trim_ascii_start().strip_prefix('{');
    let first_key = members.and_then(|members| members.trim_ascii_start().strip_prefix('"'));
    if !first_key.is_some_and(|key| key.starts_with(['$', '\\'])) {
        return ReservedKey::None;
    }
    serde_json::from_str(text).map_or(ReservedKey::None, |CheckedObject(key)| key)
}

/// A JSON object of any size, of which only this is stored.
struct CheckedObject<'a>(ReservedKey<'a>);

impl<'de: 'a, 'a> Deserialize<'de> for CheckedObject<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct Object;
        impl<'de> Visitor<'de> for Object {
            type Value = CheckedObject<'de>;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("an object")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
                let Some((Text(first), IgnoredAny)) = map.next_entry()? else {
                    return Ok(CheckedObject(ReservedKey::None));
                };
                let mut is_only_key = true;
                let mut is_repeated = false;
                while let Some((Text(key), IgnoredAny)) = map.next_entry()? {
                    is_only_key &= key == first;
                    is_repeated = true;
                }
                Ok(CheckedObject(
                    match (first.starts_with('$') && is_only_key, is_repeated) {
                        (false, _) => ReservedKey::None,
                        (true, false) => ReservedKey::Single(first),
                        (true, true) => ReservedKey::Repeated,
                    },
                ))
            }
        }
        deserializer.deserialize_map(Object)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Document<'a> {
        id: Option<String>,
        #[serde(borrow)]
        large: &'a RawValue,
    }

    #[test]
    fn only_one_member_of_a_large_document_may_be_long() {
        let large = format!("\"{}\"", "x".repeat(UNCHECKED_BYTES_MAX));
        let parse = |id_bytes: usize| {
            let text = format!(r#"{{"id":"{}","large":{large}}}"#, "i".repeat(id_bytes - 2));
            parse_document::<Document<'_>>(text.as_bytes(), "large")
                .map(|document| document.id.is_some() && document.large.get() == large)
                .map_err(|error| error.to_string())
        };
        assert_eq!(parse(SHORT_STRING_BYTES_MAX), Ok(true));
        assert_eq!(
            parse(SHORT_STRING_BYTES_MAX + 1).unwrap_err(),
            "member `id` is too long; only `large` may be large"
        );
    }

    #[test]
    fn size_of_a_string_is_known_before_it_is_written() {
        for character in '\0'..='\u{100}' {
            let text = character.to_string();
            let mut out = Vec::new();
            write_string(&mut out, &text);
            assert_eq!(string_bytes(&text), out.len(), "{character:?}");
        }
    }
}
