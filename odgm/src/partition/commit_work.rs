//! Estimates what replicas read and write for a commit besides its log entry. This counts towards
//! the size of the entry, which bounds the time to apply it, and towards the [bytes in
//! flight](super::bytes_in_flight) of its class.
//!
//! Values, messages and timers that a commit removes do not count. They counted when they were
//! written, and are removed only once. So a commit to a class without indexes needs no read of the
//! database here.

use super::batch_proposer::ENTRY_BYTES_MAX;
use crate::error::OdgmError;
use crate::index::rows::{ObjectWrite, index_work};
use crate::locks::ObjectLocks as _;
use crate::messaging::Messages;
use crate::objects::CommittedState as _;
use crate::records::{Change, Commit, LockChange, MessageOperation};
use crate::storage::ReplicaState;
use crate::storage::range_deletion::SMALL_RANGE_BYTES_MAX;

/// Counted for each message that a commit sends or timer that it cancels: each replica changes
/// several records for it.
pub(super) const MESSAGE_OVERHEAD_BYTES: usize = 512;
/// The same for the commit itself, and each field and event. Replicas need time for each, however
/// small it is.
const ITEM_OVERHEAD_BYTES: usize = 256;

/// The work of a commit to the partition with this state.
pub(super) fn work_bytes(state: &ReplicaState, commit: &Commit) -> Result<usize, OdgmError> {
    // The log has the id of the object once, but the database may have it in the key of each field.
    let mut bytes = (1 + commit.writes.len() + commit.emitted.len()) * ITEM_OVERHEAD_BYTES
        + commit.writes.len() * commit.object.len()
        + commit.cleared.len() * SMALL_RANGE_BYTES_MAX as usize
        + (commit.sends.len() + commit.cancels.len()) * MESSAGE_OVERHEAD_BYTES;
    if let Some(LockChange::AddInputs(_)) = commit.lock_change {
        // Replicas store the durable turn again, with the arguments of its call.
        let lock = state.lock_header(commit.class, &commit.object);
        bytes += lock.map_or(0, |lock| lock.turn_bytes);
    }
    let write = ObjectWrite::of(commit);
    Ok(bytes + index_bytes(state, write)?)
}

/// The size and the work of a command that changes the messages of the partition with this state.
pub(super) fn command_bytes(
    state: &ReplicaState,
    operation: &MessageOperation,
) -> Result<usize, OdgmError> {
    let messages = match operation {
        MessageOperation::Accept(batch) => batch.messages.len(),
        MessageOperation::TrimOutbox(trim) | MessageOperation::ReturnOutbox(trim) => {
            let outbox = Messages(state).outbox(trim.to_partition)?;
            outbox.numbers(trim.through).count()
        }
        MessageOperation::FireTimers(fire) => fire.limit as usize,
        MessageOperation::Enqueue(_) | MessageOperation::RunSchedule(_) => 1,
        // Each of these does as much as one entry may.
        MessageOperation::ChangeDeadLetters(_)
        | MessageOperation::PurgeQueues(_)
        | MessageOperation::RunNow(_)
        | MessageOperation::ForgetWorkflows(_) => return Ok(ENTRY_BYTES_MAX),
    };
    Ok(operation.encoded_len() + messages * MESSAGE_OVERHEAD_BYTES)
}

/// How many of the first items, with these `sizes`, fit into `step_bytes`. The first item always
/// fits.
pub(super) fn items_in_step(sizes: impl Iterator<Item = usize>, step_bytes: usize) -> usize {
    let mut bytes = 0;
    let fitting = sizes.enumerate().take_while(|(position, size)| {
        bytes += size;
        *position == 0 || bytes <= step_bytes
    });
    fitting.count()
}

/// The work for the indexes of an object.
pub(super) fn index_bytes(
    state: &ReplicaState,
    write: ObjectWrite<'_>,
) -> Result<usize, OdgmError> {
    if write.change == Change::Keep {
        return Ok(0);
    }
    let indexes = state.indexes(write.class)?;
    index_work(state, &indexes, write)
}

#[cfg(test)]
#[path = "commit_work_tests.rs"]
mod tests;
