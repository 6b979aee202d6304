//! Protects the reruns of a held turn from the load of its own class or team. The turn has had effects, so it must finish.
//!
//! A rerun has a [rank](super::rerun_rank) in the [queues](super::shareholder_queues) of its shareholder. It also has a clock that stops while it waits
//! for the host, so that load cannot make it look slow. Both pass through the task, because the engine is between a turn and its imports.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use futures::future::Either;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::rerun_rank::{Rank, RerunGroup, RerunRank};
use super::shareholder::Shareholder;
use super::threads::thread_nanos;

tokio::task_local! {
    static CURRENT: Arc<Rerun>;
}

/// The runs that finish one held turn on this host.
#[derive(Debug)]
pub(crate) struct Rerun {
    holder: Shareholder,
    /// `None` until its group is known.
    rank: Mutex<Option<RerunRank>>,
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
        let clock = Mutex::new(IdleClock {
            waits: 0,
            idle_since: Instant::now(),
            earlier: Duration::ZERO,
        });
        let rerun = Self {
            holder,
            rank: Mutex::default(),
            clock,
        };
        Arc::new(rerun).scope(work)
    }

    /// The rerun that this task works for.
    pub(crate) fn current() -> Option<Arc<Self>> {
        CURRENT.try_with(Clone::clone).ok()
    }

    /// Makes `work` part of the current rerun, if there is one. For work that moves to another task.
    pub(crate) fn inherit<F: Future>(work: F) -> impl Future<Output = F::Output> {
        match Self::current() {
            Some(rerun) => Either::Left(rerun.scope(work)),
            None => Either::Right(work),
        }
    }

    /// Charges `work` to the current rerun, if there is one. For work that moves to another thread.
    pub(super) fn inherit_blocking<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
        let rerun = Self::current();
        move || match rerun {
            Some(rerun) => rerun.charge(work),
            None => work(),
        }
    }

    /// Gives `work` the rank of the rerun. All that has the rank must also pay for it, or it could keep it forever.
    fn scope<F: Future>(self: Arc<Self>, work: F) -> impl Future<Output = F::Output> {
        let mut work = Box::pin(CURRENT.scope(Arc::clone(&self), work));
        poll_fn(move |cx| self.charge(|| work.as_mut().poll(cx)))
    }

    fn charge<T>(&self, work: impl FnOnce() -> T) -> T {
        let before = thread_nanos();
        let output = work();
        let used = thread_nanos().saturating_sub(before);
        if let Some(rank) = &mut *self.rank.lock() {
            rank.charge(Duration::from_nanos(used));
        }
        output
    }

    /// Sets the group of the current rerun, from which it gets its rank. Call it before each run.
    pub(crate) fn join(group: RerunGroup) {
        let Some(rerun) = Self::current() else { return };
        let mut rank = rerun.rank.lock();
        match &mut *rank {
            Some(rank) => rank.begin_run(group),
            None => *rank = Some(RerunRank::new(group)),
        }
    }

    /// The current rerun and its rank, if it has one in the queues of `holder`. It has none in those of other shareholders.
    pub(super) fn ranked_for(holder: &Shareholder) -> Option<(Arc<Self>, Rank)> {
        let rerun = Self::current().filter(|rerun| rerun.holder == *holder)?;
        let rank = rerun.rank()?;
        Some((rerun, rank))
    }

    pub(super) fn rank(&self) -> Option<Rank> {
        self.rank.lock().as_ref().map(RerunRank::get)
    }

    /// Counts the time for which the current rerun has had a place.
    pub(crate) fn charge_place(time: Duration) {
        Self::with_current_rank(|rank| rank.charge_place(time));
    }

    /// Notes that the current rerun has passed a queue, by its rank or without it.
    pub(super) fn pass_queue(by_rank: bool) {
        Self::with_current_rank(|rank| rank.pass_queue(by_rank));
    }

    /// The rest of the slice of the current rerun.
    #[cfg(test)]
    pub(super) fn remaining() -> Option<Duration> {
        Self::with_current_rank(|rank| rank.remaining())
    }

    /// Calls `f` if this task works for a rerun that has a rank.
    fn with_current_rank<T>(f: impl FnOnce(&mut RerunRank) -> T) -> Option<T> {
        Self::current()?.rank.lock().as_mut().map(f)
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

    #[tokio::test]
    async fn work_in_other_tasks_and_threads_uses_the_slice() {
        const TIME: Duration = Duration::from_millis(20);
        let compute = || {
            let start = thread_nanos();
            while Duration::from_nanos(thread_nanos() - start) < TIME {}
        };
        let work = async {
            Rerun::join(RerunGroup::single());
            let slice = Rerun::remaining().unwrap();
            Rerun::pass_queue(true);
            let callee = Rerun::inherit(async move { compute() });
            tokio::spawn(callee).await.unwrap();
            assert!(Rerun::remaining().unwrap() + TIME <= slice);
            let scan = Rerun::inherit_blocking(compute);
            tokio::task::spawn_blocking(scan).await.unwrap();
            assert!(Rerun::remaining().unwrap() + 2 * TIME <= slice);
        };
        Rerun::run(Shareholder::class("A"), work).await;
    }
}
