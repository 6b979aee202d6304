//! Tokens, the secrets of API keys, and how clients send them.

use std::fmt;

use sha2::{Digest as _, Sha256};

/// Prefix of every token, by which secret scanners recognize a leaked one.
const TOKEN_PREFIX: &str = "oprc_";

/// The stored part of a token.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct TokenHash {
    /// The public part of the token, which identifies it.
    #[prost(fixed64, tag = "1")]
    pub id: u64,
    /// SHA-256 of the whole token. The secret has 256 random bits, so no slow hash function is
    /// needed.
    #[prost(bytes = "bytes", tag = "2")]
    pub hash: bytes::Bytes,
    /// When the token expires, in milliseconds since the Unix epoch; 0 for never.
    #[prost(uint64, tag = "3")]
    pub valid_until_ms: u64,
    /// A gateway without authentication created the token. It is not valid until an administrator
    /// confirms its key.
    #[prost(bool, tag = "4")]
    pub is_unconfirmed: bool,
}

impl TokenHash {
    /// The first characters of the token, which identify it: `oprc_<id>`.
    pub fn public_part(&self) -> String {
        format!("{TOKEN_PREFIX}{:016x}", self.id)
    }
}

/// The secret of an API key: `oprc_<id, 16 hexadecimal digits>_<64 hexadecimal digits>`.
#[derive(Clone, PartialEq, Eq)]
pub struct Token {
    id: u64,
    text: String,
}

impl Token {
    /// Creates a token from random numbers.
    pub fn new(id: u64, secret: [u8; 32]) -> Self {
        let text = format!("{TOKEN_PREFIX}{id:016x}_{}", hex::encode(secret));
        Self { id, text }
    }

    /// Whether the text is meant as such a token, even if it is malformed.
    pub fn has_prefix(text: &str) -> bool {
        text.starts_with(TOKEN_PREFIX)
    }

    /// Parses a token; `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        let (id, secret) = text.strip_prefix(TOKEN_PREFIX)?.split_once('_')?;
        let hex = |part: &str, digits: usize| {
            part.len() == digits && part.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
        };
        if !hex(id, 16) || !hex(secret, 64) {
            return None;
        }
        Some(Self {
            id: u64::from_str_radix(id, 16).ok()?,
            text: text.to_owned(),
        })
    }

    /// The public part.
    pub const fn id(&self) -> u64 {
        self.id
    }

    /// The secret text. It is shown once, when the key is created.
    pub fn reveal(&self) -> &str {
        &self.text
    }

    /// The part that the catalog stores.
    pub fn hash(&self) -> TokenHash {
        let hash: [u8; 32] = Sha256::digest(self.text.as_bytes()).into();
        TokenHash {
            id: self.id,
            hash: bytes::Bytes::copy_from_slice(&hash),
            ..TokenHash::default()
        }
    }
}

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{TOKEN_PREFIX}{:016x}_...", self.id)
    }
}

/// The `Authorization` header has another scheme, or there are several.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the credentials are not one bearer token")]
pub struct InvalidAuthorization;

/// The bearer token in the values of the `Authorization` headers (RFC 6750, 2.1); `None` if there
/// is no such header. A value is `None` if it is not text.
///
/// # Errors
/// [`InvalidAuthorization`] for another scheme or several headers.
pub fn bearer_token<'v>(
    mut values: impl Iterator<Item = Option<&'v str>>,
) -> Result<Option<&'v str>, InvalidAuthorization> {
    let Some(value) = values.next() else {
        return Ok(None);
    };
    match value.and_then(|value| value.split_once(' ')) {
        Some((scheme, token))
            if scheme.eq_ignore_ascii_case("bearer") && values.next().is_none() =>
        {
            Ok(Some(token.trim()))
        }
        _ => Err(InvalidAuthorization),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn token_survives_round_trip_and_debug_output_hides_the_secret() {
        let token = Token::new(0xab, [7; 32]);
        assert_eq!(
            token.reveal(),
            format!("oprc_00000000000000ab_{}", "07".repeat(32))
        );
        assert_eq!(Token::parse(token.reveal()), Some(token.clone()));
        assert!(!format!("{token:?}").contains("0707"));
        assert_eq!(token.hash().hash.len(), 32);
        assert_ne!(token.hash().hash, Token::new(0xab, [8; 32]).hash().hash);
        let whole = token.reveal();
        for bad in [
            &whole[..whole.len() - 1],
            &whole.to_uppercase(),
            "oprc_",
            "oprc_1_2",
            &format!("{whole}0"),
            "x",
        ] {
            assert_eq!(Token::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn stored_hash_never_changes() {
        assert_eq!(
            format!("{:x}", Token::new(0xab, [7; 32]).hash().hash),
            "01326f5636fe6d1515cea28ab968dd9d4e54e21a0cf1fcf1e98fdf8006d67ed4"
        );
    }
}
