//! Tests of the adaptive limit with a simulated host: workers with a queue, and callers that arrive at random
//! with a fixed seed.

use std::collections::VecDeque;

use super::adaptive_limit::{AdaptiveLimit, HostLoad, OverloadCheck, WINDOW_MS};
use crate::config::GatewayConfig;

const CALLS_MAX: usize = 1_024;
const SHORT_DELAY_US: u64 = 4_000;

/// A host whose workers need `work_us` for each call, in the order of arrival.
struct SimulatedHost {
    limit: AdaptiveLimit,
    /// When each worker becomes free.
    workers: Vec<u64>,
    work_us: u64,
    /// Arrival and end of each call in progress.
    in_progress: VecDeque<(u64, u64)>,
    peak: usize,
    /// The check in progress, and the time of its next ping.
    check: Option<(OverloadCheck, u64)>,
    pings_us: Vec<u64>,
    state: u64,
    latencies_us: Vec<u64>,
    rejected: usize,
}

impl SimulatedHost {
    fn new(workers: usize, work_us: u64) -> Self {
        Self {
            limit: AdaptiveLimit::new(CALLS_MAX, 4, SHORT_DELAY_US),
            workers: vec![0; workers],
            work_us,
            in_progress: VecDeque::new(),
            peak: 0,
            check: None,
            pings_us: Vec::new(),
            state: 7,
            latencies_us: Vec::new(),
            rejected: 0,
        }
    }

    /// Simulates `ms` in which calls arrive at random, `per_s` on average.
    fn run(&mut self, from_ms: u64, ms: u64, per_s: u64) {
        let mut now_us = from_ms * 1_000;
        while now_us < (from_ms + ms) * 1_000 {
            self.state = self
                .state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1);
            now_us += (self.state >> 33) % (2_000_000 / per_s).max(1);
            self.end_until(now_us);
            self.call(now_us);
        }
        self.end_until(now_us);
    }

    fn call(&mut self, now_us: u64) {
        if self.in_progress.len() >= self.limit.limit() {
            self.rejected += 1;
            return;
        }
        let worker = self.workers.iter_mut().min().expect("there are workers");
        *worker = now_us.max(*worker) + self.work_us;
        let end_us = *worker;
        let at = self.in_progress.partition_point(|(_, end)| *end <= end_us);
        self.in_progress.insert(at, (now_us, end_us));
        self.peak = self.peak.max(self.in_progress.len());
    }

    fn end_until(&mut self, now_us: u64) {
        while let Some(&(start_us, end_us)) =
            self.in_progress.front().filter(|(_, end)| *end <= now_us)
        {
            self.in_progress.pop_front();
            self.latencies_us.push(end_us - start_us);
            self.limit.record(end_us - start_us, self.work_us);
            let check = self.limit.end_window(end_us / 1_000, self.peak);
            if let Some(check) = check {
                self.check = Some((check, end_us));
                self.peak = 0;
            }
            self.ping_if_due(end_us);
        }
    }

    fn ping_if_due(&mut self, now_us: u64) {
        let Some((check, _)) = self.check.take_if(|(_, due_us)| *due_us <= now_us) else {
            return;
        };
        // a ping waits in the queue once
        let free_us = self.workers.iter().min().expect("there are workers");
        self.pings_us.push(free_us.saturating_sub(now_us));
        if let Some(load) = check.host_load(&self.pings_us) {
            self.limit.finish_check(load, now_us / 1_000);
            self.pings_us.clear();
        } else {
            self.check = Some((check, now_us + check.pause_us(self.state >> 33)));
        }
    }

    fn percentile(&mut self, fraction: f64) -> u64 {
        self.latencies_us.sort_unstable();
        #[allow(
            clippy::cast_precision_loss,
            clippy::cast_sign_loss,
            reason = "the index is below the length"
        )]
        let index = (self.latencies_us.len() as f64 * fraction) as usize;
        self.latencies_us[index]
    }

    fn reset_counts(&mut self) {
        self.latencies_us.clear();
        self.rejected = 0;
    }
}

