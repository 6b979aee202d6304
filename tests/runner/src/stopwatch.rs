//! Measures a part of the run, and how the machine has used its processors meanwhile.
//!
//! A part with idle processors gets shorter if other work runs beside it. Any other part gets
//! shorter only with less work.

use std::time::{Duration, Instant};
use std::{fmt, fs};

/// Its text is such as `12.5 s (processors: 3 % idle, 40 % low priority)`.
pub(crate) struct Stopwatch {
    start: Instant,
    ticks: Ticks,
}

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self {
            start: Instant::now(),
            ticks: Ticks::now(),
        }
    }

    pub(crate) fn elapsed(&self) -> Duration {
        self.start.elapsed()
    }
}

impl fmt::Display for Stopwatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.1} s", self.elapsed().as_secs_f64())?;

        let now = Ticks::now();
        let all = now.all.saturating_sub(self.ticks.all);
        if all == 0 {
            return Ok(());
        }
        let idle = 100 * now.idle.saturating_sub(self.ticks.idle) / all;
        let nice = 100 * now.nice.saturating_sub(self.ticks.nice) / all;
        write!(f, " (processors: {idle} % idle, {nice} % low priority)")
    }
}

/// The time of all processors since the machine started.
#[derive(Default)]
struct Ticks {
    all: u64,
    idle: u64,
    nice: u64,
}

impl Ticks {
    /// Reads the first line of `proc_stat(5)`. All counts are 0 if the system lacks it.
    fn now() -> Self {
        let text = fs::read_to_string("/proc/stat").unwrap_or_default();
        let words = text.split_whitespace().skip(1);
        let counts: Vec<u64> = words.map_while(|word| word.parse().ok()).collect();
        let [user, nice, system, idle, iowait, irq, softirq, steal, ..] = counts[..] else {
            return Self::default();
        };
        Self {
            all: user + nice + system + idle + iowait + irq + softirq + steal,
            idle: idle + iowait,
            nice,
        }
    }
}
