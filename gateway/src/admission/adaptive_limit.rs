//! The adaptive limit of concurrent calls: as many as the cluster completes with an acceptable delay. Pure: time and
//! measurements are parameters.
//!
//! Each call is compared with the minimum latency of its method (`latency_monitor`). It is *late* if it took
//! more than twice as long, and longer by more than the permitted queue delay. If most calls of a
//! window are late, the limit falls in proportion to the delay (the gradient of Netflix's
//! concurrency-limits). Otherwise it grows by a tenth, up to its maximum. The window is that of `CoDel` (RFC
//! 8289), which showed that only a standing queue is harmful.
//!
//! A method that always takes four seconds is late only after eight. A method whose time depends on its
//! arguments may look late without any overload. Late calls alone therefore do not lower the limit: the
//! gateway first pings a host, which answers at once unless it is overloaded ([`OverloadCheck`]).
//!
//! A caller can make its own calls late, and so choose the time of the first ping. It cannot choose the times of the
//! further ones, and one quick ping raises the limit. So the limit stays low only while a host stays busy.

/// Minimum length of a window ...
pub(super) const WINDOW_MS: u64 = 100;
/// ... and the maximum, if there are fewer than [`SAMPLES_ENOUGH`].
const WINDOW_MS_MAX: u64 = 1_000;
/// Samples that are enough to end a window.
const SAMPLES_ENOUGH: u32 = 8;
/// With fewer samples, a window says nothing.
const SAMPLES_MIN: u32 = 3;
/// Bounds of the factor by which the limit falls after one window.
const DECREASE_FACTOR_MIN: f64 = 0.5;
const DECREASE_FACTOR_MAX: f64 = 0.9;
/// Factor by which the limit grows after one window, plus one.
const INCREASE_FACTOR: f64 = 1.1;
/// A ping passes fewer queues than a call. A host is overloaded if the ping takes this part of the delay.
const PING_DIVISOR: u64 = 10;
/// Pings of a check, if none is quick.
const PINGS_MAX: usize = 3;
/// The pause between two pings is at most the permitted queue delay, and at most this.
const PAUSE_US_MAX: u64 = 500_000;

/// The limit and the measurements of the current window.
#[derive(Debug)]
pub(super) struct AdaptiveLimit {
    max: f64,
    /// The limit never falls below this, so that calls continue if the latency has another cause.
    min: f64,
    /// Delay that always counts as acceptable.
    queue_delay_us: u64,
    limit: f64,
    window: Window,
    pending_check: Option<PendingCheck>,
}

/// A late window whose check is in progress.
#[derive(Debug)]
struct PendingCheck {
    window_start_ms: u64,
    /// New limit if the host turns out to be overloaded.
    lower_limit: f64,
}

#[derive(Debug, Default)]
struct Window {
    start_ms: u64,
    samples: u32,
    late: u32,
    /// Sum over the samples of acceptable latency / actual latency, at most 1 each.
    gradient: f64,
    /// Total delay of the late samples.
    late_us: u64,
}

/// Request to check whether a host is overloaded: calls were late by this time on average.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct OverloadCheck {
    pub(super) late_us: u64,
    queue_delay_us: u64,
}

/// What the pings of a check say about a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HostLoad {
    /// The first ping was quick, so there is no standing queue. The limit rises for the whole time of the check.
    Responsive,
    /// Only a later ping was quick, so the host was busy for a part of the check. The limit rises as after one window.
    Intermittent,
    /// No ping was quick, but the queue does not explain the delay of the calls. The limit stays.
    Busy,
    /// No ping was quick, and the queue explains the delay. The limit falls.
    Overloaded,
    /// A ping did not reach the host, which says nothing about any load. The limit stays.
    Unreachable,
}

impl OverloadCheck {
    /// Returns the result of the pings so far, or `None` if the check needs another one.
    pub(super) fn host_load(self, pings_us: &[u64]) -> Option<HostLoad> {
        let explains = |ping_us: u64, delay_us| ping_us.saturating_mul(PING_DIVISOR) >= delay_us;
        if !pings_us
            .iter()
            .all(|&ping_us| explains(ping_us, self.queue_delay_us))
        {
            Some(if pings_us.len() == 1 {
                HostLoad::Responsive
            } else {
                HostLoad::Intermittent
            })
        } else if pings_us.len() < PINGS_MAX {
            None
        } else if explains(pings_us[0], self.late_us) {
            Some(HostLoad::Overloaded)
        } else {
            Some(HostLoad::Busy)
        }
    }