/// At twice its capacity, the host keeps its throughput, and admitted calls do not wait.
#[test]
fn throughput_and_latency_hold_at_twice_the_capacity() {
    for (workers, work_us) in [(2, 300), (2, 2_000), (2, 20_000), (16, 1_000)] {
        let capacity = workers as u64 * 1_000_000 / work_us;
        let mut host = SimulatedHost::new(workers, work_us);
        host.run(0, 5_000, 2 * capacity);
        host.reset_counts();
        host.run(5_000, 30_000, 2 * capacity);
        let done = host.latencies_us.len() as u64;
        let p50 = host.percentile(0.5);
        let p99 = host.percentile(0.99);
        println!(
            "{workers} x {work_us} us: limit {}, {done} completed, p50 {p50}, p99 {p99}",
            host.limit.limit()
        );
        assert!(
            done * 100 >= 30 * capacity * 95,
            "{done} completed of {}",
            30 * capacity
        );
        assert!(
            p99 <= 2 * (work_us + work_us.max(SHORT_DELAY_US)),
            "p99 is {p99} us of {work_us}"
        );
        // the limit recovers after the overload
        host.run(35_000, 15_000, capacity / 2);
        host.reset_counts();
        host.run(50_000, 5_000, capacity / 2);
        assert_eq!((host.rejected, host.limit.limit()), (0, CALLS_MAX));
    }
}

/// The queue is longer with the default delay, so the limit learns later what its changes did.
#[test]
fn default_delay_bounds_the_latency_at_twice_the_capacity() {
    let delay_us = GatewayConfig::default().queue_delay_ms_max * 1_000;
    let mut host = SimulatedHost::new(2, 20_000);
    host.limit = AdaptiveLimit::new(CALLS_MAX, 4, delay_us);
    host.run(0, 30_000, 200);
    host.reset_counts();
    host.run(30_000, 30_000, 200);
    let done = host.latencies_us.len();
    assert!(done >= 2_850, "{done} completed of 3000");
    let p99 = host.percentile(0.99);
    assert!(p99 <= 3 * delay_us, "p99 is {p99} us");
}

#[test]
fn limit_falls_only_beyond_the_queue_delay() {
    for (latency_us, falls) in [(501_000, false), (501_001, true)] {
        let mut limit = AdaptiveLimit::new(CALLS_MAX, 4, 500_000);
        for _ in 0..100 {
            limit.record(latency_us, 1_000);
        }
        assert_eq!(limit.end_window(WINDOW_MS, CALLS_MAX).is_some(), falls);
    }
}

#[test]
fn no_call_is_rejected_below_the_capacity() {
    for (workers, work_us) in [(2, 300), (2, 2_000), (16, 1_000)] {
        let capacity = workers as u64 * 1_000_000 / work_us;
        let mut host = SimulatedHost::new(workers, work_us);
        host.run(0, 60_000, capacity * 7 / 10);
        assert_eq!(host.rejected, 0, "{workers} x {work_us} us");
    }
}

/// The duration of these calls depends on their arguments: from one millisecond to four seconds.
#[test]
fn slow_method_on_an_idle_host_does_not_lower_the_limit() {
    let mut limit = AdaptiveLimit::new(CALLS_MAX, 4, SHORT_DELAY_US);
    for window in 0..3_000_u64 {
        for _ in 0..20 {
            limit.record(4_000_000, 1_000);
        }
        let check = limit.end_window(window * WINDOW_MS, 500);
        if let Some(check) = check {
            limit.finish_check(check.host_load(&[800; 3]).unwrap(), window * WINDOW_MS);
        }
        assert_eq!(limit.limit(), CALLS_MAX);
    }
}

/// A few slow methods and many fast ones: only delays of the fast ones matter.
#[test]
fn limit_follows_the_majority_of_a_mixed_load() {
    let mut limit = AdaptiveLimit::new(CALLS_MAX, 4, SHORT_DELAY_US);
    let run_window = |limit: &mut AdaptiveLimit, window: u64, latency_us: u64| {
        for _ in 0..5 {
            limit.record(4_000_000 + latency_us, 4_000_000);
        }
        for _ in 0..50 {
            limit.record(latency_us, 1_000);
        }
        if let Some(check) = limit.end_window(window * WINDOW_MS, limit.limit()) {
            limit.finish_check(
                check.host_load(&[latency_us; 3]).unwrap(),
                window * WINDOW_MS,
            );
        }
    };
    for window in 1..100 {
        run_window(&mut limit, window, 2_000);
    }
    assert_eq!(limit.limit(), CALLS_MAX);
    for window in 100..150 {
        run_window(&mut limit, window, 100_000);
    }
    assert!(limit.limit() < 20, "{}", limit.limit());
    for window in 150..250 {
        run_window(&mut limit, window, 2_000);
    }
    assert_eq!(limit.limit(), CALLS_MAX);
}

