//! Checks that each object behaves like a register on which every operation takes effect at one
//! moment between its invocation and its completion (Herlihy and Wing, "Linearizability", 1990).
//!
//! A test records its operations in a [`History`] and calls [`History::check`]. Objects are checked
//! one by one, because linearizability is a local property. An operation with an unknown outcome
//! may take effect at any time after its invocation, or never. An operation that certainly failed
//! is not part of the history.

mod history;
mod model;
mod operation;
mod search;
#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
mod tests;

pub use history::{History, Pending};
pub use model::{Action, Outcome, Seen, State};
pub use operation::Operation;
pub use search::{Violation, check};
