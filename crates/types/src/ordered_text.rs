//! Text inside a key. The byte `00` becomes `00 ff`, and `00 00` ends the text. So no text is a
//! prefix of another one, and keys sort like the plain text.

/// Begins a pair of bytes that stands for a zero byte, or for the end of the text.
pub const ESCAPE: u8 = 0x00;
/// Follows [`ESCAPE`] for a zero byte.
pub const ESCAPED_ZERO: u8 = 0xff;
/// Follows [`ESCAPE`] at the end of the text.
pub const ESCAPED_END: u8 = 0x00;

/// Appends escaped text and its end to a key. The text may end within a character.
pub fn push_bytes(key: &mut Vec<u8>, bytes: &[u8]) {
    for &byte in bytes {
        key.push(byte);
        if byte == ESCAPE {
            key.push(ESCAPED_ZERO);
        }
    }
    key.extend_from_slice(&[ESCAPE, ESCAPED_END]);
}
