//! API keys as the catalog stores them, and their changes.

use super::token::TokenHash;
use crate::rate_limits::RateLimits;

/// Most keys of one cluster.
pub const API_KEYS_MAX: usize = 1_000;
/// Valid tokens of one key: the current one, and the previous one until a rotation is complete.
pub const TOKENS_PER_KEY_MAX: usize = 2;
/// Name of the operator's root key. No key in the catalog may have it.
pub const ROOT_KEY: &str = "root";
/// The name of a caller with an API key is this prefix and the name of the key.
pub const KEY_CALLER_PREFIX: &str = "key:";
/// The name of a caller with a JWT is this prefix and the subject.
pub const JWT_CALLER_PREFIX: &str = "jwt:";

/// An API key as the catalog stores it, without its secret.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ApiKey {
    /// Unique; a [`KeyName`](crate::id::KeyName).
    #[prost(string, tag = "1")]
    pub name: String,
    /// Each one parses as a [`Scope`](super::Scope).
    #[prost(string, repeated, tag = "2")]
    pub scopes: Vec<String>,
    /// Hashes of the valid tokens, the newest first; up to [`TOKENS_PER_KEY_MAX`].
    #[prost(message, repeated, tag = "3")]
    pub tokens: Vec<TokenHash>,
    /// When the key was created, in milliseconds since the Unix epoch.
    #[prost(uint64, tag = "4")]
    pub created_at_ms: u64,
    /// When the key expires, in milliseconds since the Unix epoch; 0 for never.
    #[prost(uint64, tag = "5")]
    pub expires_at_ms: u64,
    /// Rate limits at each gateway; absent for none.
    #[prost(message, optional, tag = "8")]
    pub rates: Option<RateLimits>,
}

/// A change of the API keys.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct ChangeKey {
    /// The change.
    #[prost(oneof = "KeyChange", tags = "1, 2, 3, 4")]
    pub change: Option<KeyChange>,
}

impl ApiKey {
    /// Whether an administrator has yet to confirm a token of this key.
    pub fn has_unconfirmed_token(&self) -> bool {
        self.tokens.iter().any(|token| token.is_unconfirmed)
    }

    /// Whether the presented token is a valid one of this key at `now_ms`. The comparison takes the
    /// same time for all hashes, so that timing reveals nothing about them.
    pub fn accepts(&self, presented: &TokenHash, now_ms: u64) -> bool {
        let is_valid = |until_ms: u64| until_ms == 0 || now_ms < until_ms;
        let is_equal = |left: &[u8], right: &[u8]| {
            left.len() == right.len()
                && left
                    .iter()
                    .zip(right)
                    .fold(0, |difference, (a, b)| difference | (a ^ b))
                    == 0
        };
        let mut candidates = self.tokens.iter().filter(|token| {
            token.id == presented.id && !token.is_unconfirmed && is_valid(token.valid_until_ms)
        });
        is_valid(self.expires_at_ms)
            && candidates.any(|token| is_equal(&token.hash, &presented.hash))
    }
}

/// See [`ChangeKey`].
#[derive(Clone, PartialEq, Eq, prost::Oneof)]
pub enum KeyChange {
    /// Create a key. Idempotent.
    #[prost(message, tag = "1")]
    Create(ApiKey),
    /// Replace the token of a key.
    #[prost(message, tag = "2")]
    Rotate(RotateKey),
    /// Delete the key with this name.
    #[prost(string, tag = "3")]
    Revoke(String),
    /// Make the unconfirmed tokens of the key with this name valid.
    #[prost(string, tag = "4")]
    Confirm(String),
}

/// See [`KeyChange::Rotate`].
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct RotateKey {
    /// The name of the key.
    #[prost(string, tag = "1")]
    pub name: String,
    /// The new token.
    #[prost(message, required, tag = "2")]
    pub token: TokenHash,
    /// When the previous token expires, in milliseconds since the Unix epoch; 0 for now.
    #[prost(uint64, tag = "3")]
    pub previous_valid_until_ms: u64,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Token;

    #[test]
    fn unconfirmed_token_is_not_accepted() {
        let token = Token::new(1, [1; 32]).hash();
        let key = |is_unconfirmed| ApiKey {
            tokens: vec![TokenHash {
                is_unconfirmed,
                ..token.clone()
            }],
            ..ApiKey::default()
        };
        assert!(key(false).accepts(&token, 0) && !key(false).has_unconfirmed_token());
        assert!(!key(true).accepts(&token, 0) && key(true).has_unconfirmed_token());
    }
}
