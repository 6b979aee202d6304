//! Limits the part of a log that the large commits of one class take.
//!
//! A log takes commits in order, so a commit waits for all that were submitted before it. Each
//! class therefore has a *window* of bytes in flight. Its further commits wait outside the queue,
//! where those of other classes pass them.
//!
//! A window does not limit the rate: a class that refills it at once saturates the disks and
//! processors of all replicas. That is welcome while the class is the only writer. A log that
//! several classes write to is *contended*, and then
//! - each window is smaller, and
//! - a class pauses for as long as it has filled its window, which leaves half of the time to the
//!   others on any hardware. A commit that fills a tenth of the window costs a tenth of its time.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use oprc_types::id::ClassId;
use oprc_types::limits::{IN_FLIGHT_KIB_DEFAULT, KIB};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

/// Commits up to this size need no permit. The limit on concurrent calls bounds their number.
pub(super) const SMALL_COMMIT_BYTES_MAX: usize = 4 * KIB;
/// Permits of each window. A commit takes them in proportion to the size of the window, so that
/// size can change at any time.
const PERMITS: u32 = 1 << 20;
/// A log is contended for this long after a commit has followed one of another class.
const CONTENDED_FOR: Duration = Duration::from_secs(2);
/// Windows are this many times smaller in a contended log.
const CONTENDED_DIVISOR: u64 = 4;
/// Timers would round up a shorter pause, so it is not taken until it has grown to this.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// Bounds the pause after a commit that has waited for an election or a sick host.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// The windows of one log.
#[derive(Default)]
pub(super) struct BytesInFlight {
    windows: Mutex<HashMap<ClassId, Arc<Window>>>,
    /// The class of the last commit.
    last_writer: AtomicU64,
    /// When a commit last followed one of another class.
    writer_changed: Mutex<Option<Instant>>,
}

/// The window of one class.
struct Window {
    /// Never closed.
    permits: Arc<Semaphore>,
    paused_until: Mutex<Instant>,
}

/// The part of a window that a commit fills, until this is dropped.
pub(crate) struct BytesPermit {
    window: Arc<Window>,
    permits: OwnedSemaphorePermit,
    /// When the commit was let in, if the log was contended.
    charged_from: Option<Instant>,
}

impl BytesInFlight {
    /// Records that a class submits a commit, of any size.
    pub(super) fn record_writer(&self, class: ClassId) {
        if class == ClassId::NONE {
            return;
        }
        let last = ClassId(self.last_writer.swap(class.0, Ordering::Relaxed));
        if last != class && last != ClassId::NONE {
            *self.writer_changed.lock() = Some(Instant::now());
        }
    }

    /// Waits until a commit fits into the window of its class, in order of arrival, and the pause
    /// of the class is over. A commit that is larger than the window waits until it is the only
    /// one. `limit_kib` is 0 for the default.
    pub(super) async fn acquire(
        &self,
        class: ClassId,
        bytes: usize,
        limit_kib: u64,
    ) -> Option<BytesPermit> {
        let limit_kib = if limit_kib == 0 {
            IN_FLIGHT_KIB_DEFAULT
        } else {
            limit_kib
        };
        let window_kib = if self.is_contended() {
            limit_kib.div_ceil(CONTENDED_DIVISOR)
        } else {
            limit_kib
        };
        let kib = window_kib.min(bytes.div_ceil(KIB) as u64);
        let count = (kib * u64::from(PERMITS) / window_kib) as u32;

        let window = self.window_of(class);
        let permits = window
            .permits
            .clone()
            .acquire_many_owned(count)
            .await
            .ok()?;
        let paused_until = *window.paused_until.lock();
        if paused_until >= Instant::now() + PAUSE_MIN {
            sleep_until(paused_until).await;
        }
        Some(BytesPermit {
            window,
            permits,
            charged_from: self.is_contended().then(Instant::now),
        })
    }

