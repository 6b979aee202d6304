//! Quotes text within a message: as a word of a command that the user can run, or as a block.

use std::borrow::Cow;

/// Quotes a text that a shell would not take as one word.
pub(crate) fn shell_word(text: &str) -> Cow<'_, str> {
    if text
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"._:@+=-/".contains(&byte))
    {
        return Cow::Borrowed(text);
    }
    Cow::Owned(format!("'{}'", text.replace('\'', r"'\''")))
}

/// Returns each line of `text` after a line break and two spaces, to be appended to a headline.
pub(crate) fn lines_below(text: &str) -> String {
    text.lines().flat_map(|line| ["\n  ", line]).collect()
}
