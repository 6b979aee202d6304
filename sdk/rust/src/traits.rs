//! The traits that the type of a field may have, and that the SDK uses if it has them.
//!
//! Generic code cannot test for a trait. So `#[oprc::class]` names a constant of [`Traits`] for the
//! concrete type. An inherent constant applies if the type has the trait, and hides the constant of
//! [`Lacks`].

use std::any::{Any, type_name};
use std::cmp::Ordering;
use std::fmt::{self, Debug, Write as _};
use std::marker::PhantomData;

use serde_json::Value as Json;

use crate::fingerprint::hash_bytes;
use crate::value::Value;

/// Returns whether two values of one type are equal; none if they have another type.
pub type Equality = fn(&dyn Any, &dyn Any) -> Option<bool>;

/// The ways to compare the values of the fields of one class.
pub struct Equalities(pub &'static [Option<Equality>]);

inventory::collect!(Equalities);

/// The `PartialOrd` of a type, applied to JSON.
#[derive(Clone, Copy)]
pub struct Comparer {
    pub(crate) type_name: fn() -> &'static str,
    /// Reads a value, and returns the JSON that it is stored as; none if it is not of the type.
    pub(crate) stored: fn(&Json) -> Option<Json>,
    pub(crate) compare: fn(&Json, &Json) -> Option<Ordering>,
}

impl Comparer {
    pub(crate) const fn of<T: Value + PartialOrd>() -> Self {
        Self {
            type_name: type_name::<T>,
            stored: |json| serde_json::to_value(read::<T>(json)?).ok(),
            compare: |left, right| read::<T>(left)?.partial_cmp(&read(right)?),
        }
    }
}

/// It reads text, as the loading of a field does, so that the component has no second parser.
fn read<T: Value>(json: &Json) -> Option<T> {
    serde_json::from_slice(json.to_string().as_bytes()).ok()
}

/// See the module.
pub struct Traits<T>(PhantomData<T>);

impl<T: Value + PartialOrd> Traits<T> {
    pub const COMPARER: Option<Comparer> = Some(Comparer::of::<T>());
}

impl<T: PartialEq + 'static> Traits<T> {
    pub const EQUALITY: Option<Equality> =
        Some(|left, right| Some(left.downcast_ref::<T>()? == right.downcast_ref::<T>()?));
}

impl<T: Debug + 'static> Traits<T> {
    /// `Debug` prints the variant of an untagged enum, which serde does not get.
    pub const DEBUG_EQUALITY: Option<Equality> = Some(|left, right| {
        Some(debug_hash(left.downcast_ref::<T>()?) == debug_hash(right.downcast_ref::<T>()?))
    });
}

/// The constants of [`Traits`] for a type without the trait.
pub trait Lacks {
    const COMPARER: Option<Comparer> = None;
    const EQUALITY: Option<Equality> = None;
    const DEBUG_EQUALITY: Option<Equality> = None;
}

impl<T> Lacks for Traits<T> {}

/// Whether a class has a field of this type, and one of the type's traits tells the values apart.
pub(crate) fn differ(left: &dyn Any, right: &dyn Any) -> bool {
    let classes = inventory::iter::<Equalities>.into_iter();
    let mut equalities = classes.flat_map(|class| class.0).flatten();
    equalities.find_map(|equals| equals(left, right)) == Some(false)
}

/// Hashes the names that `Debug` prints, in any order, because the order of a `HashMap` varies.
fn debug_hash(value: &dyn Debug) -> u64 {
    struct Sum(u64);
    impl fmt::Write for Sum {
        fn write_str(&mut self, piece: &str) -> fmt::Result {
            if piece.starts_with(char::is_uppercase) {
                self.0 = self.0.wrapping_add(hash_bytes(piece.as_bytes()));
            }
            Ok(())
        }
    }

    let mut sum = Sum(0);
    // `Sum` never fails, and a `Debug` that fails has the same effect on both values.
    let _ = write!(sum, "{value:?}");
    sum.0
}
