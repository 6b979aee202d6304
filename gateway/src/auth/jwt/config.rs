//! Which JWTs a gateway accepts.

use oprc_types::rate_limits::RateLimits;

use super::key_source::KeySource;

/// The issuer whose JWTs are accepted, and the claims that the gateway reads.
#[derive(Debug, Clone)]
pub struct JwtConfig {
    /// Source of the issuer's keys.
    pub keys: KeySource,
    /// Required value of claim `iss`.
    pub issuer: String,
    /// Required value of claim `aud`, which may also be an array with this value. It rejects tokens
    /// that the issuer created for other services.
    pub audience: String,
    /// Claim with the name of the caller.
    pub subject_claim: String,
    /// Claim with the scopes: a text with spaces in between, or an array.
    pub scopes_claim: String,
    /// Prefix of the scopes that are meant for oprc; scopes without it are ignored.
    pub scope_prefix: String,
    /// The limits of each subject. All tokens of a subject count together.
    pub rate_limits: RateLimits,
}
