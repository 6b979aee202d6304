//! Compares names without regard to case, hyphens and underscores. WIT has `send-message` where the
//! source of a class has `sendMessage` or `send_message`, and callers may use any of them.

use std::cmp::Ordering;

/// What all spellings of a name have in common.
pub fn letters(name: &str) -> impl Iterator<Item = u8> {
    let kept = name.bytes().filter(|byte| !b"-_".contains(byte));
    kept.map(|byte| byte.to_ascii_lowercase())
}

/// What stands for a method in the ids of effects and in fingerprints. These must stay the same if
/// a deployment between two attempts changes only the spelling.
pub fn identity(name: &str) -> Vec<u8> {
    letters(name).collect()
}

/// `usage-totals` as `UsageTotals`, for the names of types in schemas and OpenAPI documents. Unlike
/// the crate `heck`, it keeps the capitals within a word, because generated clients have these
/// names.
pub fn pascal_case(name: &str) -> String {
    let words = name.split(|letter: char| !letter.is_ascii_alphanumeric());
    let parts = words.filter_map(|word| word.split_at_checked(1));
    parts
        .map(|(first, rest)| first.to_ascii_uppercase() + rest)
        .collect()
}

/// Orders names so that all spellings of one name are equal.
pub fn compare(left: &str, right: &str) -> Ordering {
    letters(left).cmp(letters(right))
}

/// Returns the only item that `wanted` is a spelling of. `None` if there are several, such as
/// `re-sign` and `resign`.
pub fn find<'a, T: Copy>(
    items: impl IntoIterator<Item = T>,
    name_of: impl Fn(T) -> &'a str,
    wanted: &str,
) -> Option<T> {
    let is_wanted = |item: &T| compare(name_of(*item), wanted).is_eq();
    let mut found = items.into_iter().filter(is_wanted);
    found.next().filter(|_| found.next().is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pascal_case_keeps_capitals_and_drops_all_but_letters_and_digits() {
        for (name, expected) in [
            ("usage-totals", "UsageTotals"),
            ("HTTP-port2", "HTTPPort2"),
            ("getURL", "GetURL"),
            ("__größe 2d", "GrE2d"),
            ("", ""),
        ] {
            assert_eq!(pascal_case(name), expected);
        }
    }
}
