//! The steps of workflows. Pure.
//!
//! The partition stores a workflow's message and its journal, and delivers the message whenever a
//! step may be able to go on. Each delivery is an ordinary turn. Its guest runs the method from the
//! beginning, and [`replay`] compares it with the [`journal`]. Beyond the journal's end, the
//! [`scheduler`] decides how steps end, and sends their attempts.
//!
//! The guest of a long workflow may instead wait in its instance. Its replay then goes on too.

mod arguments;
mod journal;
pub(crate) mod replay;
pub(crate) mod scheduler;
mod step_start;
#[cfg(test)]
mod tests;
pub(crate) mod timeline;