/// Ends a window in which one caller has 40 concurrent calls that sleep for longer than the default delay.
fn end_late_window(limit: &mut AdaptiveLimit, now_ms: u64) -> OverloadCheck {
    for _ in 0..8 {
        limit.record(541_000, 1_000);
    }
    limit
        .end_window(now_ms, 40)
        .expect("each late window is checked")
}

#[test]
fn host_is_overloaded_only_if_no_ping_is_quick() {
    let check = end_late_window(&mut AdaptiveLimit::new(CALLS_MAX, 64, 500_000), WINDOW_MS);
    for (pings_us, expected) in [
        (&[49_999][..], Some(HostLoad::Responsive)),
        (&[50_000], None),
        (&[900_000, 900_000], None),
        (&[900_000, 49_999], Some(HostLoad::Intermittent)),
        (&[900_000, 900_000, 49_999], Some(HostLoad::Intermittent)),
        (&[53_999, 50_000, 50_000], Some(HostLoad::Busy)),
        (&[54_000, 50_000, 50_000], Some(HostLoad::Overloaded)),
    ] {
        assert_eq!(check.host_load(pings_us), expected, "{pings_us:?}");
    }
}

#[test]
fn pause_between_pings_is_bounded() {
    for (delay_us, random, pause_us) in [
        (500_000, 0, 250_000),
        (500_000, 250_000, 500_000),
        (500_000, 250_001, 250_000),
        (530_000, 250_000, 500_000),
        (0, u64::MAX, 0),
    ] {
        let check = end_late_window(&mut AdaptiveLimit::new(CALLS_MAX, 64, delay_us), WINDOW_MS);
        assert_eq!(check.pause_us(random), pause_us);
    }
}

/// The caller keeps all windows late, and delays the first ping of each check.
#[test]
fn late_calls_of_one_caller_do_not_keep_the_limit_low() {
    let mut limit = AdaptiveLimit::new(CALLS_MAX, 64, 500_000);
    end_late_window(&mut limit, WINDOW_MS);
    limit.finish_check(HostLoad::Overloaded, WINDOW_MS);
    assert_eq!(limit.limit(), 64);
    for now_ms in (500..=15_000).step_by(500) {
        let check = end_late_window(&mut limit, now_ms);
        limit.finish_check(check.host_load(&[100_000, 300]).unwrap(), now_ms + 400);
    }
    assert_eq!(limit.limit(), CALLS_MAX);
}

#[test]
fn quick_ping_after_a_slow_one_raises_the_limit_by_one_window() {
    for (pings_us, expected) in [(&[300][..], 166), (&[100_000, 300], 71)] {
        let mut limit = AdaptiveLimit::new(CALLS_MAX, 64, 500_000);
        end_late_window(&mut limit, WINDOW_MS);
        limit.finish_check(HostLoad::Overloaded, WINDOW_MS);
        let check = end_late_window(&mut limit, 2 * WINDOW_MS);
        limit.finish_check(check.host_load(pings_us).unwrap(), 11 * WINDOW_MS);
        assert_eq!(limit.limit(), expected, "{pings_us:?}");
    }
}

#[test]
fn few_samples_do_not_lower_the_limit() {
    let mut limit = AdaptiveLimit::new(CALLS_MAX, 4, SHORT_DELAY_US);
    limit.record(1_000_000, 1_000);
    limit.record(1_000_000, 1_000);
    assert_eq!(
        limit.end_window(WINDOW_MS, 10),
        None,
        "the window continues"
    );
    assert_eq!(
        limit.end_window(10 * WINDOW_MS, 10),
        None,
        "there are too few samples"
    );
    assert_eq!(limit.limit(), CALLS_MAX);
}
