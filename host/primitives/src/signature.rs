//! Signs and verifies with RSA, ECDSA and Ed25519.

use ed25519_dalek::Signer as _;
use p256::ecdsa::signature::hazmat::{PrehashSigner as _, PrehashVerifier as _};
use p256::pkcs8::{DecodePrivateKey as _, DecodePublicKey as _};
use rsa::traits::PublicKeyParts as _;
use rsa::{Pkcs1v15Sign, Pss};

use crate::Random;
use crate::error::{Result, check_limit, invalid_data, invalid_key};
use crate::hash::{digest, with_hash};
use crate::keys::nist_curves::with_curve;
use crate::keys::{KeyType, curve25519, rsa_keys};

/// An algorithm with its parameters.
pub enum Scheme {
    RsaPkcs1 {
        hash: String,
    },
    /// Without `salt_bytes`, a new signature has the longest salt, and any length is accepted.
    RsaPss {
        hash: String,
        salt_bytes: Option<u32>,
    },
    /// Unless the signature is DER, it is `r` and `s` with fixed lengths.
    Ecdsa {
        hash: String,
        is_der: bool,
    },
    Ed25519,
}

impl Scheme {
    /// Signs `data` with a private key in PKCS #8.
    pub fn sign(&self, key: &[u8], data: &[u8], random: &mut Random) -> Result<Vec<u8>> {
        match self {
            Self::RsaPkcs1 { hash } => rsa_keys::private(key)?
                .sign_with_rng(random, pkcs1(hash)?, &digest(hash, None, data)?)
                .map_err(invalid_data),
            Self::RsaPss { hash, salt_bytes } => {
                let key = rsa_keys::private(key)?;
                let hashed = digest(hash, None, data)?;

                // RFC 8017, section 9.1.1
                let encoded_bytes = (key.n().bit_width_vartime() - 1).div_ceil(8) as usize;
                let longest = encoded_bytes.saturating_sub(hashed.len() + 2);
                let salt = salt_bytes.map_or(longest, |bytes| bytes as usize);
                check_limit("the length of the salt", salt, longest)?;

                with_hash!(hash, H => {
                    key.sign_with_rng(random, Pss::<H>::new_blinded_with_salt(salt), &hashed)
                })
                .map_err(invalid_data)
            }
            Self::Ecdsa { hash, is_der } => with_curve!(KeyType::of_private(key)?, curve => {
                let key = curve::ecdsa::SigningKey::from_pkcs8_der(key).map_err(invalid_key)?;
                let signature: curve::ecdsa::Signature =
                    key.sign_prehash(&digest(hash, None, data)?).map_err(invalid_data)?;
                if *is_der {
                    Ok(signature.to_der().as_bytes().to_vec())
                } else {
                    Ok(signature.to_vec())
                }
            }),
            Self::Ed25519 => {
                let secret = curve25519::secret(KeyType::Ed25519, key)?;
                Ok(ed25519_dalek::SigningKey::from(secret).sign(data).to_vec())
            }
        }
    }

    /// Verifies a signature of `data` with a public key in SPKI. A malformed one is `false`.
    pub fn verify(&self, key: &[u8], data: &[u8], signature: &[u8]) -> Result<bool> {
        match self {
            Self::RsaPkcs1 { hash } => {
                let key = rsa_keys::public(key)?;
                let hashed = digest(hash, None, data)?;
                Ok(signature.len() == key.size()
                    && key.verify(pkcs1(hash)?, &hashed, signature).is_ok())
            }
            Self::RsaPss { hash, salt_bytes } => {
                let key = rsa_keys::public(key)?;
                let hashed = digest(hash, None, data)?;
                with_hash!(hash, H => {
                    let mut pss = Pss::<H>::new();
                    pss.salt_len = salt_bytes.map(|bytes| bytes as usize);
                    Ok(signature.len() == key.size() && key.verify(pss, &hashed, signature).is_ok())
                })
            }
            Self::Ecdsa { hash, is_der } => with_curve!(KeyType::of_public(key)?, curve => {
                use curve::ecdsa::{Signature, VerifyingKey};

                let key = VerifyingKey::from_public_key_der(key).map_err(invalid_key)?;
                let hashed = digest(hash, None, data)?;
                let signature = if *is_der {
                    Signature::from_der(signature)
                } else {
                    Signature::from_slice(signature)
                };
                Ok(signature.and_then(|parsed| key.verify_prehash(&hashed, &parsed)).is_ok())
            }),
            Self::Ed25519 => {
                let point = curve25519::point(KeyType::Ed25519, key)?;
                let verified = ed25519_dalek::VerifyingKey::from_bytes(&point)
                    .and_then(|key| key.verify_strict(data, &signature.try_into()?));
                Ok(verified.is_ok())
            }
        }
    }
}

fn pkcs1(hash: &str) -> Result<Pkcs1v15Sign> {
    Ok(with_hash!(hash, H => Pkcs1v15Sign::new::<H>()))
}
