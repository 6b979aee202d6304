//! Cursors of listings: opaque tokens for the position after the last item of a page. A cursor is
//! the base64url form of a version, the kind of listing and the last name. It names a position, so
//! it stays valid when items are added or removed.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use oprc_types::limits::FIELD_KEY_BYTES_MAX;

use crate::error::{ApiError, Result};

const VERSION: u8 = 1;

/// The listing that a cursor belongs to; other listings reject it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ListingKind {
    Class = 1,
    Object = 2,
    Field = 3,
    Version = 4,
    AuditRecord = 7,
    /// Objects that a query has found. The cursor has a position in an index in place of a name.
    Query = 9,
    /// The cursor has a partition and a position there in place of a name.
    Work = 10,
}

/// Returns the cursor for the items after `last`.
pub(crate) fn encode(kind: ListingKind, last: &str) -> String {
    encode_position(kind, last.as_bytes())
}

/// Like [`encode`], for a position that is no text.
pub(crate) fn encode_position(kind: ListingKind, last: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode([&[VERSION, kind as u8][..], last].concat())
}

/// Returns the name that the cursor points to; never empty.
///
/// # Errors
/// `invalid` if the cursor does not come from a listing of this kind.
pub(crate) fn decode(kind: ListingKind, cursor: &str) -> Result<String> {
    let last = String::from_utf8(decode_position(kind, cursor)?).ok();
    last.filter(|last| last.len() <= FIELD_KEY_BYTES_MAX)
        .ok_or_else(other_listing)
}

/// Like [`decode`], for a position that is no text.
///
/// # Errors
/// Those of [`decode`].
pub(crate) fn decode_position(kind: ListingKind, cursor: &str) -> Result<Vec<u8>> {
    let bytes = URL_SAFE_NO_PAD.decode(cursor).ok();
    let last = bytes.as_deref().and_then(|bytes| position_in(kind, bytes));
    last.map(<[u8]>::to_vec).ok_or_else(other_listing)
}

/// Returns the position in the decoded bytes of a cursor; `None` if the cursor is of another kind.
pub(crate) fn position_in(kind: ListingKind, cursor: &[u8]) -> Option<&[u8]> {
    let last = cursor.strip_prefix(&[VERSION, kind as u8]);
    last.filter(|last| !last.is_empty())
}

/// The error for a cursor that the listing cannot have returned.
pub(crate) fn other_listing() -> ApiError {
    ApiError::invalid("the cursor is not from this listing")
        .hint("send `next` of the previous page unchanged, or omit the cursor for the first page")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn text_of_a_cursor_never_changes() {
        assert_eq!(encode(ListingKind::Object, "alice"), "AQJhbGljZQ");
    }

    #[test]
    fn cursor_of_another_listing_is_rejected() {
        let cursor = encode(ListingKind::Object, "alice");
        assert_eq!(decode(ListingKind::Object, &cursor).unwrap(), "alice");
        assert!(decode(ListingKind::Field, &cursor).is_err());
        for invalid in [
            "",
            "alice",
            "AQ",
            "AQI",
            "!!",
            &encode(ListingKind::Object, &"x".repeat(257)),
        ] {
            assert!(decode(ListingKind::Object, invalid).is_err(), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn encoded_name_decodes_to_itself(name in "\\PC{1,60}") {
            prop_assert_eq!(decode(ListingKind::Field, &encode(ListingKind::Field, &name)).unwrap(), name);
        }
    }
}
