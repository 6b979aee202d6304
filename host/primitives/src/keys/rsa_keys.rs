//! Keys of RSA.

use std::ops::RangeInclusive;

use rsa::pkcs1::{DecodeRsaPrivateKey as _, DecodeRsaPublicKey as _};
use rsa::pkcs8::DecodePublicKey as _;
use rsa::{PrivateKey, PublicKey};

use super::key::{Key, KeyType, unwrapped_private};
use crate::Random;
use crate::error::{Error, Result, check_limit, invalid_key};

/// The search for larger primes can take minutes.
const GENERATED_BITS: RangeInclusive<u32> = 1024..=4096;
/// Enough for 8,192 bits, which is the library's limit on public keys.
const PRIVATE_BYTES_MAX: usize = 5 * 1024;

pub(crate) fn public(spki: &[u8]) -> Result<PublicKey> {
    KeyType::of_public(spki)?.must_be(KeyType::Rsa)?;
    PublicKey::from_public_key_der(spki).map_err(invalid_key)
}

pub(crate) fn private(pkcs8: &[u8]) -> Result<PrivateKey> {
    KeyType::of_private(pkcs8)?.must_be(KeyType::Rsa)?;
    parse_private(unwrapped_private(pkcs8)?)
}

fn parse_private(pkcs1: &[u8]) -> Result<PrivateKey> {
    check_limit(
        "the length of the private key",
        pkcs1.len(),
        PRIVATE_BYTES_MAX,
    )?;
    PrivateKey::from_pkcs1_der(pkcs1).map_err(invalid_key)
}

pub(super) fn import_public(pkcs1: &[u8]) -> Result<Key> {
    Key::from_public(
        KeyType::Rsa,
        &PublicKey::from_pkcs1_der(pkcs1).map_err(invalid_key)?,
    )
}

pub(super) fn import_private(pkcs1: &[u8]) -> Result<Key> {
    pair(&parse_private(pkcs1)?)
}

pub(super) fn generate(bits: u32, random: &mut Random) -> Result<Key> {
    if !GENERATED_BITS.contains(&bits) {
        let message = format!("a new key of RSA must have 1024 to 4096 bits, not {bits}");
        return Err(Error::Unsupported(message));
    }
    pair(&PrivateKey::new(random, bits as usize).map_err(invalid_key)?)
}

fn pair(private: &PrivateKey) -> Result<Key> {
    Key::from_public(KeyType::Rsa, private.as_public_key())?.with_private(private)
}
