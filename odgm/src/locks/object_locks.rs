//! What `apply` reads of a partition's durable turns, and their bounds.

use oprc_types::id::ClassId;

use crate::error::OdgmError;
use crate::records::{LockHeader, LockTotals, ObjectLock, ReadyKey};

/// The object locks that a partition can have. The fence says how classes share the capacity.
pub(super) const LOCKS_MAX: u64 = 1 << 16;
/// The same for their size with all inputs.
pub(super) const LOCK_BYTES_MAX: u64 = 64 * 1024 * 1024;

/// The durable turns of a partition.
pub(crate) trait ObjectLocks {
    /// The turn that has locked an object. It can have 16 MiB, so only a commit that changes the
    /// lock should read it.
    fn object_lock(&self, class: ClassId, object: &str) -> Result<Option<ObjectLock>, OdgmError>;

    /// The header of this turn. This does not read the database.
    fn lock_header(&self, class: ClassId, object: &str) -> Option<LockHeader>;

    /// Whether a durable turn was run for this message.
    fn is_message_locked(&self, key: ReadyKey) -> bool;

    /// Number and size of the durable turns of a class; with `None`, of all classes.
    fn lock_totals(&self, class: Option<ClassId>) -> LockTotals;
}
