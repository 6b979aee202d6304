//! Held turns: a turn that calls others holds its object, so that it can be finished after any failure.
//!
//! What a turn calls takes effect at once, but its own writes only when it commits. Without a hold, a turn that
//! is lost in between leaves nothing at its own object: other turns run first, and a retry may take another
//! branch although its earlier calls stand.
//!
//! A commit with [`HoldChange::Begin`] holds the object before the first effect leaves the turn. From then on
//! `apply` rejects every other commit to the object, until the turn's own commit ends the hold. The partition's
//! next leader runs a held turn again with the same inputs: the stored ones, and the object, which cannot
//! change meanwhile. The host decides what the inputs are (`host/src/turn/durable`); here they are bytes.

mod fence;
mod held_turns;
#[cfg(test)]
mod interleaving_long_suite;
#[cfg(test)]
mod model;
mod records;
#[cfg(test)]
mod simulation_tests;
#[cfg(test)]
mod tests;

pub(super) use self::fence::check_hold;
pub(crate) use self::held_turns::HeldTurns;
pub(crate) use self::held_turns::HoldHeader;
pub use self::held_turns::HoldTotals;
pub use self::records::{BeginHold, HeldTurn, HoldChange, NewInputs, PlannedOutcome, ReplaceTurn};
