//! The steps of workflows. Pure.
//!
//! The partition stores a workflow's message and its journal, and delivers the message whenever a
//! step may be able to end. Each delivery is an ordinary turn. Its guest runs the method from the
//! beginning, and [`replay`] answers it from the [`journal`].

pub(crate) mod journal;
pub(crate) mod replay;
#[cfg(test)]
mod tests;
