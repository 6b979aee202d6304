//! The queue in which the live methods of one class wait to run. One commit can wake thousands,
//! which would otherwise take all slots from the other calls of the class.

use std::sync::Arc;

use futures::future::select_all;
use oprc_pool::{Fraction, KeyedSemaphores};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::auth::Consumer;

/// Runs that begin together.
const RUNS_MAX: u64 = 40;

/// A permit of the queue. Its semaphores are never closed, so it is always `Some`.
pub(crate) type LivePermit = Option<OwnedSemaphorePermit>;

/// A first-in, first-out queue, in which each consumer and each subject has only a few runs.
pub(crate) struct LiveQueue {
    runs: Arc<Semaphore>,
    by_consumer: KeyedSemaphores<String>,
    by_subject: KeyedSemaphores<String>,
}

impl LiveQueue {
    pub(super) fn new() -> Self {
        let quota = Fraction::USER.of(RUNS_MAX) as usize;
        Self {
            runs: Semaphore::new(RUNS_MAX as usize).into(),
            by_consumer: KeyedSemaphores::new(quota),
            by_subject: KeyedSemaphores::new(quota),
        }
    }

    /// Waits until a run may begin. The run counts for the first of `consumers` whose quota has
    /// room. So consumers get no more runs together than apart, and the backlog of one consumer
    /// does not delay the others. Returns the permit of the run, and the permits that count the run
    /// for that consumer and for `subject`.
    pub(crate) async fn take_turn(
        &self,
        consumers: &[Consumer<'_>],
        subject: &String,
    ) -> (LivePermit, [LivePermit; 2]) {
        let quota_of = |consumer: &Consumer<'_>| self.by_consumer.of(&consumer.name.to_owned());
        let quotas: Vec<_> = consumers.iter().map(quota_of).collect();
        let of_consumer = if quotas.is_empty() {
            None
        } else {
            let turns = quotas.into_iter().map(Semaphore::acquire_owned);
            select_all(turns.map(Box::pin)).await.0.ok()
        };
        let of_subject = self.by_subject.of(subject).acquire_owned().await.ok();
        let run = self.runs.clone().acquire_owned().await.ok();
        (run, [of_consumer, of_subject])
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    type Turn = (LivePermit, [LivePermit; 2]);

    fn turn(queue: &LiveQueue, names: &[&str], subject: &str) -> Option<Turn> {
        let is_visitor = false;
        let consumers = names.iter().map(|name| Consumer { name, is_visitor });
        let consumers: Vec<_> = consumers.collect();
        let subject = subject.to_owned();
        queue.take_turn(&consumers, &subject).now_or_never()
    }

    #[test]
    fn busy_subject_delays_no_other_subject() {
        let queue = LiveQueue::new();
        let busy: Vec<_> = std::iter::from_fn(|| turn(&queue, &[], "busy")).collect();
        assert_eq!(busy.len(), 4);
        assert!(turn(&queue, &[], "other").is_some());
    }

    #[test]
    fn shared_runs_count_for_the_quotas_of_their_consumers() {
        let queue = LiveQueue::new();
        let of_both = (0..40).map_while(|n| turn(&queue, &["eve", "visitor"], &n.to_string()));
        let of_both: Vec<_> = of_both.collect();
        assert_eq!(of_both.len(), 8);
        assert!(turn(&queue, &["eve"], "own").is_none());
        assert!(turn(&queue, &["eve", "visitor", "ann"], "popular").is_some());
    }
}
