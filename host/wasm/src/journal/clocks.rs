//! The clocks that guests read through WASI.

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use oprc_types::clock;
use wasmtime_wasi::{HostMonotonicClock, HostWallClock};

use super::clock_readings::ClockReadings;
use super::clock_use::ClockUse;
use super::turn_journal::{Clock, Journal};

/// The resolution of both clocks, which is that of Linux.
const RESOLUTION_NS: u64 = 1;

/// The system's time.
pub(crate) struct WallClock(pub Arc<Journal>, pub Option<ClockReadings>);

/// The same for a run without a journal. That of a live method notes each reading.
pub(crate) struct UnrecordedClock(pub Option<ClockUse>, pub Option<ClockReadings>);

/// Time since the turn began.
pub(crate) struct MonotonicClock {
    journal: Arc<Journal>,
    started: Instant,
    /// A run that repeats an earlier one has used less time than that one. This is added from its
    /// first own reading on, so that its clock does not go back.
    ahead: OnceLock<u64>,
}

impl MonotonicClock {
    pub(crate) fn new(journal: Arc<Journal>) -> Self {
        Self {
            journal,
            started: Instant::now(),
            ahead: OnceLock::new(),
        }
    }
}

impl HostWallClock for WallClock {
    fn resolution(&self) -> Duration {
        Duration::from_nanos(RESOLUTION_NS)
    }

    fn now(&self) -> Duration {
        let now = || system_time().as_nanos() as u64;
        let time = Duration::from_nanos(self.0.read_clock(Clock::Wall, now));
        self.1.as_ref().inspect(|readings| readings.add(time));
        time
    }
}

impl HostWallClock for UnrecordedClock {
    fn resolution(&self) -> Duration {
        Duration::from_nanos(RESOLUTION_NS)
    }

    fn now(&self) -> Duration {
        self.0.as_ref().inspect(|clock| clock.note());
        let time = system_time();
        self.1.as_ref().inspect(|readings| readings.add(time));
        time
    }
}

fn system_time() -> Duration {
    let time = SystemTime::now().duration_since(UNIX_EPOCH);
    time.unwrap_or_default() + Duration::from_millis(clock::advanced_ms())
}

impl HostMonotonicClock for MonotonicClock {
    fn resolution(&self) -> u64 {
        RESOLUTION_NS
    }

    fn now(&self) -> u64 {
        let last = self
            .journal
            .last_reading(Clock::Monotonic)
            .unwrap_or_default();
        self.journal.read_clock(Clock::Monotonic, || {
            let elapsed = self.started.elapsed().as_nanos() as u64;
            elapsed + self.ahead.get_or_init(|| last.saturating_sub(elapsed))
        })
    }
}
