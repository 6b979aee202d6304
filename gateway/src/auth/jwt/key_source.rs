//! Where the keys of a JWT issuer come from: a file, a URL, or the issuer's metadata.

use std::path::PathBuf;
use std::str::FromStr;

use oprc_types::loopback::is_loopback;
use reqwest::Url;

/// Location of an issuer's keys, a JSON Web Key Set.
#[derive(Debug, Clone)]
pub enum KeySource {
    /// A file, which may be replaced at any time.
    File(PathBuf),
    /// A URL with `https`, or with `http` on this machine.
    Url(Url),
    /// The URL that the issuer's metadata names (`OpenID` Connect Discovery 1.0, section 4).
    Discovery {
        /// The URL of the metadata.
        metadata: Url,
        /// The issuer that the metadata must name.
        issuer: String,
    },
}

impl KeySource {
    /// The keys that `issuer` publishes. `None` unless it is a URL with `https`, or with `http` on
    /// this machine.
    pub fn of_issuer(issuer: &str) -> Option<Self> {
        let base = issuer.trim_end_matches('/');
        Some(Self::Discovery {
            metadata: secure_url(&format!("{base}/.well-known/openid-configuration"))?,
            issuer: issuer.to_owned(),
        })
    }
}

/// A text that is neither a path nor a permitted URL.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{text:?} is not a source of keys: use a file, https://HOST/PATH, or http://HOST/PATH on this machine"
)]
pub struct KeySourceError {
    text: String,
}

impl FromStr for KeySource {
    type Err = KeySourceError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let error = || KeySourceError {
            text: text.to_owned(),
        };
        if text.is_empty() {
            return Err(error());
        }
        if !text.contains("://") {
            return Ok(Self::File(text.into()));
        }
        secure_url(text).map(Self::Url).ok_or_else(error)
    }
}

/// Parses a URL without credentials that uses TLS or loopback.
pub(super) fn secure_url(text: &str) -> Option<Url> {
    let url = Url::parse(text).ok()?;
    let host = url.host_str()?;
    let is_secure = match url.scheme() {
        "https" => !host.is_empty(),
        "http" => is_loopback(host),
        _ => false,
    };
    let has_credentials = !url.username().is_empty() || url.password().is_some();
    (is_secure && !has_credentials).then_some(url)
}
