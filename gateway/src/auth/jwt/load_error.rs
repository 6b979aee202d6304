//! Errors from loading the keys of a JWT issuer.

use std::io;
use std::path::PathBuf;

use reqwest::Url;

use super::jwks::{KEY_SET_BYTES_MAX, KeySetError};

/// Why the keys of a JWT issuer cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum IssuerKeysError {
    /// The file cannot be read.
    #[error("reading the keys of the JWT issuer in {path}: {source}")]
    Read {
        /// Path of the file.
        path: PathBuf,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The key set is too large.
    #[error(
        "the keys of the JWT issuer in {location} have more than {} bytes",
        KEY_SET_BYTES_MAX
    )]
    TooLarge {
        /// Path or URL.
        location: String,
    },
    /// The content is not a key set.
    #[error("{location} does not contain the keys of a JWT issuer: {source}")]
    Form {
        /// Path or URL.
        location: String,
        /// The error of the parser.
        source: KeySetError,
    },
    /// The key set has no key that the gateway supports.
    #[error(
        "{location} has no supported signature key: RSA of 2048 to 4096 bits, EC P-256 or P-384, or Ed25519"
    )]
    NoSupportedKey {
        /// Path or URL.
        location: String,
    },
    /// The HTTP client cannot be created.
    #[error("creating the HTTP client for the keys of the JWT issuer: {0}")]
    Client(String),
    /// The keys cannot be downloaded.
    #[error("fetching the keys of the JWT issuer from {url}: {reason}")]
    Fetch {
        /// URL of the key set, or of the issuer's metadata.
        url: Url,
        /// The HTTP error or status.
        reason: String,
    },
}
