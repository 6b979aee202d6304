//! A key and its type.

use std::fmt;

use rsa::pkcs8::{
    AlgorithmIdentifierRef, AssociatedOid as _, EncodePrivateKey, EncodePublicKey,
    ObjectIdentifier, PrivateKeyInfoRef, SubjectPublicKeyInfoRef,
};

use crate::error::{Error, Result, invalid_key};

/// From RFC 8410.
const X25519: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.101.110");

/// RSA, or the curve of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyType {
    Rsa,
    P256,
    P384,
    P521,
    Ed25519,
    X25519,
}

/// A public key, or a pair of keys.
#[derive(PartialEq, Eq)]
pub struct Key {
    pub kind: KeyType,
    /// SPKI in DER.
    pub public: Vec<u8>,
    /// PKCS #8 in DER.
    pub private: Option<Vec<u8>>,
}

impl KeyType {
    pub(crate) const ALL: [Self; 6] = [
        Self::Rsa,
        Self::P256,
        Self::P384,
        Self::P521,
        Self::Ed25519,
        Self::X25519,
    ];

    pub(super) fn oid(self) -> ObjectIdentifier {
        match self {
            Self::Rsa => rsa::pkcs1::ALGORITHM_OID,
            Self::P256 => p256::NistP256::OID,
            Self::P384 => p384::NistP384::OID,
            Self::P521 => p521::NistP521::OID,
            Self::Ed25519 => ed25519_dalek::pkcs8::ALGORITHM_OID,
            Self::X25519 => X25519,
        }
    }

    pub(crate) fn of_private(pkcs8: &[u8]) -> Result<Self> {
        Self::of(
            PrivateKeyInfoRef::try_from(pkcs8)
                .map_err(invalid_key)?
                .algorithm,
        )
    }

    pub(crate) fn of_public(spki: &[u8]) -> Result<Self> {
        Self::of(
            SubjectPublicKeyInfoRef::try_from(spki)
                .map_err(invalid_key)?
                .algorithm,
        )
    }

    fn of(algorithm: AlgorithmIdentifierRef<'_>) -> Result<Self> {
        // The curves of NIST are parameters of one algorithm.
        let oid = algorithm.parameters_oid().unwrap_or(algorithm.oid);
        let known = Self::ALL.into_iter().find(|kind| kind.oid() == oid);
        known.ok_or_else(|| Self::unknown(&oid.to_string()))
    }

    pub(super) fn unknown(name: &str) -> Error {
        let known = Self::ALL.map(|kind| kind.to_string()).join(", ");
        Error::Unsupported(format!(
            "the key type {name:.40} is not available; use one of {known}"
        ))
    }

    pub(super) fn must_be(self, expected: Self) -> Result<()> {
        if self != expected {
            return Err(invalid_key(format!("it is for {self}, not for {expected}")));
        }
        Ok(())
    }
}

/// The name in a JWK.
impl fmt::Display for KeyType {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(match self {
            Self::Rsa => "RSA",
            Self::P256 => "P-256",
            Self::P384 => "P-384",
            Self::P521 => "P-521",
            Self::Ed25519 => "Ed25519",
            Self::X25519 => "X25519",
        })
    }
}

impl Key {
    pub(super) fn from_public(kind: KeyType, public: &impl EncodePublicKey) -> Result<Self> {
        Ok(Self {
            kind,
            public: public.to_public_key_der().map_err(invalid_key)?.into_vec(),
            private: None,
        })
    }

    pub(super) fn with_private(mut self, private: &impl EncodePrivateKey) -> Result<Self> {
        let document = private.to_pkcs8_der().map_err(invalid_key)?;
        self.private = Some(document.as_bytes().to_vec());
        Ok(self)
    }
}

/// Returns what SPKI wraps: a point, or for RSA the key in PKCS #1.
pub(super) fn unwrapped_public(spki: &[u8]) -> Result<&[u8]> {
    let info = SubjectPublicKeyInfoRef::try_from(spki).map_err(invalid_key)?;
    info.subject_public_key
        .as_bytes()
        .ok_or_else(|| invalid_key("it ends within a byte"))
}

/// Returns the DER that PKCS #8 wraps.
pub(super) fn unwrapped_private(pkcs8: &[u8]) -> Result<&[u8]> {
    let info = PrivateKeyInfoRef::try_from(pkcs8).map_err(invalid_key)?;
    Ok(info.private_key.as_bytes())
}
