//! Reads of objects whose change waits for the decision of its transaction. The change may have taken effect: then a
//! reader could see one half of the transaction in another partition, and here the state before it.

use std::time::Duration;

use oprc_odgm::Partition;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ObjectId;
use tokio::time::{Instant, sleep};

use crate::turn::hold::held_call::{HeldCall, TransactionRecord};

/// Interval at which a read looks again. A decision usually takes a few milliseconds. It doubles each time.
const CHECK_INTERVAL_MIN: Duration = Duration::from_millis(1);
const CHECK_INTERVAL_MAX: Duration = Duration::from_millis(32);

/// Waits until no change of the object waits for a decision. Returns whether it had to wait. This is cheap if no object
/// of the partition is held.
///
/// # Errors
/// `deadline` if the decision takes longer than the caller waits.
pub(crate) async fn wait_for_decision(
    partition: &Partition,
    class: u64,
    object: &ObjectId,
    deadline: Instant,
) -> Result<bool, Problem> {
    let mut interval = CHECK_INTERVAL_MIN;
    let mut undecided = 0;
    while let Some(held) = partition.held_turn(class, object)? {
        if held.id != undecided {
            let call = HeldCall::read(&held.turn)?;
            if !matches!(call.transaction, Some(TransactionRecord::Prepared(_))) {
                break;
            }
            undecided = held.id;
        }
        drop(held); // it can have 16 MiB, and many reads can wait
        if Instant::now() >= deadline {
            let detail = "the object is part of an atomic method whose commit is not decided yet";
            return Err(Problem::new(Code::Deadline, detail).with_execution(Execution::NotRun));
        }
        sleep(interval).await;
        interval = (interval * 2).min(CHECK_INTERVAL_MAX);
    }
    Ok(undecided != 0)
}
