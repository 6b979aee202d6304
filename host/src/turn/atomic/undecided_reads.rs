//! Reads of objects whose change waits for the decision of its transaction. The change may have taken effect: then a
//! reader could see one half of the transaction in another partition, and here the state before it.

use std::time::Duration;

use oprc_odgm::Partition;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;
use tokio::time::{Instant, sleep};

use crate::turn::durable::lock_record::{LockRecord, TransactionRecord};

/// Interval at which a read looks again. A decision usually takes a few milliseconds. It doubles each time.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(32);

/// An object in the replica of this host.
#[derive(Clone, Copy)]
pub(crate) struct StoredObject<'a> {
    pub(crate) partition: &'a Partition,
    /// The number of its class.
    pub(crate) class: u64,
    pub(crate) id: &'a ObjectId,
}

/// Waits until no change of the object waits for a decision. Returns whether it had to wait. This is cheap if no object
/// of the partition is locked.
///
/// # Errors
/// `deadline` if the decision takes longer than the caller waits.
pub(crate) async fn wait_for_decision(
    object: StoredObject<'_>,
    deadline: Instant,
) -> Result<bool, Problem> {
    let mut interval = CHECK_INTERVAL_MIN;
    let mut has_waited = false;
    while is_undecided(object)? {
        has_waited = true;
        if Instant::now() >= deadline {
            let detail = "the object is part of an atomic method whose commit is not decided yet";
            return Err(Problem::new(Code::Deadline, detail).with_execution(Execution::NotRun));
        }
        sleep(interval).await;
        interval = (interval * 2).min(CHECK_INTERVAL_MAX);
    }
    Ok(has_waited)
}

fn is_undecided(object: StoredObject<'_>) -> Result<bool, Problem> {
    let Some(held) = object.partition.object_lock(object.class, object.id)? else {
        return Ok(false);
    };
    let call = LockRecord::read(&held.turn)?;
    Ok(matches!(
        call.transaction,
        Some(TransactionRecord::Prepared(_))
    ))
}