    fn is_contended(&self) -> bool {
        let changed = *self.writer_changed.lock();
        changed.is_some_and(|changed| changed.elapsed() < CONTENDED_FOR)
    }

    fn window_of(&self, class: ClassId) -> Arc<Window> {
        let now = Instant::now();
        let mut windows = self.windows.lock();
        // Each permit and each waiting commit has a reference.
        windows.retain(|other, window| {
            *other == class || Arc::strong_count(window) > 1 || *window.paused_until.lock() > now
        });
        let window = windows.entry(class).or_insert_with(|| {
            Arc::new(Window {
                permits: Arc::new(Semaphore::new(PERMITS as usize)),
                paused_until: Mutex::new(now),
            })
        });
        window.clone()
    }
}

impl Drop for BytesPermit {
    /// Extends the pause of the class, before the next commit gets the permits.
    fn drop(&mut self) {
        let Some(begun) = self.charged_from else {
            return;
        };
        let pause = begun.elapsed().min(PAUSE_MAX) * self.permits.num_permits() as u32 / PERMITS;
        let mut paused_until = self.window.paused_until.lock();
        *paused_until = Instant::now().max(*paused_until) + pause;
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use tokio::time::advance;

    use super::*;

    const COMMIT_TIME: Duration = Duration::from_millis(40);

    fn written_by(classes: &[u64]) -> BytesInFlight {
        let in_flight = BytesInFlight::default();
        for class in classes {
            in_flight.record_writer(ClassId(*class));
        }
        in_flight
    }

    /// How long class 1, with a limit of 64 KiB, waits after a commit that has taken `time`.
    async fn pause_after(in_flight: &BytesInFlight, kib: usize, time: Duration) -> Duration {
        let acquire = |class| in_flight.acquire(ClassId(class), kib * KIB, 64);
        let permit = acquire(1).await;
        advance(time).await;
        drop(permit);
        assert!(acquire(2).now_or_never().is_some(), "others do not pause");

        let ended = Instant::now();
        drop(acquire(1).await);
        ended.elapsed()
    }

    #[test]
    fn commit_past_the_limit_waits_only_for_its_own_class() {
        let in_flight = BytesInFlight::default();
        let acquire = |class, kib: usize| in_flight.acquire(class, kib * KIB, 64).now_or_never();
        let permits = [63, 1].map(|kib| acquire(ClassId(1), kib).unwrap());
        assert!(acquire(ClassId(1), 1).is_none() && acquire(ClassId(2), 64).is_some());
        drop(permits);
        assert!(
            acquire(ClassId(1), 65).is_some(),
            "a single commit may be larger"
        );
        assert_eq!(in_flight.windows.lock().len(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn only_writer_never_pauses() {
        let in_flight = written_by(&[1, ClassId::NONE.0, 1]);
        assert!(pause_after(&in_flight, 64, COMMIT_TIME).await.is_zero());
    }

    #[tokio::test(start_paused = true)]
    async fn class_in_a_contended_log_pauses_for_as_long_as_it_has_filled_its_window() {
        for (kib, time, pause) in [
            (1_024, COMMIT_TIME, COMMIT_TIME),
            (8, COMMIT_TIME, COMMIT_TIME / 2),
            (8, PAUSE_MIN, Duration::ZERO),
            (16, 10 * PAUSE_MAX, PAUSE_MAX),
        ] {
            let in_flight = written_by(&[2, 1]);
            assert_eq!(pause_after(&in_flight, kib, time).await, pause, "{kib} KiB");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn window_is_smaller_until_the_other_class_has_stopped_writing() {
        let in_flight = written_by(&[2, 1]);
        let acquire = || in_flight.acquire(ClassId(1), 16 * KIB, 64).now_or_never();
        let fill = || std::iter::from_fn(acquire).collect::<Vec<_>>();
        assert_eq!(fill().len(), 1);

        advance(CONTENDED_FOR).await;
        in_flight.record_writer(ClassId(1));
        assert_eq!(fill().len(), 4);
    }
}
