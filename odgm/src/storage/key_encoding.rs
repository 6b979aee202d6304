//! Encoding of numbers and text in keys, so that the order of the bytes is the order of the values.
//!
//! Numbers are big-endian. Text inside a key is escaped: see [`oprc_types::ordered_text`].

use oprc_types::ordered_text::{ESCAPE, ESCAPED_END, ESCAPED_ZERO, push_bytes};

use crate::error::OdgmError;

/// Appends escaped text and its end to a key.
pub(crate) fn push_text(key: &mut Vec<u8>, text: &str) {
    push_bytes(key, text.as_bytes());
}

/// Removes escaped text from the front of a key. `None` if the key does not begin with such text.
pub(crate) fn take_text(key: &mut &[u8]) -> Option<String> {
    let mut text = Vec::new();
    loop {
        match take_byte(key)? {
            ESCAPE => match take_byte(key)? {
                ESCAPED_END => return String::from_utf8(text).ok(),
                ESCAPED_ZERO => text.push(0),
                _ => return None,
            },
            plain => text.push(plain),
        }
    }
}

/// Removes one byte from the front of a key.
pub(super) fn take_byte(key: &mut &[u8]) -> Option<u8> {
    let (&first, rest) = key.split_first()?;
    *key = rest;
    Some(first)
}

/// Removes a number from the front of a key.
pub(super) fn take_number(key: &mut &[u8]) -> Option<u64> {
    let (number, rest) = key.split_first_chunk::<8>()?;
    *key = rest;
    Some(u64::from_be_bytes(*number))
}

/// The number at the end of a key.
pub(crate) fn last_number(key: &[u8]) -> Result<u64, OdgmError> {
    let number = key.last_chunk().copied().map(u64::from_be_bytes);
    number.ok_or_else(|| OdgmError::corrupt("a state key", "its length"))
}

/// The first key after all keys that begin with `prefix`. `None` if no key can follow them.
pub(crate) fn prefix_end(mut prefix: Vec<u8>) -> Option<Vec<u8>> {
    while let Some(last) = prefix.pop() {
        if last < u8::MAX {
            prefix.push(last + 1);
            return Some(prefix);
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prefix_end_carries_over_full_bytes() {
        assert_eq!(prefix_end(vec![1, 0xff]), Some(vec![2]));
        assert_eq!(prefix_end(vec![0xff, 0xff]), None);
    }
}
