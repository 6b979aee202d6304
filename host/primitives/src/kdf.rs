//! Derives keys from other keys and from passwords. All lengths are in bytes.

use std::hint::black_box;

use hkdf::SimpleHkdf;
use hmac::digest::Digest as _;
use hmac::{Hmac, SimpleHmac};
use sha2::{Sha256, Sha512};

use crate::error::{Result, check_limit, invalid_data, invalid_key};
use crate::hash::with_hash;

const OUTPUT_BYTES_MAX: usize = 64 * 1024;
/// A salt is hashed again for each block of the output.
const SALT_BYTES_MAX: usize = 16 * 1024;
/// The iterations of PBKDF2, and the `n` of scrypt, in a sample of a few milliseconds at most.
const SAMPLE_ROUNDS: u32 = 1024;
/// The `r` of scrypt in a sample.
const SAMPLE_BLOCK_SIZE: u32 = 8;
/// A few seconds, and several times what OWASP recommends.
const PBKDF2_ROUNDS_MAX: usize = 5_000_000;
/// The same for `n * r * p`.
const SCRYPT_COST_MAX: usize = 1 << 22;
/// The limit on `r * p`, which decides how often the salt is hashed.
const SCRYPT_BLOCKS_MAX: usize = 1024;

/// HKDF of RFC 5869.
pub fn hkdf(hash: &str, key: &[u8], salt: &[u8], info: &[u8], length: u32) -> Result<Vec<u8>> {
    check_limit("the length of the info", info.len(), SALT_BYTES_MAX)?;
    let mut output = checked_output(salt, length)?;

    with_hash!(hash, H => SimpleHkdf::<H>::new(Some(salt), key).expand(info, &mut output))
        .map_err(|_| invalid_data("HKDF derives at most 255 times the length of its hash"))?;
    Ok(output)
}

/// PBKDF2 of RFC 8018, with HMAC.
pub fn pbkdf2(
    hash: &str,
    password: &[u8],
    salt: &[u8],
    iterations: u32,
    length: u32,
) -> Result<Vec<u8>> {
    if iterations == 0 {
        return Err(invalid_data("PBKDF2 needs at least 1 iteration"));
    }
    let mut output = checked_output(salt, length)?;
    let blocks = pbkdf2_blocks(hash, length)?;
    let what = "the number of iterations for all blocks of PBKDF2";
    check_limit(what, blocks * iterations as usize, PBKDF2_ROUNDS_MAX)?;

    // `Hmac` saves a third of the work, but does not accept all hashes.
    let derive = match hash {
        "sha256" => pbkdf2::pbkdf2::<Hmac<Sha256>>,
        "sha512" => pbkdf2::pbkdf2::<Hmac<Sha512>>,
        _ => with_hash!(hash, H => pbkdf2::pbkdf2::<SimpleHmac<H>>),
    };
    derive(password, salt, iterations, &mut output).map_err(invalid_key)?;
    Ok(output)
}

/// How many times the work of [`pbkdf2_sample`] a derivation takes; 0 if it exceeds the limits, and
/// so fails at once.
pub fn pbkdf2_samples(hash: &str, iterations: u32, length: u32) -> Result<u32> {
    let rounds = pbkdf2_blocks(hash, length)? * iterations as usize;
    let is_allowed = rounds <= PBKDF2_ROUNDS_MAX && length as usize <= OUTPUT_BYTES_MAX;
    Ok(if is_allowed {
        rounds as u32 / SAMPLE_ROUNDS
    } else {
        0
    })
}

/// Does a small, fixed part of a derivation, whose time predicts that of the whole.
pub fn pbkdf2_sample(hash: &str) {
    drop(black_box(pbkdf2(hash, b"", b"", SAMPLE_ROUNDS, 1)));
}

fn pbkdf2_blocks(hash: &str, length: u32) -> Result<usize> {
    Ok((length as usize).div_ceil(with_hash!(hash, H => H::output_size())))
}

/// The checked parameters of scrypt, from RFC 7914.
pub struct Scrypt(scrypt::Params);

impl Scrypt {
    /// Checks the cost `n`, the block size `r` and the parallelization `p`.
    pub fn new(n: u32, r: u32, p: u32) -> Result<Self> {
        let invalid = || invalid_data("N of scrypt must be a power of 2 above 1, r and p positive");
        if n < 2 || !n.is_power_of_two() {
            return Err(invalid());
        }
        let blocks = r as usize * p as usize;
        check_limit("r * p of scrypt", blocks, SCRYPT_BLOCKS_MAX)?;
        check_limit("N * r * p of scrypt", n as usize * blocks, SCRYPT_COST_MAX)?;

        scrypt::Params::new(n.ilog2() as u8, r, p)
            .map(Self)
            .map_err(|_| invalid())
    }

    /// The memory that [`Self::derive`] needs.
    pub fn memory_bytes(&self) -> usize {
        128 * self.0.r() as usize * (self.0.n() as usize + self.0.p() as usize)
    }

    /// How many times the work of [`Self::sample`] a derivation takes at least.
    pub fn samples(&self) -> u32 {
        let cost = self.0.n() as usize * self.0.r() as usize * self.0.p() as usize;
        cost as u32 / (SAMPLE_ROUNDS * SAMPLE_BLOCK_SIZE)
    }

    /// Does a small, fixed part of a derivation, whose time predicts that of the whole.
    pub fn sample() {
        let small = Self::new(SAMPLE_ROUNDS, SAMPLE_BLOCK_SIZE, 1);
        drop(black_box(small.and_then(|small| small.derive(b"", b"", 1))));
    }

    /// Derives a key.
    pub fn derive(&self, password: &[u8], salt: &[u8], length: u32) -> Result<Vec<u8>> {
        let mut output = checked_output(salt, length)?;
        if length > 0 {
            scrypt::scrypt(password, salt, &self.0, &mut output).map_err(invalid_data)?;
        }
        Ok(output)
    }
}

fn checked_output(salt: &[u8], length: u32) -> Result<Vec<u8>> {
    check_limit("the length of the salt", salt.len(), SALT_BYTES_MAX)?;
    check_limit(
        "the length of the derived key",
        length as usize,
        OUTPUT_BYTES_MAX,
    )?;
    Ok(vec![0; length as usize])
}
