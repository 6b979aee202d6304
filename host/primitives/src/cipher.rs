//! Encrypts with AES and RSA.

use aes::cipher::block_padding::{NoPadding, Pkcs7};
use aes::cipher::consts::{U12, U16, U32};
use aes::cipher::{
    BlockCipherDecrypt as _, BlockModeDecrypt as _, BlockModeEncrypt as _, KeyInit as _,
    KeyIvInit as _, StreamCipher as _, StreamCipherSeek as _,
};
use aes_gcm::{AeadInOut as _, AesGcm};
use aes_kw::AesKw;
use rsa::Oaep;
use subtle::ConstantTimeEq as _;

use crate::Random;
use crate::error::{Error, Result, invalid_data, invalid_key};
use crate::hash::with_hash;
use crate::keys::rsa_keys;

const BLOCK_BYTES: usize = 16;
/// What AES-KW adds to a key.
const WRAP_BYTES: usize = 8;

/// Evaluates `$body` with `$aes` as the type of AES for the length of a key.
macro_rules! with_aes {
    ($key:expr, $aes:ident => $body:expr) => {
        match $key.len() {
            16 => {
                type $aes = aes::Aes128;
                $body
            }
            24 => {
                type $aes = aes::Aes192;
                $body
            }
            32 => {
                type $aes = aes::Aes256;
                $body
            }
            other => {
                return Err(invalid_key(format!(
                    "AES needs 16, 24 or 32 bytes, not {other}"
                )))
            }
        }
    };
}

/// Evaluates `$body` with `$gcm` as the cipher for a key and the length of an IV.
macro_rules! with_gcm {
    ($key:expr, $iv:expr, $gcm:ident => $body:expr) => {
        with_gcm!($key, $iv, $gcm => $body, 12: U12, 16: U16, 32: U32)
    };
    ($key:expr, $iv:expr, $gcm:ident => $body:expr, $($bytes:literal: $size:ty),+) => {
        match $iv.len() {
            $($bytes => with_aes!($key, A => {
                let $gcm = AesGcm::<A, $size>::new_from_slice($key).map_err(invalid_key)?;
                $body
            }),)+
            other => {
                let message = format!("an IV of AES-GCM must have 12, 16 or 32 bytes, not {other}");
                return Err(Error::Unsupported(message));
            }
        }
    };
}

/// An algorithm with its parameters.
pub enum Cipher {
    AesCbc(Cbc),
    AesCtr(Ctr),
    AesGcm(Gcm),
    /// The key wrap of RFC 3394.
    AesKw,
    RsaOaep {
        hash: String,
        label: Vec<u8>,
    },
}

/// Cipher block chaining.
pub struct Cbc {
    pub iv: Vec<u8>,
    /// Whether the plaintext is padded as in PKCS #7.
    pub padding: bool,
}

/// The counter mode.
pub struct Ctr {
    /// The first counter block.
    pub counter: Vec<u8>,
    /// How many of its last bits count.
    pub bits: u8,
}

/// The Galois/counter mode. The tag follows the ciphertext.
pub struct Gcm {
    pub iv: Vec<u8>,
    pub additional_data: Vec<u8>,
    pub tag_bytes: u8,
}

impl Cipher {
    /// Encrypts a message. The `key` of RSA is public.
    pub fn encrypt(self, key: &[u8], data: Vec<u8>, random: &mut Random) -> Result<Vec<u8>> {
        match self {
            Self::AesCbc(cbc) => cbc.encrypt(key, &data),
            Self::AesCtr(ctr) => ctr.apply(key, 0, data),
            Self::AesGcm(gcm) => gcm.encrypt(key, data),
            Self::AesKw => wrap(key, &data),
            Self::RsaOaep { hash, label } => {
                let key = rsa_keys::public(key)?;
                with_hash!(&hash, H => key.encrypt(random, Oaep::<H>::new_with_label(label), &data))
                    .map_err(invalid_data)
            }
        }
    }