    /// Returns the pause before a further ping. It depends on `random`, so that a caller cannot aim a long step at the ping.
    pub(super) fn pause_us(self, random: u64) -> u64 {
        let half_us = self.queue_delay_us.min(PAUSE_US_MAX) / 2;
        half_us + random % (half_us + 1)
    }
}

#[allow(clippy::cast_precision_loss, reason = "all numbers are below 2^52")]
impl AdaptiveLimit {
    pub(super) fn new(max: usize, min: usize, queue_delay_us: u64) -> Self {
        let max = max as f64;
        Self {
            max,
            min: max.min(min as f64),
            queue_delay_us,
            limit: max,
            window: Window::default(),
            pending_check: None,
        }
    }

    /// The limit of concurrent calls.
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "it is between 0 and a maximum that was a usize"
    )]
    pub(super) fn limit(&self) -> usize {
        self.limit as usize
    }

    /// Records the latency of a call, and the minimum latency of its method.
    pub(super) fn record(&mut self, latency_us: u64, min_latency_us: u64) {
        let acceptable_us = min_latency_us + min_latency_us.max(self.queue_delay_us);
        let window = &mut self.window;
        window.samples += 1;
        window.gradient += (acceptable_us as f64 / latency_us.max(1) as f64).min(1.0);
        if latency_us > acceptable_us {
            window.late += 1;
            window.late_us += latency_us - min_latency_us;
        }
    }

    /// Earliest time at which [`Self::end_window`] has an effect.
    pub(super) fn window_end_ms(&self) -> u64 {
        self.window.start_ms + WINDOW_MS
    }

    /// Ends the window if it is due. `peak` is the maximum of concurrent calls in the window. Raises the
    /// limit, or returns a check that has to end with [`Self::finish_check`].
    pub(super) fn end_window(&mut self, now_ms: u64, peak: usize) -> Option<OverloadCheck> {
        let age_ms = now_ms.saturating_sub(self.window.start_ms);
        let samples = self.window.samples;
        if age_ms < WINDOW_MS || (samples > 0 && samples < SAMPLES_ENOUGH && age_ms < WINDOW_MS_MAX)
        {
            return None;
        }
        let next_window = Window {
            start_ms: now_ms,
            ..Window::default()
        };
        let window = std::mem::replace(&mut self.window, next_window);
        if self.pending_check.is_some() {
            return None;
        }
        if samples >= SAMPLES_MIN && window.late * 2 > samples {
            let factor = (window.gradient / f64::from(samples))
                .clamp(DECREASE_FACTOR_MIN, DECREASE_FACTOR_MAX);
            // also at the minimum, because only a check can raise the limit while calls are late
            self.pending_check = Some(PendingCheck {
                window_start_ms: window.start_ms,
                lower_limit: (self.limit.min(peak as f64) * factor).max(self.min),
            });
            return Some(OverloadCheck {
                late_us: window.late_us / u64::from(window.late),
                queue_delay_us: self.queue_delay_us,
            });
        }
        self.raise(age_ms);
        None
    }

    /// Changes the limit according to the result of the check.
    pub(super) fn finish_check(&mut self, load: HostLoad, now_ms: u64) {
        let Some(check) = self.pending_check.take() else {
            return;
        };
        match load {
            HostLoad::Responsive => self.raise(now_ms.saturating_sub(check.window_start_ms)),
            HostLoad::Intermittent => self.raise(WINDOW_MS),
            HostLoad::Busy | HostLoad::Unreachable => {}
            HostLoad::Overloaded => self.limit = check.lower_limit,
        }
    }

    /// Raises the limit for each window that fits into `elapsed_ms`. So long windows and checks do not slow the recovery.
    fn raise(&mut self, elapsed_ms: u64) {
        let windows = i32::try_from(elapsed_ms / WINDOW_MS)
            .unwrap_or(i32::MAX)
            .min(100);
        self.limit = (self.limit * INCREASE_FACTOR.powi(windows) + 1.0).min(self.max);
    }
}
