//! What the next call of a method will probably need, judging by the last ones.
//!
//! These are estimates, so an update that is lost to a concurrent one does no harm.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

use tokio::task::yield_now;
use tokio::time::Instant;

use crate::fair_queue::{Flow, Step};

/// From this average on, a run costs much more than queueing or rejecting its call.
const COSTLY_US: u64 = 400;
/// A method counts as costly until some dozen runs have shown otherwise.
const INITIAL_US: u64 = 2 * COSTLY_US;
/// The most that one run counts, so that a few preempted threads do not make a method costly.
const SAMPLE_MAX: Duration = Duration::from_millis(2);
/// Each run replaces one part in this many of an estimate.
const DECAY_DIVISOR: u8 = 32;

/// The estimates for one method of one class.
#[derive(Debug)]
pub(crate) struct MethodProfile {
    /// The calls of a costly method that compute at the same time.
    pub(crate) processors_max: usize,
    /// The calls that have a processor or wait for one.
    contenders: AtomicUsize,
    /// The moving average of the time for which a call keeps its processor.
    occupied_us: AtomicU64,
    /// The moving average of the time from the start of a run to its first wait or its end.
    computing_us: AtomicU64,
    /// The decaying maximum of the memory of a run.
    bytes: AtomicUsize,
}

/// The right of a call to compute.
pub(crate) struct Processor<'p> {
    profile: &'p MethodProfile,
    step: Option<Step>,
    /// See [`Self::occupy`].
    since: Option<Instant>,
}

impl Processor<'_> {
    /// Notes that the call keeps the processor, and is not shed.
    pub(crate) fn occupy(&mut self, now: Instant) {
        self.since = Some(now);
    }

    /// Notes the processor time of the call so far, which its flow pays for.
    pub(crate) fn set_cost(&mut self, cost: Duration) {
        if let Some(step) = &mut self.step {
            step.cost = cost;
        }
    }
}

impl Drop for Processor<'_> {
    fn drop(&mut self) {
        self.profile.contenders.fetch_sub(1, Relaxed);
        if let Some(since) = self.since {
            add_sample(&self.profile.occupied_us, since.elapsed());
        }
    }
}

impl MethodProfile {
    pub(super) fn new(processors: usize, bytes: usize) -> Self {
        Self {
            processors_max: processors,
            contenders: AtomicUsize::new(0),
            occupied_us: AtomicU64::new(0),
            computing_us: AtomicU64::new(INITIAL_US),
            bytes: AtomicUsize::new(bytes),
        }
    }

    /// Whether a call should wait for a [`Processor`].
    pub(crate) fn is_costly(&self) -> bool {
        self.computing_us.load(Relaxed) >= COSTLY_US
    }

    /// Notes for how long a run has computed before its first wait or its end.
    pub(crate) fn record_computing(&self, time: Duration) {
        add_sample(&self.computing_us, time.min(SAMPLE_MAX));
    }

    /// Waits until the fair queue gives `flow` a processor.
    pub(crate) async fn processor(&self, flow: Flow) -> Processor<'_> {
        self.contenders.fetch_add(1, Relaxed);
        let mut processor = Processor {
            profile: self,
            step: None,
            since: None,
        };
        // The thread first serves other requests. Otherwise a call that ends within one poll would
        // always find a processor, and the queue would form in the sockets, where it is not seen.
        if self.is_costly() {
            yield_now().await;
        }
        processor.step = Some(flow.step().await);
        processor
    }

    /// For how long [`Self::processor`] would wait now.
    pub(super) fn expected_delay(&self) -> Duration {
        let rounds = self.contenders.load(Relaxed) / self.processors_max;
        Duration::from_micros(self.occupied_us.load(Relaxed) * rounds as u64)
    }

    /// The memory to reserve for a run.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Notes that a run needs this much memory now.
    pub(crate) fn record_bytes(&self, bytes: usize) {
        if bytes > self.bytes() {
            self.bytes.store(bytes, Relaxed);
        }
    }

    /// Lowers the estimate of the memory. A run that needs more raises it again.
    pub(crate) fn decay_bytes(&self) {
        let bytes = self.bytes();
        let lower = bytes - bytes / usize::from(DECAY_DIVISOR);
        self.bytes.store(lower, Relaxed);
    }
}

fn add_sample(average_us: &AtomicU64, sample: Duration) {
    let parts = u64::from(DECAY_DIVISOR);
    let sum = average_us.load(Relaxed) * (parts - 1) + sample.as_micros() as u64;
    average_us.store(sum / parts, Relaxed);
}