    /// Decrypts a message. The `key` of RSA is private.
    pub fn decrypt(self, key: &[u8], data: Vec<u8>, random: &mut Random) -> Result<Vec<u8>> {
        match self {
            Self::AesCbc(cbc) => cbc.decrypt(key, &data),
            Self::AesCtr(ctr) => ctr.apply(key, 0, data),
            Self::AesGcm(gcm) => gcm.decrypt(key, data),
            Self::AesKw => unwrap(key, &data),
            Self::RsaOaep { hash, label } => {
                let key = rsa_keys::private(key)?;
                with_hash!(&hash, H => {
                    key.decrypt_blinded(random, Oaep::<H>::new_with_label(label), &data)
                })
                .map_err(|_| not_decrypted())
            }
        }
    }

    /// Encrypts or decrypts the piece at byte `offset` of a message, without any tag.
    pub fn apply_keystream(self, key: &[u8], offset: u32, data: Vec<u8>) -> Result<Vec<u8>> {
        match self {
            Self::AesCtr(ctr) => ctr.apply(key, offset, data),
            Self::AesGcm(gcm) => gcm.counter_mode(key)?.apply(key, offset, data),
            _ => Err(Error::Unsupported(
                "only CTR and GCM have a keystream".to_owned(),
            )),
        }
    }
}

/// The one error for all reasons, which an attacker must not be able to tell apart.
fn not_decrypted() -> Error {
    invalid_data("the data cannot be decrypted: it was changed, or the key or a parameter is wrong")
}

fn block(what: &str, bytes: &[u8]) -> Result<[u8; BLOCK_BYTES]> {
    let length = bytes.len();
    bytes
        .try_into()
        .map_err(|_| invalid_data(format!("{what} must have 16 bytes, not {length}")))
}

impl Cbc {
    fn encrypt(&self, key: &[u8], data: &[u8]) -> Result<Vec<u8>> {
        let iv = block("an IV of AES-CBC", &self.iv)?;
        if !self.padding && !data.len().is_multiple_of(BLOCK_BYTES) {
            return Err(invalid_data(
                "without padding, AES-CBC needs whole blocks of 16 bytes",
            ));
        }

        Ok(with_aes!(key, A => {
            let mode = cbc::Encryptor::<A>::new_from_slices(key, &iv).map_err(invalid_key)?;
            if self.padding {
                mode.encrypt_padded_vec::<Pkcs7>(data)
            } else {
                mode.encrypt_padded_vec::<NoPadding>(data)
            }
        }))
    }

    fn decrypt(&self, key: &[u8], data: &[u8]) -> Result<Vec<u8>> {
        let iv = block("an IV of AES-CBC", &self.iv)?;
        with_aes!(key, A => {
            let mode = cbc::Decryptor::<A>::new_from_slices(key, &iv).map_err(invalid_key)?;
            if self.padding {
                mode.decrypt_padded_vec::<Pkcs7>(data)
            } else {
                mode.decrypt_padded_vec::<NoPadding>(data)
            }
        })
        .map_err(|_| not_decrypted())
    }
}

impl Ctr {
    fn apply(&self, key: &[u8], offset: u32, mut data: Vec<u8>) -> Result<Vec<u8>> {
        let first = u128::from_be_bytes(block("a counter of AES-CTR", &self.counter)?);
        if !(1..=128).contains(&self.bits) {
            return Err(invalid_data("AES-CTR counts with 1 to 128 bits"));
        }
        let mask = u128::MAX >> (128 - self.bits);
        let bytes_from = |count: u128| (mask - count).saturating_add(1).saturating_mul(16);
        let offset = u128::from(offset);
        if offset + data.len() as u128 > bytes_from(0) {
            return Err(invalid_data(
                "the counter of AES-CTR has too few bits for the data",
            ));
        }

        // The library counts with all bits, so it starts again where the counter wraps.
        let wrap = bytes_from(first & mask);
        let split = wrap.saturating_sub(offset).min(data.len() as u128);
        let (before, after) = data.split_at_mut(split as usize);
        for (counter, position, piece) in [
            (first, offset, before),
            (first & !mask, offset.saturating_sub(wrap), after),
        ] {
            with_aes!(key, A => {
                let mut mode = ctr::Ctr128BE::<A>::new_from_slices(key, &counter.to_be_bytes())
                    .map_err(invalid_key)?;
                mode.seek(position);
                mode.apply_keystream(piece);
            });
        }
        Ok(data)
    }
}

