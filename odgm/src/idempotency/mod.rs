//! Stored outcomes, with which a repeated call takes effect once.

pub(crate) mod apply;
#[cfg(test)]
mod apply_tests;
pub(crate) mod outcomes;
pub(crate) mod reads;
pub(crate) mod records;
