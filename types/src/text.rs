//! Truncates texts of clients and guests.

/// Returns a copy of the first `bytes_max` bytes of a text, or fewer to end between characters.
///
/// `String::truncate` would keep the allocation of the whole text, while all limits on memory count only the length.
pub fn truncated(text: &str, bytes_max: usize) -> String {
    text[..text.floor_char_boundary(bytes_max)].to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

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
