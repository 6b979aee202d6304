//! Makes the planned handovers of a partition wait for its calls and tasks.

use tokio::time::Instant;

use super::handle::Partition;
use crate::raft::{AwaitedCall, Handover};

impl Partition {
    /// Admits a call that ends by `deadline`. `is_nested` says that another call waits for it.
    ///
    /// # Errors
    /// The handover that will not wait for the call. The call may still run, but it must have no
    /// effect outside its object.
    pub fn register_call(
        &self,
        deadline: Instant,
        is_nested: bool,
    ) -> Result<AwaitedCall, Handover> {
        self.raft().running_calls.register_call(deadline, is_nested)
    }

    /// Waits until a task may start, which it may not at the end of a handover. A later handover
    /// waits for the task as long as for the longest call.
    pub async fn admit_task(&self) -> AwaitedCall {
        self.raft().running_calls.admit_task().await
    }
}
