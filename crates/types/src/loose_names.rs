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
