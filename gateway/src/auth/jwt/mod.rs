//! JWTs (RFC 7519), which are accepted besides API keys.
//!
//! [`JwtVerifier`] finds the key that a token names, and lets `jsonwebtoken` check signature and
//! claims. [`issuer_keys`] loads the keys and keeps them up to date.

mod config;
#[cfg(test)]
mod fuzz_tests;
mod issuer_keys;
#[cfg(test)]
mod issuer_keys_tests;
mod jwks;
mod jwks_fetcher;
#[cfg(test)]
mod key_set_tests;
mod key_source;
mod load_error;
mod made_up;
mod public_url;
#[cfg(test)]
pub(crate) mod test_issuer;
mod verifier;
#[cfg(test)]
mod verifier_tests;

pub use config::JwtConfig;
pub use key_source::{KeySource, KeySourceError};
pub use load_error::IssuerKeysError;
pub use made_up::MADE_UP_USER_PREFIX;
pub(super) use made_up::{is_made_up, made_up_user};
pub use public_url::{PublicUrl, PublicUrlError};
pub(crate) use verifier::{JwtRejection, JwtVerifier, VerifiedToken};
