//! How the random numbers of a guest follow from a seed. A later release may replay the turn or
//! workflow, so none of this may change.

use chacha20::ChaCha20Rng;
use chacha20::rand_core::SeedableRng as _;
use wasmtime::{Result, bail};
use wasmtime_wasi::WasiCtxBuilder;
use wasmtime_wasi::p2::bindings::random::random::Host as _;
use wasmtime_wasi::random::WasiRandomCtx;

/// Random bytes that one call of a guest may return.
pub(crate) const RANDOM_BYTES_MAX: u64 = 64 * 1024;

/// Derives all random numbers of a durable turn from its seed.
pub(crate) fn seed_random_numbers(wasi: &mut WasiCtxBuilder, seed: [u8; 32]) {
    // The seed of the guest's hash maps folds two halves together, so it does not reveal the secure
    // one.
    let other_seed = seed.map(|byte| !byte);
    let hash_seed = std::array::from_fn(|n| other_seed[n] ^ other_seed[n + 16]);
    wasi.secure_random(ChaCha20Rng::from_seed(seed))
        .insecure_random(ChaCha20Rng::from_seed(other_seed))
        .insecure_random_seed(u128::from_le_bytes(hash_seed));
}

/// Returns the next 64-bit numbers of the secure generator in little-endian order, cut to `length`
/// bytes. `wasmtime_wasi` does not specify how its own function turns numbers into bytes.
///
/// # Errors
/// `length` exceeds [`RANDOM_BYTES_MAX`].
pub(crate) fn random_bytes(generators: &mut WasiRandomCtx, length: u64) -> Result<Vec<u8>> {
    if length > RANDOM_BYTES_MAX {
        bail!("the guest asked for {length} random bytes at once; {RANDOM_BYTES_MAX} are allowed");
    }

    let mut bytes = vec![0; length as usize];
    for chunk in bytes.chunks_mut(size_of::<u64>()) {
        let number = generators.get_random_u64()?;
        chunk.copy_from_slice(&number.to_le_bytes()[..chunk.len()]);
    }
    Ok(bytes)
}

#[cfg(test)]
#[path = "random_numbers_tests.rs"]
mod tests;
