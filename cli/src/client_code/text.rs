//! Texts of the server as parts of source code.

use oprc_types::printable::{is_printable, printable};

/// Makes documentation one line that continues a comment: it is empty, or begins with a space.
pub(super) fn comment(text: &str) -> String {
    let line: String = text
        .split_whitespace()
        .flat_map(|word| [" ", word])
        .collect();
    printable(&line).into_owned()
}

/// A string literal of both Python and TypeScript.
pub(super) fn quoted(text: &str) -> String {
    let escaped = text.chars().map(|c| match c {
        '"' | '\\' => format!("\\{c}"),
        _ if c.is_control() || !is_printable(c) => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    });
    format!("\"{}\"", joined(escaped, ""))
}

/// The parts with `separator` between them.
pub(super) fn joined(parts: impl Iterator<Item = String>, separator: &str) -> String {
    parts.collect::<Vec<_>>().join(separator)
}
