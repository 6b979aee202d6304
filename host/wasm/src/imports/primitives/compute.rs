//! Runs machine code for a guest, within the limits of its call.
//!
//! The engine cannot interrupt such code. So only work that is much shorter than a time slice runs
//! on the thread of the guest.

use chacha20::rand_core::SeedableRng as _;
use oprc_primitives::{Error, Random};
use oprc_types::limits::KIB;
use wasmtime_wasi::p2::bindings::random::random::Host as _;

use crate::imports::bindings::primitives::oprc::primitives::types::{self, ErrorCode};
use crate::instance::StoreData;

/// The slowest hash needs about 0.1 ms for this input, which is what a change of threads costs.
const INLINE_BYTES_MAX: usize = 32 * KIB;

/// The result of an import. The outer one fails if the call ends the turn.
pub(super) type Reply<T> = wasmtime::Result<Result<T, types::Error>>;

/// The size of some work. Both variants have the bytes of memory that it occupies.
#[derive(Clone, Copy)]
pub(super) enum Cost {
    /// Its time is proportional to these bytes.
    Linear(usize),
    /// It can take long even for a small input.
    High(usize),
}

impl types::Host for StoreData {}

impl From<Error> for types::Error {
    fn from(error: Error) -> Self {
        let (code, message) = match error {
            Error::Unsupported(message) => (ErrorCode::Unsupported, message),
            Error::TooLarge(message) => (ErrorCode::TooLarge, message),
            Error::InvalidKey(message) => (ErrorCode::InvalidKey, message),
            Error::InvalidData(message) => (ErrorCode::InvalidData, message),
        };
        Self { code, message }
    }
}

impl StoreData {
    /// Runs `work`. Ends the turn with `cpu-limit` if it has used up the time of the call, and with
    /// `overloaded` if the class has no memory for it.
    pub(super) async fn compute<T: Send + 'static>(
        &mut self,
        cost: Cost,
        work: impl FnOnce() -> Result<T, Error> + Send + 'static,
    ) -> Reply<T> {
        let bytes = match cost {
            Cost::Linear(..=INLINE_BYTES_MAX) => return Ok(work().map_err(Into::into)),
            Cost::Linear(bytes) | Cost::High(bytes) => bytes,
        };

        let (result, _) = self.run_native(bytes, work).await?;
        Ok(result.map_err(Into::into))
    }

    /// Ends the turn with `cpu-limit` unless it has the time for `count` times the work of
    /// `sample`, which occupies `bytes`. A key derivation cannot be stopped once it has begun.
    pub(super) async fn check_time_for(
        &mut self,
        count: u32,
        bytes: usize,
        sample: impl FnOnce() + Send + 'static,
    ) -> wasmtime::Result<()> {
        let ((), time) = self.run_native(bytes, sample).await?;
        Ok(self.execution_time.check_ahead(time * count, &self.call)?)
    }

    /// Returns a generator that is seeded by that of the guest, which a replay repeats.
    pub(super) fn seeded_random(&mut self) -> wasmtime::Result<Random> {
        let seed = self.get_random_bytes(32)?;
        Ok(Random::from_seed(seed.as_slice().try_into()?))
    }
}
