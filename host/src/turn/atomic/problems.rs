//! Why a transaction cannot commit.

use oprc_types::error::{Code, Execution, Problem};
use oprc_types::limits::{ATOMIC_ITEMS_MAX, ATOMIC_OBJECTS_MAX};

/// The error for changes that a host has lost. The method must run again.
pub(super) fn lost_branch() -> Problem {
    Problem::new(
        Code::Unavailable,
        "a host that took part in the transaction has lost its changes",
    )
    .with_execution(Execution::NotRun)
}

/// The error for a transaction with too many objects.
pub(super) fn too_many_objects() -> Problem {
    let detail = format!("an atomic method called more than {ATOMIC_OBJECTS_MAX} objects");
    Problem::new(Code::WriteLimit, detail).hint("call fewer objects, or send them messages")
}

/// Checks the number of items that an atomic method changes. Replicas need time for each, however small
/// it is.
///
/// # Errors
/// `write-limit`
pub(super) fn check_items(items: usize) -> Result<(), Problem> {
    if items <= ATOMIC_ITEMS_MAX {
        return Ok(());
    }
    let detail = format!(
        "an atomic method changes {items} fields, timers, messages and events; {ATOMIC_ITEMS_MAX} are allowed"
    );
    Err(Problem::new(Code::WriteLimit, detail).hint("write less per call"))
}
