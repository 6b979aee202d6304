//! Who occupies units, and which fraction of a resource each kind of holder may have.

use std::fmt;
use std::sync::Arc;

use oprc_types::id::ClassName;

/// Who the units of a reservation count for.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Holder {
    /// An API key, or the process itself. It has no quota.
    Trusted,
    Class(ClassName),
    /// An end user, by caller name.
    User(Arc<str>),
    /// An anonymous caller, by address.
    Visitor(Arc<str>),
}

/// A numerator and a denominator.
#[derive(Debug, Clone, Copy)]
pub struct Fraction(pub u64, pub u64);

impl Fraction {
    /// No quota: the holder may take all that is free.
    pub const ALL: Self = Self(1, 1);
    /// The quota of a class, unless its pool has another.
    pub const CLASS: Self = Self(1, 2);
    /// The quota of one user, or of one visitor.
    pub const USER: Self = Self(1, 10);
    /// The quota of all visitors together.
    pub const VISITORS: Self = Self(1, 2);
    /// The quota of all users and visitors together. The rest is a reserve for API keys.
    pub const END_USERS: Self = Self(3, 4);

    /// Returns this fraction of `units`, rounded up.
    pub const fn of(self, units: u64) -> u64 {
        units.saturating_mul(self.0).div_ceil(self.1)
    }
}

impl Holder {
    /// Whether it counts for [`Fraction::END_USERS`].
    pub fn is_end_user(&self) -> bool {
        matches!(self, Self::User(_) | Self::Visitor(_))
    }

    /// Whether it counts for [`Fraction::VISITORS`].
    pub fn is_visitor(&self) -> bool {
        matches!(self, Self::Visitor(_))
    }
}

impl From<&ClassName> for Holder {
    fn from(class: &ClassName) -> Self {
        Self::Class(class.clone())
    }
}

/// The subject of a sentence in an error. It omits the name of a user and an address.
impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Trusted => f.write_str("the caller"),
            Self::Class(class) => write!(f, "class {class}"),
            Self::User(_) => f.write_str("the subject of this JWT"),
            Self::Visitor(_) => f.write_str("this address"),
        }
    }
}
