//! Parses the values of flags that select classes.

use oprc_types::access::ClassPattern;

/// Accepts `Order`, `Shop*` and `*`.
pub(super) fn class_pattern(text: &str) -> Result<ClassPattern, &'static str> {
    ClassPattern::parse(text)
        .ok_or("use the name of a class, or the beginning of names followed by *")
}
