//! A member of a stored struct that is not stored.

use std::fmt;
use std::ops::{Deref, DerefMut};

/// Confirms that a member with `#[serde(skip)]` is lost at the end of each call, as a cache can be.
/// A class cannot store a type with any other skipped member.
///
/// It dereferences to the value, and `==` ignores it.
///
/// ```
/// # use {schemars::JsonSchema, serde::{Deserialize, Serialize}};
/// #[derive(Serialize, Deserialize, JsonSchema)]
/// struct Article {
///     markdown: String,
///     #[serde(skip)]
///     html: oprc::Transient<Option<String>>,
/// }
/// ```
#[derive(Clone, Copy, Default)]
pub struct Transient<T>(pub T);

impl<T> Deref for Transient<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for Transient<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T> PartialEq for Transient<T> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl<T> Eq for Transient<T> {}

/// It omits the value, because the SDK can compare the `Debug` of a struct and of its stored copy.
impl<T> fmt::Debug for Transient<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Transient(..)")
    }
}
