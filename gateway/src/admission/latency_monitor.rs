//! Measures the latency of calls, and keeps the adaptive limit that follows from it.
//!
//! The latency is the time from sending a request to a host until its response. It does not include slow
//! clients. Waits for asynchronous results and event streams are not measured. Of concurrent calls on one
//! object, only the first is measured: the others wait in the object's mailbox, which says nothing about the
//! load of the host.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU32, AtomicU64, AtomicUsize, Ordering};

use oprc_types::wire::Op;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::adaptive_limit::{AdaptiveLimit, HostLoad, OverloadCheck};

/// Objects are distinguished by a hash with this many values. A collision only means that fewer calls are
/// measured.
const OBJECT_SLOTS: usize = 4_096;
/// A minimum latency is valid for this time, and up to twice as long.
const MIN_LATENCY_PERIOD_MS: u64 = 30_000;
/// Methods whose minimum latency is stored. Others are not measured until the next period.
const METHODS_MAX: usize = 4_096;
/// If no response has ended a window by this time after its end, the next call does.
const OVERDUE_MS: u64 = 1_000;

/// Measures calls, and limits how many may be in progress.
pub(crate) struct LatencyMonitor {
    start: Instant,
    hasher: RandomState,
    /// Calls in progress on the objects of each slot.
    object_calls: Box<[AtomicU32]>,
    state: Mutex<MonitorState>,
    /// Copy of the limit in `state`, for reading without the lock.
    limit: AtomicUsize,
    /// Copy of the end of the window in `state`.
    window_end_ms: AtomicU64,
    /// Maximum of concurrent calls in the current window.
    peak: AtomicUsize,
}

struct MonitorState {
    limit: AdaptiveLimit,
    min_latencies: MinLatencies,
}

/// A call in progress. Without a method it is not measured, but only counted for its object.
pub(crate) struct LatencySample<'a> {
    monitor: &'a LatencyMonitor,
    /// Hash of class and method.
    method: Option<u64>,
    object_calls: Option<&'a AtomicU32>,
    start: Instant,
}

