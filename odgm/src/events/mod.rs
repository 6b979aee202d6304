//! The event log of a partition.

pub(crate) mod apply;
pub(crate) mod notify;
pub(crate) mod reads;
#[cfg(test)]
mod reads_tests;
