//! Which JWTs a gateway accepts.

use oprc_types::rate_limits::RateLimits;

use super::key_source::KeySource;
use super::public_url::PublicUrl;

/// The issuer whose JWTs are accepted, and the claims that the gateway reads.
#[derive(Debug, Clone)]
pub struct JwtConfig {
    /// Source of the issuer's keys.
    pub keys: KeySource,
    /// Required value of claim `iss`.
    pub issuer: String,
    /// Claim `aud`, which may be an array, must have one of these values. That rejects tokens that
    /// the issuer created for other services.
    pub audiences: Vec<String>,
    /// With it, `aud` may instead be the URL of a class's MCP server (RFC 8707). Such a token is
    /// valid only there.
    pub public_url: Option<PublicUrl>,
    /// Claim with the name of the caller.
    pub subject_claim: String,
    /// Claim with the scopes: a text with spaces in between, or an array.
    pub scopes_claim: String,
    /// Prefix of the scopes that are meant for oprc; scopes without it are ignored.
    pub scope_prefix: String,
    /// The limits of each subject. All tokens of a subject count together.
    pub rate_limits: RateLimits,
}

impl JwtConfig {
    /// The default of `subject_claim`.
    pub const SUBJECT_CLAIM: &str = "sub";
    /// The default of `scopes_claim` (RFC 8693, 4.2).
    pub const SCOPES_CLAIM: &str = "scope";
    /// The default of `scope_prefix`. An issuer's own scopes, such as `read` or `admin`, must not
    /// be taken for those of oprc.
    pub const SCOPE_PREFIX: &str = "oprc:";
}
