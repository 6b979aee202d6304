//! The calls that any host of their grid can run: functions and HTTP handlers. A host that stops
//! sends new ones elsewhere, and waits for the running ones.

use oprc_types::error::{Code, Problem};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;

/// Counts the running calls that belong to no partition.
#[derive(Clone, Default)]
pub(crate) struct UnboundCalls(TaskTracker);

impl UnboundCalls {
    /// Admits the call of a client. It counts as running until the token and its clones are
    /// dropped.
    ///
    /// # Errors
    /// `unavailable` if the host stops. The gateway then asks another host.
    pub(crate) fn admit(&self) -> Result<TaskTrackerToken, Problem> {
        // before the check, so that `finish` sees each call that passes the check
        let token = self.extend();
        if self.0.is_closed() {
            return Err(Problem::not_run(Code::Unavailable, "the host is stopping"));
        }
        Ok(token)
    }

    /// Counts work that an admitted call leaves behind, such as the rest of its response.
    pub(crate) fn extend(&self) -> TaskTrackerToken {
        self.0.token()
    }

    /// Admits no further call, and waits for the running ones. The limits of their classes end
    /// them.
    pub(crate) async fn finish(&self) {
        self.0.close();
        self.0.wait().await;
    }
}