impl Gcm {
    fn tag_length(&self) -> Result<usize> {
        match self.tag_bytes {
            4 | 8 | 12..=16 => Ok(self.tag_bytes.into()),
            _ => Err(invalid_data(
                "a tag of AES-GCM must have 4, 8, or 12 to 16 bytes",
            )),
        }
    }

    fn encrypt(&self, key: &[u8], mut data: Vec<u8>) -> Result<Vec<u8>> {
        let tag_length = self.tag_length()?;
        let tag = with_gcm!(key, self.iv, gcm => {
            let iv = self.iv.as_slice().try_into().map_err(invalid_data)?;
            gcm.encrypt_inout_detached(iv, &self.additional_data, data.as_mut_slice().into())
        });

        data.reserve_exact(tag_length);
        data.extend_from_slice(&tag.map_err(invalid_data)?[..tag_length]);
        Ok(data)
    }

    fn decrypt(&self, key: &[u8], mut data: Vec<u8>) -> Result<Vec<u8>> {
        let length = data
            .len()
            .checked_sub(self.tag_length()?)
            .ok_or_else(not_decrypted)?;
        let tag = data.split_off(length);
        let Ok(tag) = tag.as_slice().try_into() else {
            return self.decrypt_with_short_tag(key, data, &tag);
        };

        with_gcm!(key, self.iv, gcm => {
            let iv = self.iv.as_slice().try_into().map_err(invalid_data)?;
            gcm.decrypt_inout_detached(iv, &self.additional_data, data.as_mut_slice().into(), tag)
        })
        .map_err(|_| not_decrypted())?;
        Ok(data)
    }

    /// The library has a type for each length of a tag. Encrypting again needs no further ones.
    fn decrypt_with_short_tag(&self, key: &[u8], data: Vec<u8>, tag: &[u8]) -> Result<Vec<u8>> {
        let plaintext = self.counter_mode(key)?.apply(key, 0, data)?;
        let expected = self.encrypt(key, plaintext.clone())?;
        let is_authentic: bool = expected[plaintext.len()..].ct_eq(tag).into();
        is_authentic.then_some(plaintext).ok_or_else(not_decrypted)
    }

    /// Returns the counter mode that GCM encrypts with. The library keeps its first counter to
    /// itself, but the first block of the keystream is the encryption of that counter.
    fn counter_mode(&self, key: &[u8]) -> Result<Ctr> {
        let keystream = self.encrypt(key, vec![0; BLOCK_BYTES])?;
        let mut counter = aes::Block::from_fn(|index| keystream[index]);
        with_aes!(key, A => {
            A::new_from_slice(key).map_err(invalid_key)?.decrypt_block(&mut counter);
        });
        Ok(Ctr {
            counter: counter.to_vec(),
            bits: 32,
        })
    }
}

fn wrap(key: &[u8], data: &[u8]) -> Result<Vec<u8>> {
    if data.len() < BLOCK_BYTES || !data.len().is_multiple_of(WRAP_BYTES) {
        return Err(invalid_data(
            "AES-KW wraps a multiple of 8 bytes, and at least 16",
        ));
    }

    let mut output = vec![0; data.len() + WRAP_BYTES];
    with_aes!(key, A => {
        AesKw::<A>::new_from_slice(key).map_err(invalid_key)?.wrap_key(data, &mut output)
    })
    .map_err(invalid_data)?;
    Ok(output)
}

fn unwrap(key: &[u8], data: &[u8]) -> Result<Vec<u8>> {
    if data.len() < BLOCK_BYTES + WRAP_BYTES {
        return Err(not_decrypted());
    }

    let mut output = vec![0; data.len() - WRAP_BYTES];
    with_aes!(key, A => {
        AesKw::<A>::new_from_slice(key).map_err(invalid_key)?.unwrap_key(data, &mut output)
    })
    .map_err(|_| not_decrypted())?;
    Ok(output)
}
