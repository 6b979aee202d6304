//! Verifies JWTs. Results are cached by the token's SHA-256, so that the signature of a token in regular use
//! is checked once. A cached token becomes invalid when it expires or the issuer revokes its key. Rejected
//! tokens are not cached: made-up ones would only evict valid ones.

use std::sync::Arc;

use jsonwebtoken::crypto;
use oprc_types::access::Scopes;
use oprc_types::rate_limits::RateLimits;
use quick_cache::sync::Cache;
use sha2::{Digest as _, Sha256};

use super::config::JwtConfig;
use super::issuer_keys::IssuerKeys;
use super::jwks::{KeySet, KeyThumbprint};
use super::load_error::IssuerKeysError;
use super::rejection::JwtRejection;
use super::{claims, token};

/// Maximum length of a token.
pub(super) const TOKEN_BYTES_MAX: usize = 8 * 1024;
/// Maximum of cached tokens.
const CACHED_TOKENS_MAX: usize = 4_096;

/// A token that was valid when it was verified.
#[derive(Debug)]
pub(crate) struct VerifiedToken {
    caller: String,
    scopes: Arc<Scopes>,
    rate_limits: RateLimits,
    expires_at_ms: u64,
    signed_by: KeyThumbprint,
}

impl VerifiedToken {
    /// Name of the caller, such as `jwt:alice`.
    pub(crate) fn caller(&self) -> &str {
        &self.caller
    }

    pub(crate) fn scopes(&self) -> &Arc<Scopes> {
        &self.scopes
    }

    pub(crate) fn rate_limits(&self) -> RateLimits {
        self.rate_limits
    }
}

/// Verifies the JWTs of one issuer.
pub(crate) struct JwtVerifier {
    config: JwtConfig,
    pub(super) keys: Arc<IssuerKeys>,
    cache: Cache<[u8; 32], Arc<VerifiedToken>>,
}

impl JwtVerifier {
    /// # Errors
    /// [`IssuerKeysError`] if the issuer's keys are in a file that cannot be used.
    pub(crate) fn new(config: JwtConfig) -> Result<Self, IssuerKeysError> {
        let keys = Arc::new(IssuerKeys::new(config.keys.clone())?);
        Ok(Self {
            config,
            keys,
            cache: Cache::new(CACHED_TOKENS_MAX),
        })
    }

    /// Keeps the issuer's keys up to date, forever.
    pub(crate) async fn refresh_keys(self: Arc<Self>) {
        self.keys.clone().refresh_forever().await;
    }

    /// Verifies a token at `now_ms`.
    ///
    /// # Errors
    /// [`JwtRejection`].
    pub(crate) fn verify(
        &self,
        text: &str,
        now_ms: u64,
    ) -> Result<Arc<VerifiedToken>, JwtRejection> {
        if let Some(result) = self.known_result(text, now_ms) {
            return result;
        }
        let keys = self.keys.current();
        let keys = keys.as_ref().ok_or(JwtRejection::NoKeys)?;
        let verified = Arc::new(verify_uncached(text, keys, &self.config, now_ms)?);
        self.cache.insert(digest(text), verified.clone());
        Ok(verified)
    }

    /// Returns the result of [`Self::verify`] if it is known without checking a signature.
    pub(crate) fn known_result(
        &self,
        text: &str,
        now_ms: u64,
    ) -> Option<Result<Arc<VerifiedToken>, JwtRejection>> {
        if text.len() > TOKEN_BYTES_MAX {
            return Some(Err(JwtRejection::TooLong));
        }
        let keys = self.keys.current();
        let Some(keys) = keys.as_ref() else {
            return Some(Err(JwtRejection::NoKeys));
        };
        let cached = self
            .cache
            .get(&digest(text))
            .filter(|cached| keys.contains(&cached.signed_by))?;
        Some(if now_ms < cached.expires_at_ms {
            Ok(cached)
        } else {
            Err(JwtRejection::Expired)
        })
    }

    /// Checks that a verified token is still valid at `now_ms`.
    ///
    /// # Errors
    /// [`JwtRejection`] if it has expired or its key was revoked.
    pub(crate) fn revalidate(
        &self,
        token: &VerifiedToken,
        now_ms: u64,
    ) -> Result<(), JwtRejection> {
        let keys = self.keys.current();
        match keys.as_ref() {
            None => Err(JwtRejection::NoKeys),
            Some(_) if now_ms >= token.expires_at_ms => Err(JwtRejection::Expired),
            Some(keys) if !keys.contains(&token.signed_by) => Err(JwtRejection::UnknownKey),
            Some(_) => Ok(()),
        }
    }

    /// Refreshes the issuer's keys if a rejected token could become valid by that. Returns whether to verify
    /// it again.
    pub(crate) async fn refresh_keys_for(&self, text: &str) -> bool {
        self.has_unknown_key(text) && self.keys.refresh_now().await
    }

    /// Returns whether the key of a token may be missing in the current key set.
    pub(crate) fn has_unknown_key(&self, text: &str) -> bool {
        let keys = self.keys.current();
        let Some(keys) = keys.as_ref().filter(|_| text.len() <= TOKEN_BYTES_MAX) else {
            return false;
        };
        // a token without a key id may be signed by a new key
        token::parse(text).is_ok_and(|token| {
            token.kid.is_none() || keys.find(token.kid.as_deref(), token.algorithm).is_none()
        })
    }
}

fn digest(text: &str) -> [u8; 32] {
    Sha256::digest(text.as_bytes()).into()
}

/// Verifies signature and claims of a token.
pub(super) fn verify_uncached(
    text: &str,
    keys: &KeySet,
    config: &JwtConfig,
    now_ms: u64,
) -> Result<VerifiedToken, JwtRejection> {
    let token = token::parse(text)?;
    let key = keys
        .find(token.kid.as_deref(), token.algorithm)
        .ok_or(JwtRejection::UnknownKey)?;
    let is_valid = crypto::verify(
        token.signature,
        token.message.as_bytes(),
        key.decoding_key(),
        token.algorithm,
    );
    if !is_valid.unwrap_or(false) {
        return Err(JwtRejection::Signature);
    }
    let claims = claims::parse(&token::payload(token.message)?, config, now_ms)?;
    Ok(VerifiedToken {
        caller: claims.caller,
        scopes: Arc::new(claims.scopes),
        rate_limits: config.rate_limits,
        expires_at_ms: claims.expires_at_ms,
        signed_by: key.thumbprint(),
    })
}
