//! Cryptography, compression and collation for guests: the work behind `wit/primitives`.
//!
//! The algorithms come from libraries. This crate selects them at run time, and bounds their
//! parameters, because nothing can interrupt them. It has no clock and no source of entropy.

pub mod cipher;
pub mod collation;
pub mod compression;
mod error;
pub mod hash;
pub mod kdf;
pub mod keys;
pub mod signature;
#[cfg(test)]
mod tests;

pub use error::{Error, Result};

/// The generator for keys, salts and padding. The caller seeds it.
pub type Random = chacha20::ChaCha20Rng;
