//! Keeps large reads of the database away from the threads that serve other calls, Raft and the network.
//!
//! A read begins at once on the thread of its caller, so small reads pay nothing. One that turns out large is stopped, and runs
//! again on a spare thread. Scans are known to be large, and can take seconds, so they have threads of their own. Classes and
//! teams get both kinds of threads in rotation.

use std::sync::Arc;

use oprc_odgm::{OdgmError, bytes_read, read_within};
use oprc_types::catalog::CatalogView;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::ClassName;
use oprc_types::limits::KIB;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::watch;
use tokio::task::{block_in_place, spawn_blocking, yield_now};
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::shareholder::Shareholder;
use super::shareholder_queues::ShareholderQueues;
use super::step_permits::StepPermits;
use super::threads::runtime_threads;

/// A read is large if it goes on after this much. Up to there, it takes about as long as the first step of a turn. A full page
/// of events, or one of a query with 1,000 ids, is not large.
const SMALL_READ_BYTES_MAX: u64 = 512 * KIB as u64;
/// Scans that a host runs at the same time.
const SCANS_MAX: usize = 2;

/// The threads for large reads and scans on a host. A read counts for the class that it reads.
pub(crate) struct ReadPool {
    catalog: watch::Receiver<Arc<CatalogView>>,
    /// One for every two runtime threads.
    large_reads: StepPermits,
    scans: Arc<StepPermits>,
    /// A class or team has one scan at a time, so that its long scans leave a thread for others.
    scanners: ShareholderQueues,
    /// The number of reads on spare threads.
    #[cfg(test)]
    pub(crate) repeated: std::sync::atomic::AtomicUsize,
}

impl ReadPool {
    pub(crate) fn new(catalog: watch::Receiver<Arc<CatalogView>>) -> Self {
        Self {
            catalog,
            large_reads: StepPermits::new(runtime_threads().div_ceil(2)),
            scans: Arc::new(StepPermits::new(SCANS_MAX)),
            scanners: ShareholderQueues::default(),
            #[cfg(test)]
            repeated: 0.into(),
        }
    }

    /// Runs `read`, which must change nothing: if it turns out large, it runs a second time.
    ///
    /// # Errors
    /// `overloaded` if a large read gets no thread before the deadline; what `read` fails with.
    pub(crate) async fn read<T, E: Into<Problem>>(
        &self,
        class: &str,
        deadline: Instant,
        read: impl Fn() -> Result<T, E>,
    ) -> Result<T, Problem> {
        let read = move || read().map_err(Into::into);
        if let Some(result) = read_within(SMALL_READ_BYTES_MAX, &read) {
            return result;
        }
        // boxed, so that the futures of small reads stay small
        Box::pin(self.read_large(class, deadline, read)).await
    }

    /// Runs `read` on a spare thread from its beginning. For messages, timers, dead letters and held turns: already the first
    /// record can have 16 MiB. Also for replays of events, which read many pages in a row.
    ///
    /// # Errors
    /// Those of [`Self::read`].
    pub(crate) async fn read_large<T>(
        &self,
        class: &str,
        deadline: Instant,
        read: impl FnOnce() -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        let repeated = timeout_at(deadline, self.repeat(class, read));
        repeated.await.map_err(|_| {
            Problem::new(Code::Overloaded, format!("too many large reads of {class}"))
                .with_execution(Execution::NotRun)
        })?
    }

    /// As [`Self::read`], without a deadline: a turn that has called others must not fail for the load of the host.
    ///
    /// # Errors
    /// What `read` fails with.
    pub(crate) async fn read_for_turn<T>(
        &self,
        class: &ClassName,
        read: impl Fn() -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        if let Some(result) = read_within(SMALL_READ_BYTES_MAX, &read) {
            return result;
        }
        Box::pin(self.repeat(class.as_str(), read)).await
    }

    async fn repeat<T>(
        &self,
        class: &str,
        read: impl FnOnce() -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        #[cfg(test)]
        self.repeated
            .fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let holder = self.shareholder(class)?;
        let _permit = self.large_reads.acquire(&holder).await;
        if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
            // this thread becomes the spare one, and another one takes over its tasks
            block_in_place(read)
        } else {
            read()
        }
    }

    /// Runs a query without an index on another thread.
    ///
    /// # Errors
    /// `overloaded` if it gets no thread before the deadline; what `scan` fails with.
    pub(crate) async fn scan<T: Send + 'static>(
        &self,
        class: &str,
        deadline: Instant,
        scan: impl FnOnce() -> Result<T, OdgmError> + Send + 'static,
    ) -> Result<T, Problem> {
        let holder = self.shareholder(class)?;
        let queue = self.scanners.of(&holder);
        let scans = self.scans.clone();
        // A task has the place in the queue, so that a caller that is not polled does not keep it.
        let queued = timeout_at(deadline, async move {
            let first = queue.lock().await;
            let place = (scans.acquire(&holder).await, first);
            // The thread keeps the place, because it goes on if the caller gives up.
            Some(spawn_blocking(move || {
                let _place = place;
                scan()
            }))
        });
        let begun = AbortOnDropHandle::new(tokio::spawn(queued));
        let failed =
            |error| Problem::new(Code::Internal, format!("a scan of {class} failed: {error}"));
        let scanned = begun.await.map_err(failed)?.ok().flatten().ok_or_else(|| {
            Problem::new(
                Code::Overloaded,
                format!("too many queries scan {class} without an index"),
            )
            .hint("declare an index for the query in the manifest")
            .with_execution(Execution::NotRun)
        })?;
        Ok(scanned.await.map_err(failed)??)
    }

    fn shareholder(&self, class: &str) -> Result<Shareholder, Problem> {
        let class = ClassName::parse(class)?;
        Ok(Shareholder::find(&self.catalog.borrow(), &class))
    }
}

