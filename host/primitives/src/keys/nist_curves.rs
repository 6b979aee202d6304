//! Keys on the curves P-256, P-384 and P-521.

use p256::elliptic_curve::Generate as _;
use p256::pkcs8::{DecodePrivateKey as _, DecodePublicKey as _};

use super::key::{Key, KeyType};
use crate::Random;
use crate::error::{Result, invalid_key};

/// Evaluates `$body` with `$curve` as the crate for a type of keys. Returns from the function for
/// other types.
macro_rules! with_curve {
    ($kind:expr, $curve:ident => $body:expr) => {
        match $kind {
            KeyType::P256 => {
                use p256 as $curve;
                $body
            }
            KeyType::P384 => {
                use p384 as $curve;
                $body
            }
            KeyType::P521 => {
                use p521 as $curve;
                $body
            }
            other => return Err(invalid_key(format!("{other} does not have this operation"))),
        }
    };
}

pub(crate) use with_curve;

pub(super) fn from_point(kind: KeyType, point: &[u8]) -> Result<Key> {
    with_curve!(kind, curve => {
        let public = curve::PublicKey::from_sec1_bytes(point)
            .map_err(|_| invalid_key(format!("it is not a point on {kind}")))?;
        Key::from_public(kind, &public)
    })
}

pub(super) fn from_secret(kind: KeyType, scalar: &[u8]) -> Result<Key> {
    with_curve!(kind, curve => {
        let private = curve::SecretKey::from_slice(scalar).map_err(invalid_key)?;
        Key::from_public(kind, &private.public_key())?.with_private(&private)
    })
}

pub(super) fn secret(kind: KeyType, pkcs8: &[u8]) -> Result<Vec<u8>> {
    with_curve!(kind, curve => {
        let private = curve::SecretKey::from_pkcs8_der(pkcs8).map_err(invalid_key)?;
        Ok(private.to_bytes().to_vec())
    })
}

pub(super) fn generate(kind: KeyType, random: &mut Random) -> Result<Key> {
    with_curve!(kind, curve => {
        from_secret(kind, &curve::SecretKey::generate_from_rng(random).to_bytes())
    })
}

/// The library checks the curve that the key names, so only one accepts it.
pub(super) fn from_sec1(der: &[u8]) -> Result<Key> {
    for kind in [KeyType::P256, KeyType::P384, KeyType::P521] {
        with_curve!(kind, curve => {
            if let Ok(private) = curve::SecretKey::from_sec1_der(der) {
                return from_secret(kind, &private.to_bytes());
            }
        });
    }
    Err(invalid_key(
        "it is not in the format SEC 1, or not on P-256, P-384 or P-521",
    ))
}

pub(super) fn to_sec1(kind: KeyType, pkcs8: &[u8]) -> Result<Vec<u8>> {
    with_curve!(kind, curve => {
        let private = curve::SecretKey::from_pkcs8_der(pkcs8).map_err(invalid_key)?;
        Ok(private.to_sec1_der().map_err(invalid_key)?.to_vec())
    })
}

pub(super) fn diffie_hellman(kind: KeyType, pkcs8: &[u8], spki: &[u8]) -> Result<Vec<u8>> {
    with_curve!(kind, curve => {
        let private = curve::SecretKey::from_pkcs8_der(pkcs8).map_err(invalid_key)?;
        let public = curve::PublicKey::from_public_key_der(spki).map_err(invalid_key)?;
        Ok(private.diffie_hellman(&public).raw_secret_bytes().to_vec())
    })
}
