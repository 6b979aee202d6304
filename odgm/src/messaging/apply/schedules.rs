//! Runs of schedules. Each of their times is decided once, also if the leader of the partition
//! changes.

use oprc_types::id::ClassId;

use super::delivery_queues;
use super::transaction::MessageTransaction;
use crate::error::OdgmError;
use crate::messaging::keys;
use crate::messaging::keys::KeyParts as _;
use crate::records::{QueueRecord, RunSchedule};

/// Decides about the times of a schedule up to `run.through_ms`, and sends the message of the run
/// if there is one. Returns 0 if these times were decided before, or if too many runs wait.
pub(super) fn run(
    messages: &mut MessageTransaction<'_>,
    run: &RunSchedule,
) -> Result<u64, OdgmError> {
    let key = keys::SCHEDULE.class(run.class).raw(&run.name);
    if messages.number(&key)? >= run.through_ms {
        return Ok(0);
    }
    if let Some(message) = &run.message {
        let queue = keys::QUEUE.raw(keys::queue_of(message));
        let QueueRecord { head, next } = messages.get(&queue)?.unwrap_or_default();
        if next - head >= run.waiting_max {
            return Ok(0);
        }
        let mut message = message.clone();
        messages.assign_id(&mut message)?;
        delivery_queues::push(messages, &message)?;
    }
    messages.put(key, &run.through_ms);
    Ok(1)
}

/// Forgets the schedules of a purged class.
pub(crate) fn purge(
    messages: &mut MessageTransaction<'_>,
    class: ClassId,
) -> Result<(), OdgmError> {
    for key in messages.keys(&keys::SCHEDULE.class(class))? {
        messages.delete(key);
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use oprc_types::id::PartitionId;

    use super::super::test_partition::{TestPartition, outgoing, settlement};
    use super::*;
    use crate::records::{MessageOperation, MessageReply, SettleAction};

    /// Decides about the times up to `through_ms`. The run has this number as its payload.
    fn decide(partition: &mut TestPartition, name: &str, through_ms: u64, runs: bool) -> bool {
        let message = outgoing("schedule", "r", PartitionId(1), &through_ms.to_string()).message;
        let run = RunSchedule {
            class: ClassId(3),
            name: name.into(),
            through_ms,
            message: runs.then_some(message),
            waiting_max: 2,
        };
        partition.command(through_ms, MessageOperation::RunSchedule(run)) == MessageReply::Done(1)
    }

    fn payloads(partition: &mut TestPartition) -> Vec<String> {
        let mut payloads = Vec::new();
        while let Some((key, payload, _)) = partition.ready(u64::MAX).into_iter().next() {
            partition.settle(9, &settlement(key, SettleAction::Consumed));
            payloads.push(payload);
        }
        payloads
    }

    #[test]
    fn each_time_is_decided_once() {
        let mut partition = TestPartition::new(PartitionId(1));
        assert!(decide(&mut partition, "a", 10, true));
        assert!(
            !decide(&mut partition, "a", 10, true),
            "another leader repeats it"
        );
        assert!(decide(&mut partition, "b", 10, true), "another schedule");
        assert!(decide(&mut partition, "a", 30, false), "skipped");
        assert!(!decide(&mut partition, "a", 20, true), "a late entry");
        assert_eq!(payloads(&mut partition), ["10", "10"]);
    }

    #[test]
    fn runs_that_wait_are_limited() {
        let mut partition = TestPartition::new(PartitionId(1));
        assert!(decide(&mut partition, "a", 1, true) && decide(&mut partition, "a", 2, true));
        assert!(!decide(&mut partition, "a", 3, true));
        assert_eq!(payloads(&mut partition), ["1", "2"]);
        assert!(
            decide(&mut partition, "a", 3, true),
            "the time is not decided yet"
        );
        assert_eq!(payloads(&mut partition), ["3"]);
    }

    #[test]
    fn purge_forgets_the_schedules_of_a_class() {
        let mut partition = TestPartition::new(PartitionId(1));
        assert!(decide(&mut partition, "a", 10, false));
        partition.entry(11, |messages| purge(messages, ClassId(2)).unwrap());
        assert!(
            !decide(&mut partition, "a", 10, false),
            "another class was purged"
        );
        partition.entry(11, |messages| purge(messages, ClassId(3)).unwrap());
        assert!(decide(&mut partition, "a", 10, false));
    }
}
