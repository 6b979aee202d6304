//! Permissions that operations require.

use oprc_types::access::Action;
use oprc_types::id::ClassName;

/// The permission that an operation requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Permission<'r> {
    /// Permission for any action in the class.
    AnyInClass(&'r ClassName),
    /// Permission for this action in the class. Every end user has [`Action::Call`]: the marks of
    /// the class and its `authorize` then decide what the user reaches.
    InClass(Action, &'r ClassName),
    /// Permission for this action in all classes.
    Everywhere(Action),
    /// The scope `metrics`, or `read` for all classes.
    Metrics,
}
