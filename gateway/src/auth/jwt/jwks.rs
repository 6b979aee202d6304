//! The key set of an issuer (JWKS, RFC 7517), and the choice of the key for a token.

use std::str::FromStr as _;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::crypto::rust_crypto::DEFAULT_PROVIDER;
use jsonwebtoken::{Algorithm, DecodingKey};
use oprc_types::plain_json::PlainJson;
use serde::Deserialize;
use sha2::{Digest as _, Sha256};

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
    decoding_key: DecodingKey,
    thumbprint: KeyThumbprint,
}

/// A text is not a key set.
#[derive(Debug, thiserror::Error)]
#[error("it is not a JSON Web Key Set, an object with an array `keys`: {0}")]
pub struct KeySetError(#[from] serde_json::Error);

#[derive(Deserialize)]
struct JwksDocument {
    keys: Vec<PlainJson>,
}

/// The members of a key that matter for signatures. Which are present depends on the type of the key.
#[derive(Debug, Deserialize)]
struct JwkDocument {
    kty: String,
    kid: Option<String>,
    alg: Option<String>,
    #[serde(rename = "use")]
    usage: Option<String>,
    key_ops: Option<Vec<String>>,
    crv: Option<String>,
    n: Option<String>,
    e: Option<String>,
    x: Option<String>,
    y: Option<String>,
}

impl KeySet {
    /// Parses a key set. Ignores unsupported keys, as the RFC requires: they may serve other purposes.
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

    /// Finds the key for a token by its key id and algorithm; without a key id, by the algorithm. Returns
    /// `None` if more than one key matches.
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
    pub(super) fn decoding_key(&self) -> &DecodingKey {
        &self.decoding_key
    }

    pub(super) fn thumbprint(&self) -> KeyThumbprint {
        self.thumbprint
    }

    /// Returns `None` for keys that are unsupported or not meant for signatures.
    fn parse(PlainJson(value): PlainJson) -> Option<Self> {
        let document: JwkDocument = serde_json::from_value(value).ok()?;
        let verifies = document.usage.as_deref().is_none_or(|usage| usage == "sig")
            && document
                .key_ops
                .as_ref()
                .is_none_or(|operations| operations.iter().any(|op| op == "verify"));
        let (supported, decoding_key) = document.decoding_key().filter(|_| verifies)?;
        let algorithms: Vec<_> = match document.alg.as_deref() {
            None => supported.to_vec(),
            Some(alg) => {
                let alg = Algorithm::from_str(alg).ok()?;
                supported
                    .iter()
                    .copied()
                    .filter(|algorithm| *algorithm == alg)
                    .collect()
            }
        };
        // this checks that the coordinates are a point on the curve
        (DEFAULT_PROVIDER.verifier_factory)(algorithms.first()?, &decoding_key).ok()?;
        let thumbprint = sha256(format!("{document:?}").as_bytes());
        Some(Self {
            kid: document.kid,
            algorithms,
            decoding_key,
            thumbprint,
        })
    }
}

impl JwkDocument {
    /// Returns the key, and the algorithms that keys of its type support.
    fn decoding_key(&self) -> Option<(&'static [Algorithm], DecodingKey)> {
        use Algorithm::{ES256, ES384, EdDSA, PS256, PS384, PS512, RS256, RS384, RS512};
        let x = self.x.as_deref();
        let y = self.y.as_deref();
        match (self.kty.as_str(), self.crv.as_deref()) {
            ("RSA", _) => {
                let n = decode(self.n.as_deref()?)?;
                let e = decode(self.e.as_deref()?)?;
                let key = DecodingKey::from_rsa_raw_components(&n, &e);
                let algorithms = &[RS256, RS384, RS512, PS256, PS384, PS512][..];
                RSA_BITS
                    .contains(&bit_length(&n))
                    .then_some((algorithms, key))
            }
            ("EC", Some("P-256")) => {
                Some((&[ES256], DecodingKey::from_ec_components(x?, y?).ok()?))
            }
            ("EC", Some("P-384")) => {
                Some((&[ES384], DecodingKey::from_ec_components(x?, y?).ok()?))
            }
            // `jsonwebtoken` does not check the length
            ("OKP", Some("Ed25519")) if decode(x?)?.len() == ED25519_BYTES => {
                Some((&[EdDSA], DecodingKey::from_ed_components(x?).ok()?))
            }
            _ => None,
        }
    }
}

/// Number of significant bits of a big-endian number.
fn bit_length(number: &[u8]) -> usize {
    let zeros = number.iter().take_while(|byte| **byte == 0).count();
    let rest = &number[zeros..];
    rest.first()
        .map_or(0, |first| rest.len() * 8 - first.leading_zeros() as usize)
}

fn decode(text: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(text).ok()
}

fn sha256(text: &[u8]) -> [u8; 32] {
    Sha256::digest(text).into()
}
