//! Calls of methods and functions.

pub(crate) mod asynchronous;
pub(crate) mod invoke;
pub(crate) mod readonly;
