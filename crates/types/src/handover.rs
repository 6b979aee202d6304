//! What hosts and gateways agree on while a leader hands its partitions over as planned.

use std::time::Duration;

use crate::error::{Code, Problem};
use crate::limits::WALL_MS;

/// How long a handover waits for a call or task, and how long it can hold back a new call. It
/// covers the longest turn and its commit.
pub const HANDOVER_WAIT_MS_MAX: u64 = WALL_MS.cap + 5_000;

impl Problem {
    /// Creates the problem of a call that has not run because its leader is handing the partition
    /// over. It is the only `not-leader` with a time for the retry.
    pub fn handover(retry_after: Duration) -> Self {
        let detail = "the host is handing the partition over, and lets its running calls finish";
        Self::not_run(Code::NotLeader, detail).retry_after_ms(retry_after.as_millis() as u64)
    }

    /// Whether this is a [`Self::handover`]. Its host still leads the partition.
    pub fn is_handover(&self) -> bool {
        self.kind() == Code::NotLeader && self.retry_after_ms > 0
    }
}
