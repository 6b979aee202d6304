//! Lets a test damage a stored value, to see that the comparison of replicas finds it.

use std::borrow::Cow;

/// Returns a field's value as it is stored. If the environment variable `OPRC_TEST_DAMAGED_VALUE`
/// contains the value, one bit of it is flipped, as by faulty memory. Only in builds with debug
/// assertions.
#[cfg(debug_assertions)]
pub(crate) fn stored_value(value: &[u8]) -> Cow<'_, [u8]> {
    use std::sync::LazyLock;

    static DAMAGED: LazyLock<Option<String>> =
        LazyLock::new(|| std::env::var("OPRC_TEST_DAMAGED_VALUE").ok());
    match (&*DAMAGED, value) {
        (Some(damaged), [first, rest @ ..]) if damaged.as_bytes() == value => {
            Cow::Owned([&[first ^ 1][..], rest].concat())
        }
        _ => Cow::Borrowed(value),
    }
}

/// Returns the value unchanged in builds without debug assertions.
#[cfg(not(debug_assertions))]
#[inline]
pub(crate) fn stored_value(value: &[u8]) -> Cow<'_, [u8]> {
    Cow::Borrowed(value)
}