/// Divides the reads of an import into steps. The turn's [`StepPermits`] and time limits then apply between them.
pub(crate) struct ReadSlice {
    bytes_before: u64,
}

impl ReadSlice {
    pub(crate) fn begin() -> Self {
        Self {
            bytes_before: bytes_read(),
        }
    }

    /// Ends the step if it has read much. The caller must await only the slice, because each thread has its own count.
    pub(crate) async fn yield_if_large(&mut self) {
        if bytes_read() - self.bytes_before > SMALL_READ_BYTES_MAX {
            yield_now().await;
            *self = Self::begin();
        }
    }

    /// As [`ReadPool::read_for_turn`]. The repetition of a large read is a step of its own.
    ///
    /// # Errors
    /// What `read` fails with.
    pub(crate) async fn read<T>(
        &mut self,
        pool: &ReadPool,
        class: &ClassName,
        read: impl Fn() -> Result<T, Problem>,
    ) -> Result<T, Problem> {
        if let Some(result) = read_within(SMALL_READ_BYTES_MAX, &read) {
            return result;
        }
        yield_now().await;
        let result = Box::pin(pool.repeat(class.as_str(), read)).await;
        yield_now().await;
        *self = Self::begin();
        result
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use std::sync::mpsc;
    use std::time::Duration;

    use futures::FutureExt as _;
    use oprc_types::catalog::{Class, ClassSettings};
    use tokio::sync::oneshot;

    use super::*;

    const NEVER: Duration = Duration::from_hours(1);

    fn pool() -> ReadPool {
        let class = |name: &str, team| Class {
            name: name.to_owned(),
            settings: ClassSettings::of_team(team),
            ..Class::default()
        };
        let catalog = CatalogView {
            classes: [
                class("Blue", "Blue*"),
                class("Green", "Green*"),
                class("Red1", "Red*"),
                class("Red2", "Red*"),
            ]
            .into(),
            ..CatalogView::default()
        };
        ReadPool {
            large_reads: StepPermits::with_lease(1, NEVER),
            scans: Arc::new(StepPermits::with_lease(SCANS_MAX, NEVER)),
            ..ReadPool::new(watch::channel(Arc::new(catalog)).1)
        }
    }

    fn far() -> Instant {
        Instant::now() + Duration::from_mins(1)
    }

    /// Starts a scan and abandons it. It runs until the result is dropped.
    async fn long_scan(pool: &ReadPool, class: &str) -> mpsc::Sender<()> {
        let (finish, end) = mpsc::channel();
        let (announce, started) = oneshot::channel();
        let long = pool.scan(class, far(), move || {
            announce.send(()).unwrap();
            Ok(end.recv().is_ok())
        });
        tokio::select! {
            _ = long => panic!("the scan has not finished"),
            _ = started => finish,
        }
    }

    #[tokio::test]
    async fn abandoned_scan_keeps_its_place_and_leaves_one_for_other_teams() {
        let pool = pool();
        let long = long_scan(&pool, "Red1").await;
        let second = pool.scan("Red2", Instant::now(), || Ok(2)).await;
        assert_eq!(second.unwrap_err().kind(), Code::Overloaded);
        assert_eq!(pool.scan("Blue", far(), || Ok(3)).await.unwrap(), 3);
        drop(long);
        assert_eq!(pool.scan("Red2", far(), || Ok(4)).await.unwrap(), 4);
    }

    #[tokio::test]
    async fn caller_that_is_not_polled_keeps_no_other_scan_waiting() {
        let pool = pool();
        let long = long_scan(&pool, "Red1").await;
        let mut paused = Box::pin(pool.scan("Red1", far(), || Ok(1)));
        assert!(paused.as_mut().now_or_never().is_none());
        drop(long);
        assert_eq!(pool.scan("Red2", far(), || Ok(2)).await.unwrap(), 2);
    }

    #[tokio::test]
    async fn waiting_team_scans_before_the_next_scan_of_a_busy_one() {
        let pool = pool();
        let red = long_scan(&pool, "Red1").await;
        let _blue = long_scan(&pool, "Blue").await;
        let (report, order) = mpsc::channel();
        let scan = |class: &'static str| {
            let report = report.clone();
            pool.scan(class, far(), move || Ok(report.send(class).is_ok()))
        };
        let mut all = Box::pin(futures::future::try_join_all(
            ["Red2", "Red1", "Green"].map(scan),
        ));
        assert!(all.as_mut().now_or_never().is_none());
        // on this single thread, the request of `Green` is queued before this task runs
        tokio::spawn(async move { drop(red) });
        all.await.unwrap();
        let order: Vec<_> = order.try_iter().collect();
        assert_eq!(order, ["Green", "Red2", "Red1"]);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn large_read_needs_a_permit_and_leaves_the_runtime_thread() {
        let reads = async {
            let pool = pool();
            let taken = pool.large_reads.acquire(&Shareholder::Undeployed).await;
            let small = pool.read("Blue", far(), || Ok::<_, Problem>(1));
            assert_eq!(small.now_or_never(), Some(Ok(1)));
            // blocks the only worker until another task has run
            let mut large = Box::pin(pool.repeat("Red1", || {
                let (sender, receiver) = mpsc::channel();
                tokio::spawn(async move { sender.send(()) });
                Ok(receiver.recv_timeout(Duration::from_mins(1)))
            }));
            for _ in 0..10 {
                assert!(large.as_mut().now_or_never().is_none());
                yield_now().await;
            }
            drop(taken);
            large.await.unwrap().unwrap();
        };
        tokio::spawn(reads).await.unwrap();
    }
}
