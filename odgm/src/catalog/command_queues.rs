//! Limits the commands that one caller has in the catalog's log at once. Its further commands wait on the leader.
//!
//! The log applies commands in order. Without a limit, one team could delay all others, and the revocation of its own key.
//!
//! Each caller also has a rate of bytes, because the archive keeps even the commands that the catalog rejects. A command also counts
//! with [the class that it changes](super::command_cost).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use oprc_types::error::{Code, Problem};
use oprc_types::limits::{KIB, MIB};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};

/// Commands of one caller that are proposed and not applied yet. With more than one, they can share an fsync.
const PENDING_COMMANDS_MAX: usize = 4;
/// What the commands of one caller can add to the log.
const BYTES_PER_S: usize = 64 * KIB;
/// How far a caller can be ahead of that rate: four times the catalog quota of a team.
const BURST_BYTES: usize = 32 * MIB;
/// When a rejected caller should try again.
const RETRY_AFTER_MS: u64 = 1_000;

/// A queue for each caller with commands. Callers are the same as for the quotas of the audit log: a key, or the JWTs of a team.
#[derive(Default)]
pub(super) struct CommandQueues {
    queues: Mutex<HashMap<String, Arc<Semaphore>>>,
    /// When the commands of each caller would have ended at the rate.
    rate_ends: Mutex<HashMap<String, Instant>>,
}

impl CommandQueues {
    /// Counts a command of this size for the rate of its caller.
    ///
    /// # Errors
    /// `overloaded` beyond the burst, without an execution as in [`Self::enter`].
    pub(super) fn charge(&self, caller: &str, bytes: usize, now: Instant) -> Result<(), Problem> {
        let time_for = |bytes: usize| Duration::from_secs(bytes as u64) / BYTES_PER_S as u32;
        let mut ends = self.rate_ends.lock();
        ends.retain(|_, end| *end > now);
        let end = ends.entry(caller.to_owned()).or_insert(now);
        let wait = (*end + time_for(bytes)).saturating_duration_since(now + time_for(BURST_BYTES));
        if wait.is_zero() {
            *end += time_for(bytes);
            return Ok(());
        }
        let kib = BYTES_PER_S / KIB;
        let detail = format!("the changes of this key or team exceed {kib} KiB per second");
        Err(Problem::new(Code::Overloaded, detail)
            .hint("this change had no effect; deploy and configure less often")
            .retry_after_ms(wait.as_millis() as u64 + RETRY_AFTER_MS))
    }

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
        let mut queues = self.queues.lock();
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
    use super::*;

    #[test]
    fn byte_past_the_burst_is_rejected_only_for_its_own_caller() {
        let queues = CommandQueues::default();
        let now = Instant::now();
        let later = now + Duration::from_secs(1);
        for (caller, bytes, at) in [
            ("red", BURST_BYTES, now),
            ("blue", BURST_BYTES, now),
            ("red", BYTES_PER_S, later),
        ] {
            queues.charge(caller, bytes, at).unwrap();
            let rejected = queues.charge(caller, 1, at).unwrap_err();
            assert_eq!(rejected.kind(), Code::Overloaded);
        }
    }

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
        assert_eq!(queues.queues.lock().len(), 1, "unused queues are removed");
    }
}
