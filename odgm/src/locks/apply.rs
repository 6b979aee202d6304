//! Decides whether the locks of a partition permit a commit, and how the commit changes them.

use oprc_types::id::ClassId;

use super::object_locks::{LOCK_BYTES_MAX, LOCKS_MAX, ObjectLocks};
use crate::error::OdgmError;
use crate::records::{Change, Commit, LockChange, LockHeader, ObjectLock, Rejection};

/// The capacity divided by this is reserved for each class: 1,024 turns and 1 MiB.
const RESERVE_DIVISOR: u64 = 64;

/// Replaces the lock of an object. `None` stands for no lock.
#[derive(Debug, PartialEq)]
pub(crate) struct LockWrite<'a> {
    pub(crate) class: ClassId,
    pub(crate) object: &'a str,
    pub(crate) before: Option<ObjectLock>,
    pub(crate) after: Option<ObjectLock>,
    /// The last record of inputs of `after`, if it is new.
    pub(crate) inputs: Option<&'a [u8]>,
}

/// Begins, continues or ends the lock of a commit's object. [`check_lock`] has permitted it.
/// `now_ms` reads the partition's clock.
pub(crate) fn apply_lock<'a>(
    state: &impl ObjectLocks,
    commit: &'a Commit,
    now_ms: impl FnOnce() -> Result<u64, OdgmError>,
) -> Result<Option<Box<LockWrite<'a>>>, OdgmError> {
    let Some(change) = &commit.lock_change else {
        return Ok(None);
    };

    let before = state.object_lock(commit.class, &commit.object)?;
    debug_assert_eq!(
        before.as_ref().map(|lock| lock.id),
        change.continued(),
        "invariant 2: a turn locks only a free object, and changes only its own lock"
    );
    debug_assert_eq!(
        before.as_ref().map(LockHeader::of),
        state.lock_header(commit.class, &commit.object),
        "invariant 4: the locks in memory equal the stored ones"
    );

    let (after, inputs) = match (change, before.clone()) {
        (LockChange::Begin(begin), _) => {
            let lock = ObjectLock::new(begin, &commit.invocation, now_ms()?);
            (Some(lock), Some(&*begin.inputs))
        }
        (LockChange::AddInputs(new), Some(lock)) => {
            (Some(lock.with_inputs(&new.inputs)), Some(&*new.inputs))
        }
        (LockChange::Replace(new), Some(lock)) => (Some(lock.with_turn(&new.turn)), None),
        (LockChange::End(_), Some(_)) => (None, None),
        (_, None) => return Err(OdgmError::corrupt("a commit", "its lock does not exist")),
    };

    Ok(Some(Box::new(LockWrite {
        class: commit.class,
        object: &commit.object,
        before,
        after,
        inputs,
    })))
}

/// Returns why a commit may not take effect because of a lock. `None` if it may.
pub(crate) fn check_lock(state: &impl ObjectLocks, commit: &Commit) -> Option<Rejection> {
    let lock = state.lock_header(commit.class, &commit.object);
    let continued = commit.lock_change.as_ref().and_then(LockChange::continued);
    if let Some(id) = continued {
        return lock
            .is_none_or(|lock| lock.id != id)
            .then_some(Rejection::LockEnded);
    }

    if lock.is_some_and(|lock| !leaves_object(commit) || lock.invocation == commit.invocation) {
        return Some(Rejection::Locked);
    }
    if commit
        .settle
        .as_ref()
        .is_some_and(|settle| state.is_message_locked(settle.key))
    {
        return Some(Rejection::Locked);
    }

    let begins = matches!(commit.lock_change, Some(LockChange::Begin(_)));
    (begins && !has_capacity(state, commit.class)).then_some(Rejection::TooManyLocks)
}

/// Whether the commit only stores the outcome of a call that did nothing to the object, such as one
/// that was cancelled. The holder may have been told that a timer exists, so no other commit may
/// cancel it.
fn leaves_object(commit: &Commit) -> bool {
    commit.change == Change::Keep as i32 && commit.ignores_version && commit.cancels.is_empty()
}

/// Whether a class may begin another lock. A lock that began may still grow: its turn must be
/// finished.
fn has_capacity(state: &impl ObjectLocks, class: ClassId) -> bool {
    let all = state.lock_totals(None);
    let own = state.lock_totals(Some(class));
    is_in_quota(own.turns, all.turns, LOCKS_MAX)
        && is_in_quota(own.bytes, all.bytes, LOCK_BYTES_MAX)
}

/// A class may use as much capacity as is still free, so that one class alone can use half and
/// leaves capacity for the next. Locks that grow can use up the free capacity. Therefore each class
/// also has a reserve.
///
/// Source: Choudhury and Hahne, "Dynamic queue length thresholds for shared-memory packet
/// switches", 1998.
fn is_in_quota(own: u64, all: u64, max: u64) -> bool {
    own < max.saturating_sub(all).max(max / RESERVE_DIVISOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn class_may_use_as_much_as_is_free() {
        for max in [LOCKS_MAX, LOCK_BYTES_MAX] {
            // a class alone, one beside another at its limit, and one beside two
            for others in [0, max / 2, max / 3 * 2] {
                let quota = (max - others) / 2;
                assert!(
                    is_in_quota(quota - 1, others + quota - 1, max),
                    "{others} of {max}"
                );
                assert!(
                    !is_in_quota(quota, others + quota, max),
                    "{others} of {max}"
                );
            }
        }
    }

    #[test]
    fn class_has_a_reserve_if_locks_of_others_have_grown() {
        for (max, reserve) in [(LOCKS_MAX, 1_024), (LOCK_BYTES_MAX, 1 << 20)] {
            assert!(is_in_quota(reserve - 1, 2 * max, max));
            assert!(!is_in_quota(reserve, 2 * max, max));
        }
    }
}
