//! The extractor of the identifiers in a path. A segment is percent-decoded exactly once and not
//! normalized. A field key may therefore contain a slash (`%2F`), a percent sign (`%25`) or a plus.
//!
//! It is used like axum's `Path`, which would accept malformed percent-encoding, and lose the
//! errors of the identifiers.

use std::borrow::Cow;

use axum::extract::{FromRequestParts, MatchedPath};
use axum::http::request::Parts;
use oprc_types::id::{ClassName, FieldKey, GridName, KeyName, MethodName, NodeId, ObjectId};
use oprc_types::path_segment::unescape;
use percent_encoding::percent_decode_str;

use crate::error::{ApiError, Result};

/// The first parameters of the route: one [`Segment`], or a tuple of them.
pub(crate) struct Path<T>(pub(crate) T);

impl<S: Sync, T: Segments> FromRequestParts<S> for Path<T> {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        let route = parts.extensions.get().map_or("", MatchedPath::as_str);
        let mut segments = parameters(route, parts.uri.path());
        T::take(&mut || segments.next().map_or("", |(_, segment)| segment)).map(Self)
    }
}

/// The names of the placeholders in `route`, each with its segment of `path`, which is not decoded.
pub(crate) fn parameters<'a>(
    route: &'a str,
    path: &'a str,
) -> impl Iterator<Item = (&'a str, &'a str)> {
    let pairs = route.split('/').zip(path.split('/'));
    pairs.filter_map(|(part, segment)| Some((part.strip_prefix('{')?.strip_suffix('}')?, segment)))
}

/// An identifier in a path.
pub(crate) trait Segment: Sized {
    /// Parses a decoded segment.
    fn from_text(text: &str) -> Result<Self>;
}

/// Decodes and parses a segment.
pub(crate) fn parse<T: Segment>(segment: &str) -> Result<T> {
    T::from_text(&decode(segment)?)
}

/// The content of a [`Path`].
pub(crate) trait Segments: Sized {
    fn take<'a>(next: &mut impl FnMut() -> &'a str) -> Result<Self>;
}

impl<A: Segment> Segments for A {
    fn take<'a>(next: &mut impl FnMut() -> &'a str) -> Result<Self> {
        parse(next())
    }
}

impl<A: Segment, B: Segment> Segments for (A, B) {
    fn take<'a>(next: &mut impl FnMut() -> &'a str) -> Result<Self> {
        Ok((parse(next())?, parse(next())?))
    }
}

impl<A: Segment, B: Segment, C: Segment> Segments for (A, B, C) {
    fn take<'a>(next: &mut impl FnMut() -> &'a str) -> Result<Self> {
        Ok((parse(next())?, parse(next())?, parse(next())?))
    }
}

impl Segment for ClassName {
    fn from_text(text: &str) -> Result<Self> {
        Ok(Self::parse(text)?)
    }
}

impl Segment for GridName {
    fn from_text(text: &str) -> Result<Self> {
        Ok(Self::parse(text)?)
    }
}

impl Segment for KeyName {
    fn from_text(text: &str) -> Result<Self> {
        Ok(Self::parse(text)?)
    }
}

impl Segment for MethodName {
    fn from_text(text: &str) -> Result<Self> {
        Ok(Self::parse(text)?)
    }
}

impl Segment for ObjectId {
    fn from_text(text: &str) -> Result<Self> {
        Ok(Self::parse(&unescape(text))?)
    }
}

impl Segment for FieldKey {
    fn from_text(text: &str) -> Result<Self> {
        Ok(Self::parse(&unescape(text))?)
    }
}

/// The id of an item of work.
impl Segment for String {
    fn from_text(text: &str) -> Result<Self> {
        Ok(unescape(text).into_owned())
    }
}

impl Segment for NodeId {
    fn from_text(text: &str) -> Result<Self> {
        // `from_str_radix` alone would accept a plus sign and any number of zeros
        let digits = text.len() <= 16 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        match u64::from_str_radix(text, 16) {
            Ok(id) if digits && id != 0 => Ok(Self(id)),
            _ => Err(ApiError::invalid(format!(
                "{text:?} is not a host id: use up to 16 hexadecimal digits, not all 0"
            ))),
        }
    }
}

