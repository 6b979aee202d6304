//! Lets stored outcomes expire while no commits arrive.

use std::time::Duration;

use oprc_types::limits::NESTED_CALL_RETENTION_MS;

use crate::idempotency::{CLOCK_STEP_MS, RetainedOutcomes as _};
use crate::partition::group_command::run_command;
use crate::partition::handle::Partition;
use crate::records::{CommitBatch, PartitionCommits, SharedCommits, SharedOperation};

/// Interval at which a leader checks whether the clock must move.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(5);

/// Moves the clock while no commits do, until the future is dropped. Run it only while this host
/// leads.
///
/// An entry wakes a hibernating group. So there is one only when a bucket is due, and one when the
/// outcomes that have no bucket have all expired.
pub(crate) async fn expire_outcomes(partition: &Partition) {
    let state = partition.state();
    // The clock when only outcomes with buckets were left.
    let mut settled_ms = 0;
    loop {
        tokio::time::sleep(EXPIRY_INTERVAL).await;
        if partition.leader_term().is_err() {
            continue;
        }
        let now_ms = partition.now_ms();
        let expiry_lag_ms = partition.raft().expiry_lag_ms();
        let batch = CommitBatch {
            commits: Vec::new(),
            now_ms,
            expiry_lag_ms,
        };
        let now_ms = now_ms.saturating_sub(expiry_lag_ms);
        let is_quiet = state.outcome_clock_ms().is_ok_and(|clock_ms| {
            clock_ms != settled_ms && now_ms > clock_ms + NESTED_CALL_RETENTION_MS + CLOCK_STEP_MS
        });
        let is_due = is_quiet || state.due_buckets(now_ms).is_ok_and(|due| !due.is_empty());
        if is_due && propose_time(partition, batch).await && is_quiet {
            settled_ms = now_ms;
        }
    }
}

/// Proposes an entry without commits. Returns whether it was applied.
async fn propose_time(partition: &Partition, batch: CommitBatch) -> bool {
    let entry = SharedOperation::Commits(SharedCommits {
        partitions: vec![PartitionCommits {
            partition: partition.id(),
            batch,
            commands: Vec::new(),
        }],
        ..SharedCommits::default()
    });
    run_command(partition.raft(), entry.into()).await.is_ok()
}
