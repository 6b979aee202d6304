//! Takes JSON text apart with `serde_json`, one level at a time.
//!
//! The parts stay text until the decoder knows their type. So numbers keep every digit, no tree
//! takes memory, and the type bounds the depth of recursion, not the text. In return, a value is
//! scanned once for each array or object around it.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer as _, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;

/// Characters of a value that an error message shows.
const EXCERPT_CHARS_MAX: usize = 40;

/// Why a text does not convert to a value of the expected type, as one sentence for the caller.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct ValueError(pub(super) String);

/// The content of a JSON string. It is borrowed if the string has no escapes.
#[derive(Deserialize)]
pub(super) struct JsonString<'a>(#[serde(borrow)] pub(super) Cow<'a, str>);

/// Returns whether `text` is one JSON value.
pub fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

/// Calls `visit` with the name and the text of each member of an object, or with an empty name for
/// each item of an array. That text is one valid JSON value without white space around it.
///
/// # Errors
/// The first error of `visit`, or the first syntax error in `json`.
pub(super) fn for_each_child(
    json: &str,
    mut visit: impl FnMut(&str, &str) -> Result<(), ValueError>,
) -> Result<(), ValueError> {
    // The error of `visit` bypasses `serde_json`, which would append a position to it.
    let mut visited = Ok(());
    let mut parser = serde_json::Deserializer::from_str(json);
    let parsed = parser.deserialize_any(Children(&mut |name, child| {
        visited = visit(name, child.get());
        visited.is_ok()
    }));
    visited?;
    let parsed = parsed.and_then(|()| parser.end());
    parsed.map_err(|error| ValueError(format!("not JSON: {error}")))
}

/// Passes the children of a value to a function, until that returns `false`.
struct Children<'a>(&'a mut dyn FnMut(&str, &RawValue) -> bool);

impl<'de> Visitor<'de> for Children<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array or an object")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        while let Some(item) = items.next_element()? {
            if !self.0("", item) {
                return Err(Error::custom("rejected item"));
            }
        }
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while let Some((JsonString(name), value)) = members.next_entry()? {
            if !self.0(&name, value) {
                return Err(Error::custom("rejected member"));
            }
        }
        Ok(())
    }
}

/// Describes a value for an error message: its kind and its first characters.
pub(super) fn describe(json: &str) -> String {
    match json.as_bytes().first() {
        Some(b'[') => "an array".into(),
        Some(b'{') => "an object".into(),
        Some(b'"') => format!("string {}", excerpt(json)),
        Some(b'-' | b'0'..=b'9') => format!("number {}", excerpt(json)),
        _ => excerpt(json),
    }
}

/// Returns the first characters of a text for an error message, and marks a longer one with `...`.
pub(super) fn excerpt(text: &str) -> String {
    match text.char_indices().nth(EXCERPT_CHARS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into(),
    }
}