/// Decodes a segment.
///
/// # Errors
/// `invalid` for a `%` without two hexadecimal digits, and for bytes that are not UTF-8.
pub(crate) fn decode(segment: &str) -> Result<Cow<'_, str>> {
    if !segment.contains('%') {
        return Ok(Cow::Borrowed(segment));
    }
    let malformed = segment.split('%').skip(1).find(|after| {
        let digits = after.as_bytes();
        digits.len() < 2 || !digits[..2].iter().all(u8::is_ascii_hexdigit)
    });
    if let Some(after) = malformed {
        let shown: String = after.chars().take(2).collect();
        return Err(
            ApiError::invalid(format!("\"%{shown}\" is not a percent-encoded byte"))
                .hint("write a percent sign itself as %25"),
        );
    }
    percent_decode_str(segment).decode_utf8().map_err(|_| {
        ApiError::invalid("a percent-encoded part of the request is not UTF-8")
            .hint("percent-encode the UTF-8 bytes of the text")
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use oprc_types::error::Code;
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
    use proptest::prelude::*;

    fn field(segment: &str) -> Result<FieldKey, ApiError> {
        parse(segment)
    }

    fn object(segment: &str) -> Result<ObjectId, ApiError> {
        parse(segment)
    }

    #[test]
    fn field_key_may_contain_encoded_special_characters() {
        for (segment, key) in [
            ("a%2Fb", "a/b"),
            ("a%2fb", "a/b"),
            ("100%25", "100%"),
            ("%2541", "%41"),
            ("a+b", "a+b"),
            ("gr%C3%B6%C3%9Fe", "größe"),
            ("%E6%97%A5%E6%9C%AC", "日本"),
            ("%F0%9F%A6%80", "🦀"),
            ("%2E%2E", ".."),
            ("a%20b%3Fc%23d", "a b?c#d"),
        ] {
            assert_eq!(field(segment).unwrap().as_str(), key);
        }
    }

    #[test]
    fn malformed_encoding_is_rejected() {
        for segment in ["%", "a%", "%4", "%zz", "%4g", "%C3", "%FF%FE", "%é9"] {
            let problem = field(segment).unwrap_err();
            assert_eq!(problem.problem().kind(), Code::Invalid, "{segment}");
            assert!(!problem.problem().hint.is_empty());
        }
    }

    #[test]
    fn length_limits_apply_to_decoded_bytes() {
        assert!(field(&"%C3%A4".repeat(128)).is_ok());
        assert!(field(&"%C3%A4".repeat(129)).is_err());
        assert!(object(&"%41".repeat(256)).is_ok());
        assert!(object(&"a".repeat(257)).is_err());
        assert!(
            parse::<ClassName>(&"a".repeat(64)).is_ok()
                && parse::<ClassName>(&"a".repeat(65)).is_err()
        );
        assert!(
            parse::<MethodName>(&"m".repeat(64)).is_ok()
                && parse::<MethodName>(&"m".repeat(65)).is_err()
        );
    }

    #[test]
    fn host_id_is_hexadecimal_without_prefix_or_sign() {
        assert_eq!(parse::<NodeId>("00000000000000aB").unwrap(), NodeId(0xab));
        assert_eq!(parse::<NodeId>(&"f".repeat(16)).unwrap(), NodeId(u64::MAX));
        for segment in ["", "0", "+ab", "-1", "00000000000000000ab", "0xab", "a b"] {
            assert!(parse::<NodeId>(segment).is_err(), "{segment}");
        }
    }

    #[test]
    fn control_characters_and_empty_segments_are_rejected() {
        for segment in ["", "a%00", "a%0Ab", "%7F", "%C2%85"] {
            assert!(field(segment).is_err(), "{segment}");
        }
        assert_eq!(object("a%2Fb").unwrap().as_str(), "a/b");
        assert!(
            object("%2E%2E").is_err() && object("").is_err() && parse::<ClassName>("").is_err()
        );
    }

    proptest! {
        #[test]
        fn encoded_key_decodes_to_itself(key in "[^\\p{Cc}]{1,60}") {
            prop_assume!(key.len() <= 256);
            let segment = utf8_percent_encode(&key, NON_ALPHANUMERIC).to_string();
            let parsed = field(&segment).unwrap();
            prop_assert_eq!(parsed.as_str(), key.as_str());
        }
    }
}
