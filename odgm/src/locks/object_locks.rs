//! What `apply` reads of a partition's durable turns, and their bounds.

use super::records::ObjectLock;
use crate::error::OdgmError;
use crate::messaging::ReadyKey;

/// Turns that a partition has room to hold. The fence says how classes share the room.
pub(super) const LOCKS_MAX: u64 = 1 << 16;
/// The same for their size with all inputs.
pub(super) const LOCK_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The durable turns of a partition.
pub(crate) trait ObjectLocks {
    /// The turn that holds an object. It can have 16 MiB, so only a commit that changes the lock should read it.
    fn object_lock(&self, class: u64, object: &str) -> Result<Option<ObjectLock>, OdgmError>;

    /// The header of this turn. This does not read the database.
    fn lock_header(&self, class: u64, object: &str) -> Option<LockHeader>;

    /// Whether a durable turn was run for this message.
    fn is_message_locked(&self, key: ReadyKey) -> bool;

    /// Number and size of the durable turns of a class; with `None`, of all classes.
    fn lock_totals(&self, class: Option<u64>) -> LockTotals;
}

/// A [`ObjectLock`] without its call.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct LockHeader {
    pub(crate) id: u64,
    pub(crate) invocation: String,
    pub(crate) message: Option<ReadyKey>,
    /// Size of [`ObjectLock::turn`].
    pub(crate) turn_bytes: usize,
    pub(super) bytes: u64,
    pub(super) begun_ms: u64,
}

impl LockHeader {
    pub(crate) fn of(held: &ObjectLock) -> Self {
        Self {
            id: held.id,
            invocation: held.invocation.clone(),
            message: held.message,
            turn_bytes: held.turn.len(),
            bytes: held.bytes,
            begun_ms: held.begun_ms,
        }
    }
}

/// Number and size of durable turns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct LockTotals {
    /// Number of durable turns.
    pub turns: u64,
    /// Their size with all inputs, in bytes.
    pub bytes: u64,
}

impl LockTotals {
    /// Replaces a durable turn by another one in the totals, given their sizes. `None` stands for no turn.
    pub(crate) fn replace(&mut self, before: Option<u64>, after: Option<u64>) {
        self.turns = self.turns + u64::from(after.is_some()) - u64::from(before.is_some());
        self.bytes = self.bytes + after.unwrap_or(0) - before.unwrap_or(0);
    }
}
