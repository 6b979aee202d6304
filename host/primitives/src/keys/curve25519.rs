//! Keys of Ed25519 and X25519, in the formats of RFC 8410.

use rsa::pkcs8::der::asn1::{BitStringRef, OctetString, OctetStringRef};
use rsa::pkcs8::der::{self, Decode as _, Encode as _};
use rsa::pkcs8::{AlgorithmIdentifierRef, PrivateKeyInfoRef, SubjectPublicKeyInfoRef};
use x25519_dalek::{PublicKey, StaticSecret};

use super::key::{Key, KeyType, unwrapped_private, unwrapped_public};
use crate::error::{Result, invalid_data, invalid_key};

/// A secret or a point.
pub(super) type KeyBytes = [u8; 32];

pub(crate) fn point(kind: KeyType, spki: &[u8]) -> Result<KeyBytes> {
    KeyType::of_public(spki)?.must_be(kind)?;
    key_bytes(unwrapped_public(spki)?)
}

pub(crate) fn secret(kind: KeyType, pkcs8: &[u8]) -> Result<KeyBytes> {
    KeyType::of_private(pkcs8)?.must_be(kind)?;
    let octets = OctetString::from_der(unwrapped_private(pkcs8)?).map_err(invalid_key)?;
    key_bytes(octets.as_bytes())
}

pub(super) fn from_point(kind: KeyType, point: &[u8]) -> Result<Key> {
    encode(kind, &key_bytes(point)?, None).map_err(invalid_key)
}

pub(super) fn from_secret(kind: KeyType, secret: &[u8]) -> Result<Key> {
    let secret = key_bytes(secret)?;
    let point = if kind == KeyType::Ed25519 {
        ed25519_dalek::SigningKey::from(secret)
            .verifying_key()
            .to_bytes()
    } else {
        PublicKey::from(&StaticSecret::from(secret)).to_bytes()
    };
    encode(kind, &point, Some(&secret)).map_err(invalid_key)
}

pub(super) fn diffie_hellman(pkcs8: &[u8], spki: &[u8]) -> Result<Vec<u8>> {
    let private = StaticSecret::from(secret(KeyType::X25519, pkcs8)?);
    let shared = private.diffie_hellman(&point(KeyType::X25519, spki)?.into());
    if !shared.was_contributory() {
        return Err(invalid_data(
            "the public key has a small order, so the secret is known",
        ));
    }
    Ok(shared.as_bytes().to_vec())
}

fn key_bytes(bytes: &[u8]) -> Result<KeyBytes> {
    let length = bytes.len();
    bytes
        .try_into()
        .map_err(|_| invalid_key(format!("it must have 32 bytes, not {length}")))
}

/// Uses version 1 of PKCS #8, without the point, which is the only one that all programs read.
fn encode(kind: KeyType, point: &KeyBytes, secret: Option<&KeyBytes>) -> der::Result<Key> {
    let algorithm = AlgorithmIdentifierRef {
        oid: kind.oid(),
        parameters: None,
    };
    let public = SubjectPublicKeyInfoRef {
        algorithm,
        subject_public_key: BitStringRef::from_bytes(point)?,
    };
    let private = secret.map(|secret| {
        let octets = OctetStringRef::new(secret)?.to_der()?;
        PrivateKeyInfoRef::new(algorithm, OctetStringRef::new(&octets)?).to_der()
    });
    Ok(Key {
        kind,
        public: public.to_der()?,
        private: private.transpose()?,
    })
}
