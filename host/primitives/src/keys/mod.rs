//! Generates asymmetric keys, and converts them between their formats.
//!
//! A key is a value, so that a guest can keep it in its snapshot or its state: PKCS #8 for a
//! private key and SPKI for a public one, both in DER.

pub(crate) mod curve25519;
mod formats;
mod jwk;
mod key;
pub(crate) mod nist_curves;
mod operations;
pub(crate) mod rsa_keys;

pub use formats::{KeyFormat, export, import};
pub use key::{Key, KeyType};
pub use operations::{diffie_hellman, generate};
