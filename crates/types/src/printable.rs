//! Makes text of users, guests and servers safe for a terminal.

use std::borrow::Cow;

/// Replaces the characters that could change the state of a terminal, or make text look different
/// from what it is: control characters except line breaks and tabs, those that change the direction
/// of text (CVE-2021-42574), and those that are invisible in every language. Ids of objects that
/// differ only in these would look the same.
pub fn printable(text: &str) -> Cow<'_, str> {
    if text.chars().all(is_printable) {
        return Cow::Borrowed(text);
    }
    text.chars()
        .map(|c| {
            if is_printable(c) {
                c
            } else {
                char::REPLACEMENT_CHARACTER
            }
        })
        .collect()
}

/// Whether [`printable`] keeps the character.
pub fn is_printable(c: char) -> bool {
    match c {
        '\n' | '\t' => true,
        // Embeddings, overrides and isolates of UAX 9; line separators, and spaces and joiners
        // without a width. Scripts and emojis need U+200C and U+200D.
        '\u{202a}'..='\u{202e}'
        | '\u{2066}'..='\u{2069}'
        | '\u{200b}'
        | '\u{2028}'
        | '\u{2029}'
        | '\u{2060}'..='\u{2065}'
        | '\u{feff}' => false,
        c => !c.is_control(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_harmful_characters_are_replaced() {
        for text in [
            "",
            "a\tb\nc",
            "größe 日本 \u{1f600}",
            "\u{1f468}\u{200d}\u{1f467}",
            "\u{5e9}\u{5dc}\u{5d5}\u{5dd}",
        ] {
            assert!(
                matches!(printable(text), Cow::Borrowed(same) if same == text),
                "{text:?}"
            );
        }
        let harmful = [
            '\u{0}', '\u{7}', '\r', '\u{1b}', '\u{7f}', '\u{80}', '\u{9b}', '\u{9f}', '\u{200b}',
            '\u{2028}', '\u{202e}', '\u{2060}', '\u{2066}', '\u{feff}',
        ];
        for harmful in harmful {
            assert_eq!(
                printable(&format!("a{harmful}[2J")),
                "a\u{fffd}[2J",
                "{harmful:?}"
            );
        }
    }
}
