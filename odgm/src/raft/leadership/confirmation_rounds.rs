//! Lets concurrent reads share the round in which a majority confirms the leader.
//!
//! A round proves the leadership only for the reads that arrived before it began (Ongaro's thesis,
//! section 6.4). At most one round runs at a time. Reads that arrive meanwhile wait for the next
//! round, which the first of them runs for all.

use tokio::sync::watch;

/// The confirmation rounds of one replica. `T` is the result of a round.
pub(crate) struct ConfirmationRounds<T>(watch::Sender<Rounds<T>>);

struct Rounds<T> {
    /// The number of rounds that have begun.
    begun: u64,
    is_running: bool,
    /// The number and the result of the last round that has finished.
    finished: Option<(u64, T)>,
}

/// The right to run a round. Dropping it wakes the waiting reads, also if the round was cancelled.
struct RunningRound<'a, T> {
    rounds: &'a watch::Sender<Rounds<T>>,
    number: u64,
    result: Option<T>,
}

impl<T: Copy> ConfirmationRounds<T> {
    pub(crate) fn new() -> Self {
        Self(watch::Sender::new(Rounds {
            begun: 0,
            is_running: false,
            finished: None,
        }))
    }

    /// Returns the result of a round that begins after this call. The future `round` runs only if
    /// no other caller runs such a round.
    pub(crate) async fn join(&self, round: impl Future<Output = T>) -> T {
        let mut changes = self.0.subscribe();
        let begun_before = changes.borrow().begun;
        loop {
            let finished = changes.borrow_and_update().finished;
            if let Some((_, result)) = finished.filter(|(number, _)| *number > begun_before) {
                return result;
            }
            if let Some(mut running) = self.begin() {
                return *running.result.insert(round.await);
            }
            // This cannot fail, because `self` has the sender.
            drop(changes.changed().await);
        }
    }

    /// Begins a round, unless one is running.
    fn begin(&self) -> Option<RunningRound<'_, T>> {
        let mut number = None;
        // Waiting reads need no notification of a beginning.
        self.0.send_if_modified(|rounds| {
            if !rounds.is_running {
                rounds.is_running = true;
                rounds.begun += 1;
                number = Some(rounds.begun);
            }
            false
        });
        number.map(|number| RunningRound {
            rounds: &self.0,
            number,
            result: None,
        })
    }
}

impl<T> Drop for RunningRound<'_, T> {
    fn drop(&mut self) {
        self.rounds.send_modify(|rounds| {
            rounds.is_running = false;
            if let Some(result) = self.result.take() {
                rounds.finished = Some((self.number, result));
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, ready};

    use futures::future::{join_all, poll_immediate};
    use tokio::task::yield_now;

    use super::*;

    #[tokio::test]
    async fn reads_that_arrive_during_a_round_share_the_next_round() {
        for reads in [3, 1_000] {
            let rounds = ConfirmationRounds::new();
            let count = Cell::new(0);
            let round = || async {
                count.set(count.get() + 1);
                let number = count.get();
                yield_now().await;
                number
            };
            let results = join_all((0..reads).map(|_| rounds.join(round()))).await;
            assert_eq!(results[0], 1);
            assert!(results[1..].iter().all(|number| *number > 1));
            assert!(count.get() <= 3, "{} rounds for {reads}", count.get());
        }
    }

    #[tokio::test]
    async fn waiting_read_runs_its_own_round_after_a_cancelled_round() {
        let rounds = ConfirmationRounds::new();
        assert_eq!(rounds.join(ready("earlier")).await, "earlier");
        let mut cancelled = Box::pin(rounds.join(pending()));
        let mut waiting = Box::pin(rounds.join(ready("own")));
        assert_eq!(poll_immediate(&mut cancelled).await, None);
        assert_eq!(poll_immediate(&mut waiting).await, None);
        drop(cancelled);
        assert_eq!(waiting.await, "own");
    }
}
