//! The deletion of all that a class has stored.

pub(crate) mod apply;
pub(crate) mod leader;
pub(crate) mod records;
pub(crate) mod unpurged_classes;
