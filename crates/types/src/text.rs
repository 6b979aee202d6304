//! Texts of clients and guests: shared between the parts of a process, or truncated.

use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use bytes::{Buf, BufMut};
use prost::DecodeError;
use prost::encoding::{self, DecodeContext, WireType};

/// A text in a message that is cloned without a copy. So a call within one process has the same
/// names from its gateway to its guest. It is encoded like `google.protobuf.StringValue`.
#[derive(Clone, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SharedText(pub(crate) Arc<str>);

impl<T: Into<Arc<str>>> From<T> for SharedText {
    fn from(text: T) -> Self {
        Self(text.into())
    }
}

impl Deref for SharedText {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl PartialEq<&str> for SharedText {
    fn eq(&self, other: &&str) -> bool {
        *self.0 == **other
    }
}

impl fmt::Display for SharedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self)
    }
}

impl fmt::Debug for SharedText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl prost::Message for SharedText {
    fn encode_raw(&self, buffer: &mut impl BufMut) {
        encoding::encode_key(1, WireType::LengthDelimited, buffer);
        encoding::encode_varint(self.len() as u64, buffer);
        buffer.put_slice(self.as_bytes());
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        buffer: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        let mut text = String::from(&**self);
        text.merge_field(tag, wire_type, buffer, context)?;
        *self = text.into();
        Ok(())
    }

    fn encoded_len(&self) -> usize {
        encoding::key_len(1) + prost::length_delimiter_len(self.len()) + self.len()
    }

    fn clear(&mut self) {
        *self = Self::default();
    }
}

/// Returns a copy of the first `bytes_max` bytes of a text, or fewer to end between characters.
///
/// `String::truncate` would keep the allocation of the whole text, while all limits on memory count
/// only the length.
pub fn truncated(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    #[test]
    fn shared_text_is_encoded_like_a_string() {
        for text in [String::new(), "é".repeat(100)] {
            let shared = SharedText::from(text.as_str());
            let encoded = shared.encode_to_vec();
            assert_eq!(encoded.len(), shared.encoded_len());
            assert_eq!(String::decode(&encoded[..]), Ok(text));
            assert_eq!(SharedText::decode(&encoded[..]), Ok(shared));
        }
    }

    #[test]
    fn text_past_the_limit_ends_between_characters() {
        assert_eq!(truncated("ab", 3), "ab");
        assert_eq!(truncated("a\u{e9}", 3), "a\u{e9}");
        assert_eq!(truncated("ab\u{e9}", 3), "ab");
    }

    #[test]
    fn truncated_text_has_no_spare_capacity() {
        assert_eq!(truncated(&"x".repeat(1_000), 10).capacity(), 10);
    }
}
