//! An issuer of JWTs for tests.

#![allow(clippy::unwrap_used)]

use std::hash::{BuildHasher as _, RandomState};
use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chacha20::ChaCha20Rng;
use chacha20::rand_core::SeedableRng as _;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, AlgorithmFamily, EncodingKey, crypto};
use oprc_types::rate_limits::RateLimits;
use rsa::PrivateKey;
use rsa::pkcs1::EncodeRsaPrivateKey as _;
use serde_json::{Value, json};

use super::config::JwtConfig;
use super::key_source::KeySource;

/// Generating an RSA key is slow, so all tests share one.
static RSA: LazyLock<Vec<u8>> = LazyLock::new(|| rsa_der(2_048));

/// Prefix of an Ed25519 private key in PKCS #8 (RFC 8410, section 7).
const ED25519_PREFIX: [u8; 16] = [
    0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20,
];

/// An issuer with one key.
pub(crate) struct TestIssuer {
    pub(crate) kid: &'static str,
    pub(crate) algorithm: Algorithm,
    pub(crate) secret: EncodingKey,
}

pub(crate) fn rsa_der(bits: usize) -> Vec<u8> {
    let mut random = ChaCha20Rng::seed_from_u64(RandomState::new().hash_one(bits));
    let key = PrivateKey::new(&mut random, bits).unwrap();
    key.to_pkcs1_der().unwrap().as_bytes().to_vec()
}

impl TestIssuer {
    /// Creates a key for `algorithm`; all RSA issuers share one.
    pub(crate) fn new(kid: &'static str, algorithm: Algorithm) -> Self {
        let on_curve = |curve| rcgen::KeyPair::generate_for(curve).unwrap().serialize_der();
        let secret = match (algorithm.family(), algorithm) {
            (AlgorithmFamily::Rsa, _) => EncodingKey::from_rsa_der(&RSA),
            (AlgorithmFamily::Ec, Algorithm::ES384) => {
                EncodingKey::from_ec_der(&on_curve(&rcgen::PKCS_ECDSA_P384_SHA384))
            }
            (AlgorithmFamily::Ec, _) => {
                EncodingKey::from_ec_der(&on_curve(&rcgen::PKCS_ECDSA_P256_SHA256))
            }
            (AlgorithmFamily::Ed, _) => {
                let secret: [u8; 32] = rand::random();
                EncodingKey::from_ed_der(&[&ED25519_PREFIX[..], &secret].concat())
            }
            (AlgorithmFamily::Hmac, _) => EncodingKey::from_secret(b"a shared secret").unwrap(),
        };
        Self {
            kid,
            algorithm,
            secret,
        }
    }

    /// The public key as a JWK.
    pub(crate) fn jwk(&self) -> Value {
        let mut jwk =
            serde_json::to_value(Jwk::from_encoding_key(&self.secret, self.algorithm).unwrap())
                .unwrap();
        jwk["kid"] = self.kid.into();
        jwk["use"] = "sig".into();
        jwk
    }

    /// Signs a token with these claims.
    pub(crate) fn sign(&self, claims: &Value) -> String {
        self.sign_with_header(
            &json!({ "typ": "JWT", "alg": format!("{:?}", self.algorithm), "kid": self.kid }),
            claims,
        )
    }

    /// Signs a token with this header.
    pub(crate) fn sign_with_header(&self, header: &Value, claims: &Value) -> String {
        let message = format!(
            "{}.{}",
            encode(&header.to_string()),
            encode(&claims.to_string())
        );
        let signature = crypto::sign(message.as_bytes(), &self.secret, self.algorithm).unwrap();
        format!("{message}.{signature}")
    }
}

pub(crate) fn encode(part: &str) -> String {
    URL_SAFE_NO_PAD.encode(part)
}

pub(crate) fn key_set(issuers: &[&TestIssuer]) -> Value {
    json!({ "keys": issuers.iter().map(|issuer| issuer.jwk()).collect::<Vec<_>>() })
}

/// When the tests began, in seconds since the Unix epoch.
pub(crate) static START_S: LazyLock<u64> = LazyLock::new(jsonwebtoken::get_current_timestamp);

/// Claims that are valid for a day.
pub(crate) fn claims() -> Value {
    json!({
        "iss": "https://issuer.example",
        "aud": ["other", "oprc"],
        "sub": "alice",
        "exp": *START_S + 86_400,
        "nbf": *START_S,
        "scope": "openid read:Counter write",
    })
}

/// A configuration that accepts [`claims`].
pub(crate) fn config(keys: KeySource) -> JwtConfig {
    JwtConfig {
        keys,
        issuer: "https://issuer.example".into(),
        audiences: vec!["oprc".into()],
        public_url: None,
        subject_claim: "sub".into(),
        user_prefix: String::new(),
        other_prefixes: Vec::new(),
        replaces: None,
        scopes_claim: Some("scope".into()),
        scope_prefix: String::new(),
        rate_limits: RateLimits::default(),
    }
}
