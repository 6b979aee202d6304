//! What the SDK needs to know about the struct of a class.

use super::stored::Stored;
use crate::traits::Comparer;

/// The struct of a class. `#[oprc::class]` implements it.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not the struct of a class",
    note = "add `#[oprc::class]` to the struct"
)]
pub trait State: Sized + 'static {
    /// Its doc comment.
    const DOC: &'static str;

    /// The fields whose expiry the code of the crate sets or keeps.
    const EXPIRING: &'static [&'static str];

    /// The fields that its `Default` sets to a literal.
    const LITERALS: &'static [&'static str];

    /// The fields for which its `Default` runs other code than a plain `new()` or `default()`.
    const COMPUTED: &'static [&'static str];

    /// The `PartialOrd` of each field in order, or that of its entries or elements.
    const COMPARERS: &'static [Option<Comparer>];

    /// The state of an object that does not exist.
    fn initial() -> Self;

    /// Its fields with their names.
    fn fields(&mut self) -> Vec<(&'static str, &mut dyn Stored)>;

    /// Like [`Self::fields`], to read them.
    fn shared_fields(&self) -> Vec<(&'static str, &dyn Stored)>;
}
