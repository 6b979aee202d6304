//! Words of the commands that oprc prints for a user to run.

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
