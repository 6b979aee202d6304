//! Which JWTs a gateway accepts.

use oprc_types::rate_limits::RateLimits;

use super::key_source::KeySource;
use super::public_url::PublicUrl;

/// The two values of `iss` in Google's ID tokens. Google's guide to `OpenID` Connect tells servers
/// to accept both, although its metadata names only the first.
const GOOGLE_NAMES: [&str; 2] = ["https://accounts.google.com", "accounts.google.com"];

/// The issuer whose JWTs are accepted, and the claims that the gateway reads.
#[derive(Debug, Clone)]
pub struct JwtConfig {
    /// Source of the issuer's keys.
    pub keys: KeySource,
    /// Required value of claim `iss`.
    pub issuer: String,
    /// For the first issuer: the earlier first issuer, whose users this one takes over.
    pub replaces: Option<String>,
    /// Claim `aud`, which may be an array, must have one of these values. That rejects tokens that
    /// the issuer created for other services. A token without `aud` needs one in `client_id`.
    pub audiences: Vec<String>,
    /// With it, `aud` may instead be the URL of a class's MCP server (RFC 8707). Such a token is
    /// valid only there.
    pub public_url: Option<PublicUrl>,
    /// Claim with the name of the caller.
    pub subject_claim: String,
    /// What precedes the subject in the id of a user, so that those of several issuers stay apart.
    pub user_prefix: String,
    /// The `user_prefix` of each other issuer. No id of this issuer may begin with one.
    pub other_prefixes: Vec<String>,
    /// Claim with the scopes: a text with spaces in between, or an array. Without one, tokens have
    /// no scopes, because a page can ask most providers for any.
    pub scopes_claim: Option<String>,
    /// Prefix of the scopes that are meant for oprc; scopes without it are ignored.
    pub scope_prefix: String,
    /// The limits of each subject. All tokens of a subject count together.
    pub rate_limits: RateLimits,
}

impl JwtConfig {
    /// The default of `subject_claim`.
    pub const SUBJECT_CLAIM: &str = "sub";
    /// The default of `scope_prefix`. An issuer's own scopes, such as `read` or `admin`, must not
    /// be taken for those of oprc.
    pub const SCOPE_PREFIX: &str = "oprc:";

    /// Returns the accepted values of the claim `iss`: `issuer`, and any other spelling that this
    /// issuer uses.
    pub(super) fn issuer_names(&self) -> Vec<&str> {
        if GOOGLE_NAMES.contains(&self.issuer.as_str()) {
            GOOGLE_NAMES.to_vec()
        } else {
            vec![self.issuer.as_str()]
        }
    }
}
