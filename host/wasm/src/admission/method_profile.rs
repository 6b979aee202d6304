//! What the next call of a method will probably need, judging by the last ones.
//!
//! These are estimates, so an update that is lost to a concurrent one does no harm.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::time::Duration;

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
    /// The moving average of the time from the start of a run to its first wait or its end.
    computing_us: AtomicU64,
    /// The decaying maximum of the memory of a run.
    bytes: AtomicUsize,
}

impl MethodProfile {
    pub(super) fn new(processors: usize, bytes: usize) -> Self {
        Self {
            processors_max: processors,
            computing_us: AtomicU64::new(INITIAL_US),
            bytes: AtomicUsize::new(bytes),
        }
    }

    /// Whether a call should wait for a processor, in the fair queue.
    pub(crate) fn is_costly(&self) -> bool {
        self.computing_us.load(Relaxed) >= COSTLY_US
    }

    /// Notes for how long a run has computed before its first wait or its end.
    pub(crate) fn record_computing(&self, time: Duration) {
        let parts = u64::from(DECAY_DIVISOR);
        let sample = time.min(SAMPLE_MAX).as_micros() as u64;
        let sum = self.computing_us.load(Relaxed) * (parts - 1) + sample;
        self.computing_us.store(sum / parts, Relaxed);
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
