//! The key set of an issuer (JWKS, RFC 7517), and the choice of the key for a token.

use jsonwebtoken::Algorithm::{ES256, ES384, EdDSA};
use jsonwebtoken::crypto::rust_crypto::DEFAULT_PROVIDER;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk, KeyOperations, PublicKeyUse};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind};
use oprc_types::plain_json::PlainJson;
use serde::Deserialize;
use sha2::{Digest, Sha256};

/// Maximum size of a key set.
pub(super) const KEY_SET_BYTES_MAX: usize = 1024 * 1024;
/// Maximum of keys; further ones are ignored.
const KEYS_MAX: usize = 64;
/// Supported sizes of RSA keys: smaller ones are weak, larger ones slow.
const RSA_BITS: std::ops::RangeInclusive<usize> = 2_048..=4_096;
const ED25519_BYTES: usize = 32;

/// SHA-256 of a key with all its attributes.
pub(super) type KeyThumbprint = [u8; 32];

/// The supported keys of an issuer.
pub(crate) struct KeySet {
    keys: Vec<VerifyingKey>,
    /// Number of unsupported keys.
    ignored: usize,
    /// SHA-256 of the text of the key set.
    text_hash: [u8; 32],
}

/// A key that verifies signatures.
pub(super) struct VerifyingKey {
    kid: Option<String>,
    /// Algorithms that the key may be used with.
    algorithms: Vec<Algorithm>,
    pub(super) decoding_key: DecodingKey,
    pub(super) thumbprint: KeyThumbprint,
}

/// A text is not a key set.
#[derive(Debug, thiserror::Error)]
#[error("it is not a JSON Web Key Set, an object with an array `keys`: {0}")]
pub struct KeySetError(#[from] serde_json::Error);

#[derive(Deserialize)]
struct JwksDocument {
    keys: Vec<PlainJson>,
}

impl KeySet {
    /// Parses a key set. Ignores unsupported keys, as the RFC requires: they may serve other
    /// purposes.
    ///
    /// # Errors
    /// [`KeySetError`].
    pub(super) fn parse(text: &[u8]) -> Result<Self, KeySetError> {
        let document: JwksDocument = serde_json::from_slice(text)?;
        let total = document.keys.len();
        let keys: Vec<VerifyingKey> = document
            .keys
            .into_iter()
            .filter_map(VerifyingKey::parse)
            .take(KEYS_MAX)
            .collect();
        Ok(Self {
            ignored: total - keys.len(),
            keys,
            text_hash: sha256(text),
        })
    }

    pub(super) fn len(&self) -> usize {
        self.keys.len()
    }

    pub(super) fn ignored(&self) -> usize {
        self.ignored
    }

    /// Returns whether the key set was parsed from this text.
    pub(super) fn is_parsed_from(&self, text: &[u8]) -> bool {
        self.text_hash == sha256(text)
    }

    /// Finds the key for a token by its key id and algorithm; without a key id, by the algorithm.
    /// Returns `None` if more than one key matches.
    pub(super) fn find(&self, kid: Option<&str>, algorithm: Algorithm) -> Option<&VerifyingKey> {
        let has_kid = |key: &&VerifyingKey| kid.is_none_or(|kid| key.kid.as_deref() == Some(kid));
        let mut matches = self
            .keys
            .iter()
            .filter(has_kid)
            .filter(|key| key.algorithms.contains(&algorithm));
        let key = matches.next()?;
        matches.next().is_none().then_some(key)
    }

    pub(super) fn contains(&self, thumbprint: &KeyThumbprint) -> bool {
        self.keys.iter().any(|key| key.thumbprint == *thumbprint)
    }
}

impl VerifyingKey {
    /// Returns `None` for keys that are unsupported or not meant for signatures.
    fn parse(PlainJson(value): PlainJson) -> Option<Self> {
        let thumbprint = sha256(value.to_string().as_bytes());
        let jwk: Jwk = serde_json::from_value(value).ok()?;
        let decoding_key = DecodingKey::from_jwk(&jwk).ok()?;
        let of_type = match (&jwk.algorithm, decoding_key.kind()) {
            (_, DecodingKeyKind::RsaModulusExponent { n, .. })
                if RSA_BITS.contains(&bit_length(n)) =>
            {
                AlgorithmFamily::Rsa.algorithms()
            }
            (AlgorithmParameters::EllipticCurve(key), _) if key.curve == EllipticCurve::P256 => {
                &[ES256]
            }
            (AlgorithmParameters::EllipticCurve(key), _) if key.curve == EllipticCurve::P384 => {
                &[ES384]
            }
            // `jsonwebtoken` does not check the length
            (AlgorithmParameters::OctetKeyPair(_), DecodingKeyKind::SecretOrDer(x))
                if x.len() == ED25519_BYTES =>
            {
                &[EdDSA]
            }
            _ => return None,
        };
        let common = jwk.common;
        let is_named = |algorithm: &Algorithm| {
            common
                .key_algorithm
                .is_none_or(|named| named.to_string().parse() == Ok(*algorithm))
        };
        let algorithms: Vec<_> = of_type.iter().copied().filter(is_named).collect();
        // this checks that the coordinates are a point on the curve
        (DEFAULT_PROVIDER.verifier_factory)(algorithms.first()?, &decoding_key).ok()?;
        let verifies = common
            .public_key_use
            .is_none_or(|usage| usage == PublicKeyUse::Signature)
            && common
                .key_operations
                .is_none_or(|operations| operations.contains(&KeyOperations::Verify));
        verifies.then_some(Self {
            kid: common.key_id,
            algorithms,
            decoding_key,
            thumbprint,
        })
    }
}

/// Number of significant bits of a big-endian number.
fn bit_length(number: &[u8]) -> usize {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    let rest = &number[zeros..];
    rest.first()
        .map_or(0, |first| rest.len() * 8 - first.leading_zeros() as usize)
}

fn sha256(text: &[u8]) -> [u8; 32] {
    Sha256::digest(text).into()
}
