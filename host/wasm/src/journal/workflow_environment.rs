//! The clocks and random numbers of a workflow, which are the same in each of its replays.
//!
//! Nothing is recorded for a single reading. The time is that at which the last wait has ended, and
//! the random numbers are derived from the workflow's seed and that wait. So a change of the code
//! affects no values beyond the next wait. A replay skips the body of a local step, which therefore
//! has a generator of its own.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chacha20::ChaCha20Rng;
use chacha20::rand_core::{SeedableRng as _, TryRng};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use sha2::Digest as _;
use wasmtime_wasi::{HostMonotonicClock, HostWallClock, WasiCtxBuilder};

use super::turn_journal::hash_parts;

const RESOLUTION: Duration = Duration::from_millis(1);

/// What one turn of a workflow sees through WASI. Clones share it. Times are in milliseconds since
/// the Unix epoch.
#[derive(Clone)]
pub struct WorkflowEnvironment(Arc<Mutex<State>>);

struct State {
    seed: Bytes,
    started_ms: u64,
    /// For the code between steps.
    replayed: Sources,
    /// For the bodies of local steps.
    live: Sources,
    /// The calls of [`WorkflowEnvironment::enter`].
    entries: u64,
    is_in_step: bool,
    is_replaying: bool,
}

struct Sources {
    time_ms: u64,
    random: ChaCha20Rng,
}

impl Sources {
    fn of_turn(turn_seed: &[u8], now_ms: u64) -> Self {
        Self {
            time_ms: now_ms,
            random: ChaCha20Rng::from_seed(derive(turn_seed, "steps", 0)),
        }
    }
}

impl WorkflowEnvironment {
    /// `seed` and `started_ms` belong to the workflow, and the other two to this turn.
    pub fn new(seed: Bytes, started_ms: u64, turn_seed: &[u8], now_ms: u64) -> Self {
        Self(Arc::new(Mutex::new(State {
            replayed: Sources {
                time_ms: started_ms,
                random: ChaCha20Rng::from_seed(derive(&seed, "entry", 0)),
            },
            live: Sources::of_turn(turn_seed, now_ms),
            seed,
            started_ms,
            entries: 0,
            is_in_step: false,
            is_replaying: false,
        })))
    }

    /// Goes on in a later turn of the same instance. The arguments are those of [`Self::new`].
    pub fn begin_turn(&self, turn_seed: &[u8], now_ms: u64) {
        self.0.lock().live = Sources::of_turn(turn_seed, now_ms);
    }

    /// Makes the next random numbers independent of those that a runtime has used so far.
    pub fn enter(&self) {
        let mut state = self.0.lock();
        state.entries += 1;
        state.replayed.random = ChaCha20Rng::from_seed(derive(&state.seed, "entry", state.entries));
    }

    /// Goes on after the step with this number, which must not be passed twice.
    pub fn pass_wait(&self, step: u64, ended_ms: u64) {
        let mut state = self.0.lock();
        state.replayed = Sources {
            time_ms: state.replayed.time_ms.max(ended_ms),
            random: ChaCha20Rng::from_seed(derive(&state.seed, "wait", step)),
        };
    }

    /// Says whether the guest runs the body of a local step.
    pub fn set_in_step(&self, is_in_step: bool) {
        self.0.lock().is_in_step = is_in_step;
    }

    /// Says whether an earlier turn has come further than the guest is now.
    pub fn set_replaying(&self, is_replaying: bool) {
        self.0.lock().is_replaying = is_replaying;
    }

    /// Whether the guest repeats what an earlier turn has done.
    pub fn is_replaying(&self) -> bool {
        let state = self.0.lock();
        state.is_replaying && !state.is_in_step
    }

    /// Makes it the source of a guest's clocks and random numbers.
    pub(crate) fn install(&self, wasi: &mut WasiCtxBuilder) {
        let hash_seed = derive(&self.0.lock().seed, "hash maps", 0);
        wasi.secure_random(self.clone())
            .insecure_random(self.clone())
            .insecure_random_seed(u128::from_le_bytes(std::array::from_fn(|at| hash_seed[at])))
            .wall_clock(self.clone())
            .monotonic_clock(self.clone());
    }

    fn sources(&self) -> MappedMutexGuard<'_, Sources> {
        MutexGuard::map(self.0.lock(), |state| {
            if state.is_in_step {
                &mut state.live
            } else {
                &mut state.replayed
            }
        })
    }
}

/// Waiting workflows depend on the result, so it must not change.
fn derive(seed: &[u8], purpose: &str, number: u64) -> [u8; 32] {
    hash_parts(&[seed, purpose.as_bytes(), &number.to_le_bytes()])
        .finalize()
        .into()
}

impl TryRng for WorkflowEnvironment {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        self.sources().random.try_next_u32()
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        self.sources().random.try_next_u64()
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.sources().random.try_fill_bytes(bytes)
    }
}

impl HostWallClock for WorkflowEnvironment {
    fn resolution(&self) -> Duration {
        RESOLUTION
    }

    fn now(&self) -> Duration {
        Duration::from_millis(self.sources().time_ms)
    }
}

impl HostMonotonicClock for WorkflowEnvironment {
    fn resolution(&self) -> u64 {
        RESOLUTION.as_nanos() as u64
    }

    fn now(&self) -> u64 {
        let started = Duration::from_millis(self.0.lock().started_ms);
        HostWallClock::now(self).saturating_sub(started).as_nanos() as u64
    }
}
