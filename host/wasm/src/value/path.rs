//! Paths to values within the arguments or the result, for error messages.

use std::fmt;

/// The path to a value, such as `order.items[3].price`. A linked list on the stack, so that the
/// successful case allocates nothing.
#[derive(Clone, Copy)]
pub(super) struct ValuePath<'a> {
    parent: Option<&'a ValuePath<'a>>,
    segment: PathSegment<'a>,
}

#[derive(Clone, Copy)]
enum PathSegment<'a> {
    Name(&'a str),
    Index(usize),
}

impl<'a> ValuePath<'a> {
    /// The path to a member of `parent`, or without one to a parameter.
    fn member(parent: Option<&'a Self>, name: &'a str) -> Self {
        let segment = PathSegment::Name(name);
        Self { parent, segment }
    }

    /// The path to a parameter or to the result.
    pub(super) fn root(name: &'a str) -> Self {
        Self::member(None, name)
    }

    /// The path to a field or case of this value.
    pub(super) fn name(&'a self, name: &'a str) -> Self {
        Self::member(Some(self), name)
    }

    /// The path to an item of this value.
    pub(super) fn index(&'a self, index: usize) -> Self {
        Self {
            parent: Some(self),
            segment: PathSegment::Index(index),
        }
    }
}

impl fmt::Display for ValuePath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(parent) = self.parent {
            write!(f, "{parent}")?;
        }
        match self.segment {
            PathSegment::Index(index) => write!(f, "[{index}]"),
            PathSegment::Name(name) if self.parent.is_some() => write!(f, ".{name}"),
            PathSegment::Name(name) => f.write_str(name),
        }
    }
}
