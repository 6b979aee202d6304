//! Field values in JSON that keep all their bytes inside a document of one line, and that strict
//! parsers accept. Such parsers refuse unpaired surrogates, deep nesting and numbers beyond a
//! double.

use std::fmt;

use serde::de::{Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::json::{ReservedKey, reserved_key, write_text, write_value};

/// Like [`write_value`], but JSON that is not portable becomes `$text`.
pub fn write_exact(out: &mut Vec<u8>, value: &[u8]) {
    match str::from_utf8(value) {
        Ok(text) if is_portable(text) && matches!(reserved_key(text), ReservedKey::None) => {
            out.extend_from_slice(value);
        }
        Ok(text) => write_text(out, text),
        Err(_) => write_value(out, value),
    }
}

/// Whether a text is strictly valid JSON, without line breaks and without white space around it.
pub(crate) fn is_portable(text: &str) -> bool {
    // The parser refuses a line break within a string.
    let has_line_break = || text.contains('\n') || text.contains('\r');
    text.trim_ascii().len() == text.len()
        && !(text.starts_with(['{', '[']) && has_line_break())
        && serde_json::from_str::<StrictJson>(text).is_ok()
}

/// Parses any JSON value and discards it. In contrast to [`serde::de::IgnoredAny`], it makes
/// the parser decode each string and number, and limit the depth.
struct StrictJson;

impl<'de> Deserialize<'de> for StrictJson {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(Self)
    }
}

impl<'de> Visitor<'de> for StrictJson {
    type Value = Self;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_bool<E>(self, _: bool) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_str<E>(self, _: &str) -> Result<Self, E> {
        Ok(self)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Self, A::Error> {
        while items.next_element::<Self>()?.is_some() {}
        Ok(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self, A::Error> {
        while members.next_entry::<Self, Self>()?.is_some() {}
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_unchanged(text: &str) -> bool {
        let mut out = Vec::new();
        write_exact(&mut out, text.as_bytes());
        out == text.as_bytes()
    }

    #[test]
    fn portable_json_is_unchanged() {
        for text in [
            "9.00",
            "123456789012345678901234567890",
            r#""a\nb""#,
            "[1,\t null, true]",
            r#"{ "a": {"$text": 1}}"#,
            r#"{"$a":1,"b":2}"#,
            r#"[{"$serde_json::private::RawValue":1}]"#,
            "{}",
        ] {
            assert!(is_unchanged(text), "{text}");
        }
    }

    #[test]
    fn other_json_becomes_text() {
        let deep = "[".repeat(200) + &"]".repeat(200);
        for text in [
            " 5",
            "5\n",
            "\"a\nb\"",
            "[1,\n2]",
            "{\"a\":\r2}",
            "1e999",
            r#""\ud800""#,
            r#"{"\ud800":1}"#,
            r#"{ "$a":1}"#,
            r#"{"\u0024a":1}"#,
            &deep,
        ] {
            assert!(!is_unchanged(text), "{text}");
        }
    }
}
