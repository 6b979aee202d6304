//! What `apply` reads of a partition's held turns, and their bounds.

use super::records::HeldTurn;
use crate::error::OdgmError;
use crate::state_machine::messaging::ReadyKey;

/// Turns that a partition has room to hold. The fence says how classes share the room.
pub(crate) const HOLDS_MAX: u64 = 1 << 16;
/// The same for their size with all inputs.
pub(crate) const HOLD_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The held turns of a partition.
pub(crate) trait HeldTurns {
    /// The turn that holds an object. It can have 16 MiB, so only a commit that changes the hold should read it.
    fn held_turn(&self, class: u64, object: &str) -> Result<Option<HeldTurn>, OdgmError>;

    /// The header of this turn. This does not read the database.
    fn hold_header(&self, class: u64, object: &str) -> Option<HoldHeader>;

    /// Whether a held turn was run for this message.
    fn is_message_held(&self, key: ReadyKey) -> bool;

    /// Number and size of all held turns.
    fn hold_totals(&self) -> HoldTotals;

    /// Number and size of the held turns of a class.
    fn class_hold_totals(&self, class: u64) -> HoldTotals;
}

/// A [`HeldTurn`] without its call.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct HoldHeader {
    pub(crate) id: u64,
    pub(crate) invocation: String,
    pub(crate) message: Option<ReadyKey>,
    /// Size of [`HeldTurn::turn`].
    pub(crate) turn_bytes: usize,
}

impl HoldHeader {
    pub(crate) fn of(held: &HeldTurn) -> Self {
        Self {
            id: held.id,
            invocation: held.invocation.clone(),
            message: held.message,
            turn_bytes: held.turn.len(),
        }
    }
}

/// Number and size of held turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HoldTotals {
    /// Number of held turns.
    pub turns: u64,
    /// Their size with all inputs, in bytes.
    pub bytes: u64,
}

impl HoldTotals {
    /// Replaces a held turn by another one in the totals. `None` stands for no turn.
    pub(crate) fn replace(&mut self, before: Option<&HeldTurn>, after: Option<&HeldTurn>) {
        self.turns = self.turns + u64::from(after.is_some()) - u64::from(before.is_some());
        self.bytes =
            self.bytes + after.map_or(0, |turn| turn.bytes) - before.map_or(0, |turn| turn.bytes);
    }
}
