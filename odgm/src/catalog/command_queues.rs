//! Limits the commands that one caller has in the catalog's log at once. Its further commands wait on the leader.
//!
//! The log applies commands in order. Without a limit, one team could delay all others, and the revocation of its own key.

use std::collections::HashMap;
use std::sync::Arc;

use oprc_types::error::{Code, Problem};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// Commands of one caller that are proposed and not applied yet. With more than one, they can share an fsync.
const PENDING_COMMANDS_MAX: usize = 4;
/// When a rejected caller should try again.
const RETRY_AFTER_MS: u64 = 1_000;

/// A queue for each caller with commands. Callers are the same as for the quotas of the audit log: a key, or the JWTs of a team.
#[derive(Default)]
pub(super) struct CommandQueues(Mutex<HashMap<String, Arc<Semaphore>>>);

impl CommandQueues {
    /// Returns the permit for one command, in the order of arrival. The router keeps it until the command is applied.
    ///
    /// # Errors
    /// `overloaded` at `until`. Like a rejection by the catalog it names no execution, so the router tries no other host.
    pub(super) async fn enter(
        &self,
        caller: &str,
        until: Instant,
    ) -> Result<OwnedSemaphorePermit, Problem> {
        let queue = self.queue_of(caller);
        let Ok(Ok(permit)) = timeout_at(until, queue.acquire_owned()).await else {
            let detail = "too many changes of this key or team wait for the catalog";
            return Err(Problem::new(Code::Overloaded, detail)
                .hint("this change had no effect; send fewer changes at once")
                .retry_after_ms(RETRY_AFTER_MS));
        };
        Ok(permit)
    }

    fn queue_of(&self, caller: &str) -> Arc<Semaphore> {
        let mut queues = self.0.lock();
        // Each permit and each waiting command has a reference.
        queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        let queue = queues
            .entry(caller.to_owned())
            .or_insert_with(|| Arc::new(Semaphore::new(PENDING_COMMANDS_MAX)));
        Arc::clone(queue)
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test]
    async fn command_past_the_limit_waits_only_for_its_own_caller() {
        let queues = CommandQueues::default();
        let now = Instant::now();
        let mut pending = Vec::new();
        for _ in 0..PENDING_COMMANDS_MAX {
            pending.push(queues.enter("red", now).await.unwrap());
        }
        let rejected = queues.enter("red", now).await.unwrap_err();
        assert_eq!(rejected.kind(), Code::Overloaded);
        drop(queues.enter("blue", now).await.unwrap());

        let waiting = queues.enter("red", now + Duration::from_secs(1_000));
        let (admitted, ()) = tokio::join!(waiting, async { pending.clear() });
        drop(admitted.unwrap());
        drop(queues.enter("green", now).await.unwrap());
        assert_eq!(queues.0.lock().len(), 1, "unused queues are removed");
    }
}
