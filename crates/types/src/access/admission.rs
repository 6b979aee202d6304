//! The kinds of callers that a class tells apart.

/// Whether the class's `authorize` decides about a call. The host applies this to the version that
/// runs, which a deployment can change while the call is on its way.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum Admission {
    /// It is not asked: the caller is a class, or has the scope `write`.
    Trusted = 0,
    /// It is asked if the class has one: the caller has only the scope `call`.
    Client = 1,
    /// It must exist and agree: the caller is an end user.
    User = 2,
    /// It must exist and agree without a user: the caller has no token.
    Visitor = 3,
}

impl Admission {
    /// Whether a call needs the consent of `authorize`, in a version of a class with or without it.
    pub const fn is_asked(self, has_authorize: bool) -> bool {
        match self {
            Self::Trusted => false,
            Self::Client => has_authorize,
            Self::User | Self::Visitor => true,
        }
    }

    /// Whether anyone may be able to make the call.
    pub const fn is_end_user(self) -> bool {
        matches!(self, Self::User | Self::Visitor)
    }
}
