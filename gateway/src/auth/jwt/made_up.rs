//! The tokens of made-up users, for development and tests. Nothing about them is verified.
//!
//! Only a gateway without authentication reads them. There, a request without a token may do
//! everything, so such a token can only take permissions away.

use oprc_types::clock::now_ms;
use oprc_types::rate_limits::RateLimits;
use serde_json::json;

use super::verifier::{JwtRejection, VerifiedToken, unverified_claims};

/// The token `dev.NAME` is short for a JWT whose only claim is the subject `NAME`.
pub const MADE_UP_USER_PREFIX: &str = "dev.";

/// Whether a token is `dev.NAME` or a JWT without a signature (RFC 7519, section 6).
pub(crate) fn is_made_up(text: &str) -> bool {
    text.starts_with(MADE_UP_USER_PREFIX)
        || (text.ends_with('.') && unverified_claims(text).is_some())
}

/// Returns the user of `dev.NAME` or of a JWT. The JWT may have a signature, so that a page with a
/// real sign-in does not act as the developer.
///
/// # Errors
/// The token is malformed, has no valid subject, or has expired.
pub(crate) fn made_up_user(text: &str, limits: RateLimits) -> Result<VerifiedToken, JwtRejection> {
    let claims = match text.strip_prefix(MADE_UP_USER_PREFIX) {
        Some(name) => json!({ "sub": name }),
        None => unverified_claims(text)
            .ok_or_else(|| JwtRejection::Invalid("it is malformed".into()))?,
    };

    let token = VerifiedToken::made_up(&claims, limits)?;
    if token.has_expired(now_ms()) {
        return Err(JwtRejection::Expired);
    }
    Ok(token)
}