impl Drop for LatencySample<'_> {
    fn drop(&mut self) {
        if let Some(object_calls) = self.object_calls {
            object_calls.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl LatencyMonitor {
    pub(super) fn new(calls_max: usize, calls_min: usize, queue_delay_us: u64) -> Self {
        let limit = AdaptiveLimit::new(calls_max, calls_min, queue_delay_us);
        Self {
            start: Instant::now(),
            hasher: RandomState::new(),
            object_calls: (0..OBJECT_SLOTS).map(|_| AtomicU32::new(0)).collect(),
            limit: AtomicUsize::new(limit.limit()),
            window_end_ms: AtomicU64::new(limit.window_end_ms()),
            peak: AtomicUsize::new(0),
            state: Mutex::new(MonitorState {
                limit,
                min_latencies: MinLatencies::default(),
            }),
        }
    }

    /// Milliseconds since start.
    pub(super) fn now_ms(&self) -> u64 {
        self.start.elapsed().as_millis() as u64
    }

    /// The present limit of concurrent calls.
    pub(crate) fn limit(&self) -> usize {
        self.limit.load(Ordering::Relaxed)
    }

    /// Sets the limit until a response ends the window.
    #[cfg(test)]
    pub(super) fn set_limit(&self, limit: usize) {
        self.limit.store(limit, Ordering::Relaxed);
        // otherwise a call on a slow machine would end the window
        self.window_end_ms
            .store(u64::MAX - OVERDUE_MS, Ordering::Relaxed);
    }

    /// Records that `calls` are in progress.
    pub(super) fn record_concurrency(&self, calls: usize, now_ms: u64) {
        self.peak.fetch_max(calls, Ordering::Relaxed);
        // normally a response ends the window; without responses the limit would never change
        if now_ms > self.window_end_ms.load(Ordering::Relaxed) + OVERDUE_MS {
            let mut state = self.state.lock();
            if self.end_window(&mut state, now_ms).is_some() {
                // the samples are too old to matter, so they must not keep the limit low either
                state.limit.finish_check(HostLoad::Responsive, now_ms);
                self.limit.store(state.limit.limit(), Ordering::Relaxed);
            }
        }
    }

    /// Starts to measure a request to a host, if it is a call or another operation on objects.
    pub(crate) fn begin(&self, op: &Op) -> LatencySample<'_> {
        let (class, object, method) = match op {
            Op::Invoke(invoke) => (
                &invoke.class,
                invoke.object.as_ref(),
                invoke.method.as_str(),
            ),
            Op::ReadObject(read) => (&read.class, None, "read object"),
            Op::WriteObject(write) => (&write.class, Some(&write.object), "write object"),
            Op::ReadField(read) => (&read.class, None, "read field"),
            _ => {
                return LatencySample {
                    monitor: self,
                    method: None,
                    object_calls: None,
                    start: Instant::now(),
                };
            }
        };
        let slot = |object| self.hasher.hash_one((class, object)) as usize % OBJECT_SLOTS;
        let object_calls = object.map(|object| &self.object_calls[slot(object)]);
        let is_first = object_calls.is_none_or(|calls| calls.fetch_add(1, Ordering::Relaxed) == 0);
        let method = is_first.then(|| self.hasher.hash_one((class, method)));
        LatencySample {
            monitor: self,
            method,
            object_calls,
            start: Instant::now(),
        }
    }

    /// Ends a check for overload.
    pub(crate) fn finish_check(&self, check: OverloadCheck, load: HostLoad) {
        let mut state = self.state.lock();
        let before = state.limit.limit();
        state.limit.finish_check(load, self.now_ms());
        let after = state.limit.limit();
        if after < before {
            tracing::debug!(
                before,
                after,
                late_us = check.late_us,
                "lowered the limit of calls"
            );
        }
        self.limit.store(after, Ordering::Relaxed);
    }

    fn end_window(&self, state: &mut MonitorState, now_ms: u64) -> Option<OverloadCheck> {
        if now_ms < state.limit.window_end_ms() {
            return None;
        }
        let peak = self.peak.load(Ordering::Relaxed);
        let check = state.limit.end_window(now_ms, peak);
        if state.limit.window_end_ms() > now_ms {
            self.peak.store(0, Ordering::Relaxed);
        }
        self.limit.store(state.limit.limit(), Ordering::Relaxed);
        self.window_end_ms
            .store(state.limit.window_end_ms(), Ordering::Relaxed);
        check
    }
}

impl LatencySample<'_> {
    /// Records the response. If this returns a check, ping the host and pass the result to
    /// [`LatencyMonitor::finish_check`].
    pub(crate) fn succeeded(self) -> Option<OverloadCheck> {
        self.record(MinLatencies::record)
    }

    /// Records that the deadline passed or the host was overloaded. The time so far counts as the latency,
    /// but not as a minimum: a short deadline says nothing about the speed of a method.
    pub(crate) fn timed_out(self) -> Option<OverloadCheck> {
        self.record(|min_latencies, method, _, _| min_latencies.get(method))
    }

    /// `min_latency` returns the minimum latency of the method, given its hash, this latency and the time.
    fn record(
        self,
        min_latency: impl Fn(&mut MinLatencies, u64, u64, u64) -> Option<u64>,
    ) -> Option<OverloadCheck> {
        let method = self.method?;
        let latency_us = (self.start.elapsed().as_micros() as u64).max(1);
        let now_ms = self.monitor.now_ms();
        let mut state = self.monitor.state.lock();
        if let Some(min_latency_us) =
            min_latency(&mut state.min_latencies, method, latency_us, now_ms)
        {
            state.limit.record(latency_us, min_latency_us);
        }
        self.monitor.end_window(&mut state, now_ms)
    }
}

/// The minimum latencies of methods, in microseconds, in the current and the previous period.
#[derive(Default)]
struct MinLatencies {
    period_start_ms: u64,
    current: HashMap<u64, u64>,
    previous: HashMap<u64, u64>,
}

impl MinLatencies {
    /// Records a latency, and returns the minimum of the method; `None` if there is no space for another
    /// method.
    fn record(&mut self, method: u64, latency_us: u64, now_ms: u64) -> Option<u64> {
        if now_ms >= self.period_start_ms + MIN_LATENCY_PERIOD_MS {
            self.period_start_ms = now_ms;
            self.previous = std::mem::take(&mut self.current);
        }
        if self.current.len() >= METHODS_MAX && !self.current.contains_key(&method) {
            return None;
        }
        let min_us = self.current.entry(method).or_insert(latency_us);
        *min_us = latency_us.min(*min_us);
        self.get(method)
    }

