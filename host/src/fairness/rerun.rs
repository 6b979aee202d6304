//! Protects the reruns of a held turn from the load of its own class or team. The turn has had effects, so it must finish.
//!
//! A rerun has priority in the [queues](super::shareholder_queues) of its shareholder. It also has a clock that stops while it waits
//! for the host, so that load cannot make it look slow. Both pass through the task, because the engine is between a turn and its imports.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use super::shareholder::Shareholder;

tokio::task_local! {
    static CURRENT: Option<Arc<Rerun>>;
}

/// The runs that finish one held turn on this host.
#[derive(Debug)]
pub(crate) struct Rerun {
    holder: Shareholder,
    /// The earliest rerun goes first.
    rank: Mutex<Instant>,
    clock: Mutex<IdleClock>,
}

/// Adds up the time without any [`HostWait`].
#[derive(Debug)]
struct IdleClock {
    waits: usize,
    /// The end of the last wait.
    idle_since: Instant,
    /// The idle time before that.
    earlier: Duration,
}

/// Stops the clock of a rerun until it is dropped. Waits can overlap.
#[derive(Debug)]
pub(crate) struct HostWait(Arc<Rerun>);

impl Rerun {
    /// Runs `work` as the reruns of a turn of `holder`.
    pub(crate) fn run<F: Future>(holder: Shareholder, work: F) -> impl Future<Output = F::Output> {
        let begun = Instant::now();
        let clock = Mutex::new(IdleClock {
            waits: 0,
            idle_since: begun,
            earlier: Duration::ZERO,
        });
        let rerun = Self {
            holder,
            rank: Mutex::new(begun),
            clock,
        };
        CURRENT.scope(Some(Arc::new(rerun)), work)
    }

    /// The rerun that this task works for.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Clone::clone).ok().flatten()
    }

    /// Makes `work` part of the current rerun, if there is one. For work that moves to another task.
    pub(crate) fn inherit<F: Future>(work: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(Self::current(), work)
    }

    /// The rank of this task in the queues of `holder`; the lowest is first. A rerun has none in those of other shareholders.
    pub(super) fn rank_for(holder: &Shareholder) -> Option<Instant> {
        let rerun = Self::current().filter(|rerun| rerun.holder == *holder)?;
        let rank = *rerun.rank.lock();
        Some(rank)
    }

    /// Lets all other reruns go first.
    pub(crate) fn move_to_back(&self) {
        *self.rank.lock() = Instant::now();
    }

    /// The time so far in which the rerun has not waited for the host.
    pub(crate) fn idle_time(&self) -> Duration {
        self.clock.lock().read()
    }

    /// Begins a wait for the host.
    pub(crate) fn wait(self: &Arc<Self>) -> HostWait {
        let mut clock = self.clock.lock();
        clock.earlier = clock.read();
        clock.waits += 1;
        HostWait(Arc::clone(self))
    }
}

impl IdleClock {
    fn read(&self) -> Duration {
        if self.waits > 0 {
            return self.earlier;
        }
        self.earlier + self.idle_since.elapsed()
    }
}

impl HostWait {
    /// Begins a wait of the current rerun, if there is one. Everything that waits for other objects, a log or a queue needs one.
    #[must_use]
    pub(crate) fn begin() -> Option<Self> {
        Rerun::current().map(|rerun| rerun.wait())
    }

    /// Runs `work` as one wait.
    pub(crate) async fn during<F: Future>(work: F) -> F::Output {
        let _wait = Self::begin();
        work.await
    }
}

impl Drop for HostWait {
    fn drop(&mut self) {
        let mut clock = self.0.clock.lock();
        clock.waits -= 1;
        clock.idle_since = Instant::now();
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    async fn is_clock_running() -> bool {
        let rerun = Rerun::current().unwrap();
        let before = rerun.idle_time();
        sleep(Duration::from_millis(1)).await;
        rerun.idle_time() > before
    }

    #[tokio::test]
    async fn clock_stops_during_overlapping_waits_of_all_tasks() {
        let work = async {
            let begin = || async { HostWait::begin() };
            let _unrelated = tokio::spawn(begin()).await.unwrap();
            assert!(is_clock_running().await);
            let first = HostWait::begin();
            let second = tokio::spawn(Rerun::inherit(begin())).await.unwrap();
            drop(first);
            assert!(!is_clock_running().await);
            drop(second);
            assert!(is_clock_running().await);
        };
        Rerun::run(Shareholder::class("A"), work).await;
    }
}
