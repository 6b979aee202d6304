//! Limits how many compilations run, so that one that takes long does not delay the others.
//!
//! Each compilation begins in the first lane, where it has little time. Most finish there. One that does not moves to the
//! second lane; if that is full, it ends, and begins anew when the second lane has room. So the first lane always moves on,
//! and only components that take long wait for each other. In both lanes, a class leaves a place for others.

use std::pin::pin;
use std::time::Duration;

use tokio::time::timeout;

use crate::fairness::{FairPool, Shareholder};

/// Compilations in the first lane; two of them can be of one class.
const FIRST_LANE: usize = 3;
/// Compilations in the second lane; two of them can be of one class.
const SECOND_LANE: usize = 3;
/// How long a compilation may stay in the first lane.
const FIRST_LANE_TIME: Duration = Duration::from_secs(10);

/// The places of running compilations.
pub(super) struct Lanes {
    first: FairPool,
    second: FairPool,
    first_lane_time: Duration,
}

impl Lanes {
    /// Creates empty lanes.
    pub(super) fn new() -> Self {
        Self::with_time(FIRST_LANE_TIME)
    }

    fn with_time(first_lane_time: Duration) -> Self {
        Self {
            first: FairPool::new(FIRST_LANE),
            second: FairPool::new(SECOND_LANE),
            first_lane_time,
        }
    }

    /// Runs the compilation that `start` returns, and once more from the beginning if it had to leave the first lane. Dropping
    /// the future of a compilation must end it.
    pub(super) async fn run<F: Future>(
        &self,
        holder: &Shareholder,
        start: impl Fn() -> F,
    ) -> F::Output {
        {
            let place = self.first.wait(holder).await;
            let mut compilation = pin!(start());
            if let Ok(result) = timeout(self.first_lane_time, &mut compilation).await {
                return result;
            }
            if let Ok(_place) = self.second.take(holder) {
                drop(place);
                return compilation.await;
            }
        }
        let _place = self.second.wait(holder).await;
        start().await
    }

    /// Occupies the first lane.
    #[cfg(test)]
    pub(super) async fn occupy(&self) -> Vec<crate::fairness::Share> {
        // the last place is only for a class that has none
        let holders = (0..FIRST_LANE).map(|n| Shareholder::class(&format!("Other{n}")));
        let mut places = Vec::new();
        for holder in holders {
            places.push(self.first.wait(&holder).await);
        }
        places
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::sync::Notify;
    use tokio::task::JoinSet;

    use super::*;

    const SHORT: Duration = Duration::from_millis(10);

    /// Compilations of one class in a lane.
    const OF_CLASS: usize = 2;

    fn class(name: &str) -> Shareholder {
        Shareholder::class(name)
    }

    #[tokio::test]
    async fn endless_compilations_do_not_stop_the_others() {
        let lanes = Arc::new(Lanes::with_time(SHORT));
        let mut endless = JoinSet::new();
        for number in 0..FIRST_LANE + SECOND_LANE + 3 {
            let lanes = lanes.clone();
            let class = class(&format!("Endless{number}"));
            endless.spawn(async move { lanes.run(&class, std::future::pending::<()>).await });
        }
        while lanes.first.usage().in_use < FIRST_LANE {
            tokio::task::yield_now().await;
        }
        for number in 0..5 {
            assert_eq!(
                lanes.run(&class("C"), || std::future::ready(number)).await,
                number
            );
        }
        while lanes.second.usage().in_use < SECOND_LANE {
            tokio::task::yield_now().await;
        }
        assert!(endless.try_join_next().is_none());
    }

    #[tokio::test]
    async fn class_leaves_a_place_in_each_lane() {
        let lanes = Arc::new(Lanes::with_time(Duration::from_hours(1)));
        let mut endless = JoinSet::new();
        for _ in 0..=FIRST_LANE {
            let lanes = lanes.clone();
            endless.spawn(async move { lanes.run(&class("A"), std::future::pending::<()>).await });
        }
        while lanes.first.usage().in_use < OF_CLASS {
            tokio::task::yield_now().await;
        }
        assert_eq!(lanes.run(&class("B"), || std::future::ready(1)).await, 1);
        assert_eq!(lanes.first.usage().in_use, OF_CLASS);
    }

    #[tokio::test]
    async fn long_compilation_continues_if_the_second_lane_has_room_and_else_starts_again() {
        let lanes = Arc::new(Lanes::with_time(SHORT));
        let finish = Arc::new(Notify::new());
        let starts = Arc::new(AtomicUsize::new(0));
        let mut long = JoinSet::new();
        for _ in 0..=OF_CLASS {
            let lanes = lanes.clone();
            let finish = finish.clone();
            let starts = starts.clone();
            long.spawn(async move {
                let start = || {
                    starts.fetch_add(1, Ordering::Relaxed);
                    finish.notified()
                };
                lanes.run(&class("A"), start).await;
            });
        }
        // all have been in the first lane and left it
        while starts.load(Ordering::Relaxed) <= OF_CLASS || lanes.first.usage().in_use > 0 {
            tokio::time::sleep(SHORT).await;
        }
        assert_eq!(lanes.second.usage().in_use, OF_CLASS);
        for _ in 0..OF_CLASS {
            finish.notify_one();
            long.join_next().await;
        }
        assert_eq!(long.len(), 1);
        finish.notify_one();
        long.join_next().await;
        assert_eq!(
            starts.load(Ordering::Relaxed),
            OF_CLASS + 2,
            "one of them started twice"
        );
    }
}
