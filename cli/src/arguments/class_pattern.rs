//! Patterns of class names.

use oprc_types::access::ClassPattern;

/// Accepts `Order`, `Shop*` and `*`.
pub(crate) fn parse(text: &str) -> Result<ClassPattern, &'static str> {
    ClassPattern::parse(text).ok_or("use the name of a class, or a prefix of names followed by *")
}
