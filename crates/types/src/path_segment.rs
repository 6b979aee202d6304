//! How the path of a URL spells an object id or field key that has `..` beside a slash, such as
//! `../a`.
//!
//! Proxies decode a path and resolve its dot segments, so no percent-encoding protects them. The
//! character DEL after the dots does. No id or key contains it.

use std::borrow::Cow;

/// The characters at which proxies divide a decoded path.
pub const SEPARATORS: [char; 2] = ['/', '\\'];
const DOTS: &str = "..";
const ESCAPED_DOTS: &str = "..\x7f";

/// Whether proxies take this text between two [`SEPARATORS`] for `..`. Some remove its parameters
/// first (RFC 3986, 3.3).
pub fn is_parent(part: &str) -> bool {
    part.split(';').next() == Some(DOTS)
}

/// Returns a name as a path has it before its percent-encoding.
pub fn escape(name: &str) -> Cow<'_, str> {
    if name.split(SEPARATORS).any(is_parent) {
        Cow::Owned(name.replace(DOTS, ESCAPED_DOTS))
    } else {
        Cow::Borrowed(name)
    }
}

/// The inverse of [`escape`].
pub fn unescape(segment: &str) -> Cow<'_, str> {
    if segment.contains(ESCAPED_DOTS) {
        Cow::Owned(segment.replace(ESCAPED_DOTS, DOTS))
    } else {
        Cow::Borrowed(segment)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_names_that_proxies_would_resolve_are_escaped() {
        assert_eq!(escape("../a"), "..\x7f/a");
        assert_eq!(escape("a..b/.../c"), "a..b/.../c");
    }

    proptest! {
        #[test]
        fn escaped_name_has_no_parent_and_survives_round_trip(name in r"[./\\;a]{0,12}") {
            let escaped = escape(&name);
            prop_assert!(!escaped.split(SEPARATORS).any(is_parent));
            prop_assert_eq!(unescape(&escaped), name.as_str());
        }
    }
}
