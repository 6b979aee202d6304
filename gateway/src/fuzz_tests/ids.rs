//! Page tokens and ids of asynchronous calls.

use bytes::Bytes;
use oprc_types::id::{ClassName, ObjectId};
use proptest::prelude::*;

use crate::http::page_token::{self, ListingKind};
use crate::http::path::Segment as _;
use crate::operations::async_id::AsyncInvocationId;

/// Replaces the byte at `position`, unless the result is no longer text.
fn damage(text: &str, position: prop::sample::Index, byte: u8) -> String {
    let mut bytes = text.as_bytes().to_vec();
    let position = position.index(bytes.len());
    bytes[position] = byte;
    String::from_utf8(bytes).unwrap_or_default()
}

proptest! {
    #[test]
    fn any_text_is_rejected_or_has_one_form(text in "AQ[A-Za-z0-9_-]{0,60}|\\PC{0,20}") {
        if let Ok(id) = AsyncInvocationId::from_text(&text) {
            prop_assert_eq!(id.to_string(), text.clone());
        }
        if let Ok(name) = page_token::decode(ListingKind::Class, &text) {
            prop_assert_eq!(page_token::encode(ListingKind::Class, &name), text);
        }
    }

    #[test]
    fn damaged_page_token_is_read_without_panic(name in "\\PC{1,60}", position: prop::sample::Index, byte: u8) {
        let token = page_token::encode(ListingKind::Object, &name);
        let _ = page_token::decode(ListingKind::Object, &damage(&token, position, byte));
    }

    #[test]
    fn damaged_invocation_id_is_read_without_panic(
        object in "[a-z]{1,20}", key in "[a-z]{1,20}", position: prop::sample::Index, byte: u8,
    ) {
        let class = ClassName::parse("Counter").unwrap();
        let object = ObjectId::parse(&object).unwrap();
        let fingerprint = Bytes::from_static(b"12345678");
        let id = AsyncInvocationId::new(&class, Some(&object), &key, &fingerprint).unwrap();
        let text = damage(&id.to_string(), position, byte);
        if let Ok(read) = AsyncInvocationId::from_text(&text) {
            prop_assert_eq!(read.to_string(), text);
        }
    }
}
