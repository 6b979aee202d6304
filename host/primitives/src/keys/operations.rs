//! Generation and agreement for all types of keys.

use chacha20::rand_core::Rng as _;

use super::key::{Key, KeyType};
use super::{curve25519, nist_curves, rsa_keys};
use crate::Random;
use crate::error::Result;

/// Generates a pair of keys. Only RSA reads `bits`.
pub fn generate(kind: KeyType, bits: u32, random: &mut Random) -> Result<Key> {
    match kind {
        KeyType::Rsa => rsa_keys::generate(bits, random),
        KeyType::Ed25519 | KeyType::X25519 => {
            let mut secret = curve25519::KeyBytes::default();
            random.fill_bytes(&mut secret);
            curve25519::from_secret(kind, &secret)
        }
        _ => nist_curves::generate(kind, random),
    }
}

/// Returns the shared secret of ECDH or X25519.
pub fn diffie_hellman(private: &[u8], public: &[u8]) -> Result<Vec<u8>> {
    let kind = KeyType::of_private(private)?;
    KeyType::of_public(public)?.must_be(kind)?;
    match kind {
        KeyType::X25519 => curve25519::diffie_hellman(private, public),
        _ => nist_curves::diffie_hellman(kind, private, public),
    }
}

/// Returns the public key with this point on any curve.
pub(super) fn from_point(kind: KeyType, point: &[u8]) -> Result<Key> {
    match kind {
        KeyType::Ed25519 | KeyType::X25519 => curve25519::from_point(kind, point),
        _ => nist_curves::from_point(kind, point),
    }
}

/// Returns the pair with this secret on any curve.
pub(super) fn from_secret(kind: KeyType, secret: &[u8]) -> Result<Key> {
    match kind {
        KeyType::Ed25519 | KeyType::X25519 => curve25519::from_secret(kind, secret),
        _ => nist_curves::from_secret(kind, secret),
    }
}

/// Returns the secret of a private key on any curve.
pub(super) fn secret(kind: KeyType, pkcs8: &[u8]) -> Result<Vec<u8>> {
    match kind {
        KeyType::Ed25519 | KeyType::X25519 => curve25519::secret(kind, pkcs8).map(Vec::from),
        _ => nist_curves::secret(kind, pkcs8),
    }
}
