//! Digests and HMAC.

use hmac::digest::FixedOutput;
use hmac::{KeyInit as _, SimpleHmac};

use crate::error::{Error, Result, invalid_key};

/// Evaluates `$body` with `$hash` as the type of the hash function with this name. Returns from the
/// function if there is none.
macro_rules! with_hash {
    ($name:expr, $hash:ident => $body:expr) => {
        with_hash!($name, $hash => $body,
            "md5": md5::Md5,
            "sha1": sha1::Sha1,
            "sha224": sha2::Sha224,
            "sha256": sha2::Sha256,
            "sha384": sha2::Sha384,
            "sha512": sha2::Sha512,
            "sha512-256": sha2::Sha512_256,
            "sha3-256": sha3::Sha3_256,
            "sha3-384": sha3::Sha3_384,
            "sha3-512": sha3::Sha3_512
        )
    };
    ($name:expr, $hash:ident => $body:expr, $($known:literal: $type:ty),+) => {
        match AsRef::<str>::as_ref($name) {
            $($known => {
                type $hash = $type;
                $body
            })+
            other => return Err($crate::hash::unknown_hash(other, &[$($known),+])),
        }
    };
}

pub(crate) use with_hash;

pub(crate) fn unknown_hash(name: &str, known: &[&str]) -> Error {
    let known = known.join(", ");
    Error::Unsupported(format!(
        "the hash {name:.40} is not available; use one of {known}"
    ))
}

/// The state of a digest or an HMAC.
pub trait Hasher: Send {
    /// Appends data.
    fn add(&mut self, data: &[u8]);
    /// Returns the result for the data so far.
    fn result(&self) -> Vec<u8>;
    /// Returns an independent hasher with the same state.
    fn copy(&self) -> Box<dyn Hasher>;
}

impl<H: FixedOutput + Clone + Send + 'static> Hasher for H {
    fn add(&mut self, data: &[u8]) {
        self.update(data);
    }

    fn result(&self) -> Vec<u8> {
        self.clone().finalize_fixed().to_vec()
    }

    fn copy(&self) -> Box<dyn Hasher> {
        Box::new(self.clone())
    }
}

/// Begins a digest, or with a `key` an HMAC.
pub fn hasher(hash: &str, key: Option<&[u8]>) -> Result<Box<dyn Hasher>> {
    with_hash!(hash, H => match key {
        Some(key) => Ok(Box::new(SimpleHmac::<H>::new_from_slice(key).map_err(invalid_key)?)),
        None => Ok(Box::new(H::default())),
    })
}

/// Returns the digest of `data`, or with a `key` its HMAC.
pub fn digest(hash: &str, key: Option<&[u8]>, data: &[u8]) -> Result<Vec<u8>> {
    let mut state = hasher(hash, key)?;
    state.add(data);
    Ok(state.result())
}
