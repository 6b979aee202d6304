//! Reads of objects whose change waits for the decision of its transaction. The change may have
//! taken effect: then a reader could see one half of the transaction in another partition, and here
//! the state before it.

use oprc_odgm::Partition;
use oprc_types::Backoff;
use oprc_types::error::{Code, Problem};
use oprc_types::id::{ClassId, ObjectId};
use tokio::time::{Instant, sleep};

use crate::durable::lock_record::{LockRecord, TransactionRecord};

/// The intervals at which a read looks again. A decision usually takes a few milliseconds.
const BACKOFF: Backoff = Backoff::from_millis(1, 32);

/// Waits until no change of the object waits for a decision. Returns whether it had to wait. This
/// is cheap if no object of the partition is locked.
///
/// # Errors
/// `deadline` if the decision takes longer than the caller waits.
pub(crate) async fn wait_for_decision(
    partition: &Partition,
    class: ClassId,
    object: &ObjectId,
    deadline: Instant,
) -> Result<bool, Problem> {
    let mut backoff = BACKOFF;
    let mut has_waited = false;
    while is_undecided(partition, class, object)? {
        has_waited = true;
        if Instant::now() >= deadline {
            let detail = "the object is part of an atomic method whose commit is not decided yet";
            return Err(Problem::not_run(Code::Deadline, detail));
        }
        sleep(backoff.next_delay()).await;
    }
    Ok(has_waited)
}

fn is_undecided(partition: &Partition, class: ClassId, object: &ObjectId) -> Result<bool, Problem> {
    let Some(lock) = partition.object_lock(class, object)? else {
        return Ok(false);
    };
    let call = LockRecord::read(&lock.turn)?;
    Ok(matches!(
        call.transaction,
        Some(TransactionRecord::Prepared(_))
    ))
}
