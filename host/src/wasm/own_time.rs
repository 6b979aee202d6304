//! Measures how long a rerun takes by itself: its processor time, and its waits for timers and HTTP servers.
//!
//! A held turn is given up after three slow reruns, and keeps its effects without its writes. A client can make a run wait for
//! the host, for a processor or for other objects. So none of these waits may count.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Wake, Waker};
use std::time::Duration;

use futures::future::Either;
use futures::task::AtomicWaker;
use parking_lot::Mutex;

use super::cpu_time_and_deadline::ExecutionTime;
use crate::fairness::{HostWait, Rerun};

/// The measurement of one rerun.
pub(super) struct OwnTime {
    rerun: Arc<Rerun>,
    /// The idle time of earlier runs.
    idle_before: Duration,
    /// Lasts from the wake until the next step.
    runnable: Mutex<Option<HostWait>>,
    task: AtomicWaker,
}

/// From its wake on, a guest waits for a processor. The waker can outlive the run, but this wait must not.
struct GuestWaker(Weak<OwnTime>);

impl OwnTime {
    /// Starts the measurement. Returns `None` outside a rerun.
    pub(super) fn start() -> Option<Arc<Self>> {
        let rerun = Rerun::current()?;
        Some(Arc::new(Self {
            runnable: Mutex::new(Some(rerun.wait())),
            idle_before: rerun.idle_time(),
            rerun,
            task: AtomicWaker::new(),
        }))
    }

    /// Runs the guest's `work`, and measures it if there is a measurement.
    pub(super) fn run<F: Future>(
        own_time: Option<&Arc<Self>>,
        mut work: Pin<&mut F>,
    ) -> impl Future<Output = F::Output> {
        let Some(own_time) = own_time else {
            return Either::Left(work);
        };
        let waker = Waker::from(Arc::new(GuestWaker(Arc::downgrade(own_time))));
        Either::Right(poll_fn(move |cx| {
            // The thread may not run all the time, so `ExecutionTime` measures the step.
            let _step = own_time.rerun.wait();
            own_time.task.register(cx.waker());
            *own_time.runnable.lock() = None;
            work.as_mut().poll(&mut Context::from_waker(&waker))
        }))
    }

    /// Ends the run, and returns its time.
    pub(super) fn end(&self, execution_time: &ExecutionTime) -> Duration {
        let processor = execution_time.of_finished_polls();
        self.rerun.idle_time().saturating_sub(self.idle_before) + processor
    }
}

impl Wake for GuestWaker {
    fn wake(self: Arc<Self>) {
        let Some(run) = self.0.upgrade() else { return };
        run.runnable.lock().get_or_insert_with(|| run.rerun.wait());
        run.task.wake();
    }
}
