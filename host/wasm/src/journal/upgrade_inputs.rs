//! The time and the random numbers of a state migration, which are those of its dry run.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use wasmtime_wasi::{HostWallClock, WasiCtxBuilder};

use super::random_numbers::seed_random_numbers;

/// How far the wall clock advances with each reading, so that a loop that waits for a time ends.
const TICK: Duration = Duration::from_micros(1);

/// What determines the wall clock and the random numbers of an upgrade hook.
#[derive(Clone, Copy)]
pub struct UpgradeInputs {
    /// The first reading of the clock, in milliseconds since the Unix epoch.
    pub start_ms: u64,
    /// All random numbers are derived from this secret.
    pub seed: [u8; 32],
}

impl UpgradeInputs {
    /// Makes these inputs the source of a guest's wall clock and random numbers.
    pub(crate) fn install(self, wasi: &mut WasiCtxBuilder) {
        seed_random_numbers(wasi, self.seed);
        wasi.wall_clock(CountingClock {
            start: Duration::from_millis(self.start_ms),
            readings: AtomicU64::new(0),
        });
    }
}

/// A clock that advances only when it is read.
struct CountingClock {
    start: Duration,
    readings: AtomicU64,
}

impl HostWallClock for CountingClock {
    fn resolution(&self) -> Duration {
        TICK
    }

    fn now(&self) -> Duration {
        let readings = self.readings.fetch_add(1, Ordering::Relaxed);
        self.start + TICK.saturating_mul(u32::try_from(readings).unwrap_or(u32::MAX))
    }
}