    /// The minimum latency of a method, if known.
    fn get(&self, method: u64) -> Option<u64> {
        [&self.current, &self.previous]
            .into_iter()
            .filter_map(|period| period.get(&method))
            .min()
            .copied()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use oprc_types::wire::Invoke;

    fn call(object: Option<&str>) -> Op {
        let object = object.map(str::to_owned);
        Op::Invoke(Invoke {
            class: "A".to_owned(),
            object,
            method: "m".to_owned(),
            ..Invoke::default()
        })
    }

    #[test]
    fn only_the_first_concurrent_call_on_an_object_is_measured() {
        let monitor = LatencyMonitor::new(10, 4, 4_000);
        let first = monitor.begin(&call(Some("a")));
        assert!(first.method.is_some());
        assert!(monitor.begin(&call(Some("a"))).method.is_none());
        drop(first);
        assert!(monitor.begin(&call(Some("a"))).method.is_some());
        // functions do not wait for each other
        let function = monitor.begin(&call(None));
        assert!(function.method.is_some() && monitor.begin(&call(None)).method.is_some());
        assert!(
            monitor
                .object_calls
                .iter()
                .all(|calls| calls.load(Ordering::Relaxed) == 0)
        );
    }

    /// If all slow calls time out, the remaining ones look as fast as ever.
    #[test]
    fn calls_that_time_out_count_as_late() {
        let monitor = LatencyMonitor::new(100, 4, 4_000);
        let begin = |count| {
            (0..count)
                .map(|_| monitor.begin(&call(None)))
                .collect::<Vec<_>>()
        };
        let wait = |ms| std::thread::sleep(Duration::from_millis(ms));
        let first = begin(10);
        wait(300);
        let check = first.into_iter().find_map(LatencySample::timed_out);
        assert_eq!(check, None, "the minimum latency is unknown");
        for _ in 0..20 {
            let one = begin(1);
            wait(1);
            assert_eq!(one.into_iter().find_map(LatencySample::succeeded), None);
        }
        let min_latency_us = || {
            monitor
                .state
                .lock()
                .min_latencies
                .current
                .values()
                .copied()
                .min()
                .unwrap()
        };
        let before = min_latency_us();
        monitor.record_concurrency(20, monitor.now_ms());
        let late = begin(10);
        let later = begin(10);
        wait(300);
        for sample in late {
            sample.timed_out(); // the first one ends the window with the successful calls
        }
        wait(150);
        let check = later.into_iter().find_map(LatencySample::timed_out);
        assert!(
            check.is_some_and(|check| check.late_us > 100_000),
            "{check:?}"
        );
        assert_eq!(
            min_latency_us(),
            before,
            "a timeout is not a minimum latency"
        );
    }

    /// A caller can time its calls so that no response ends a window, and no ping follows.
    #[test]
    fn overdue_late_window_raises_the_limit() {
        let monitor = LatencyMonitor::new(100, 4, 4_000);
        {
            let limit = &mut monitor.state.lock().limit;
            for _ in 0..8 {
                limit.record(1_000_000, 1_000);
            }
            assert!(limit.end_window(100, 1).is_some());
            limit.finish_check(HostLoad::Overloaded, 100);
            assert_eq!(limit.limit(), 4);
            for _ in 0..3 {
                limit.record(1_000_000, 1_000);
            }
        }
        monitor.record_concurrency(1, 5_000);
        assert_eq!(monitor.limit(), 100);
    }

    #[test]
    fn min_latency_expires_after_two_periods() {
        let mut latencies = MinLatencies::default();
        assert_eq!(latencies.record(1, 500, 0), Some(500));
        assert_eq!(latencies.record(1, 900, 0), Some(500));
        assert_eq!(latencies.record(2, 900, 0), Some(900));
        assert_eq!(latencies.record(1, 900, MIN_LATENCY_PERIOD_MS), Some(500));
        assert_eq!(
            latencies.record(1, 800, 2 * MIN_LATENCY_PERIOD_MS),
            Some(800)
        );
    }

    #[test]
    fn methods_beyond_the_maximum_are_not_recorded() {
        let mut latencies = MinLatencies::default();
        for method in 0..METHODS_MAX as u64 {
            assert!(latencies.record(method, 1, 0).is_some());
        }
        assert_eq!(latencies.record(u64::MAX, 1, 0), None);
        assert!(latencies.record(0, 1, 0).is_some());
        assert!(
            latencies
                .record(u64::MAX, 1, MIN_LATENCY_PERIOD_MS)
                .is_some()
        );
    }
}
