//! Verifies JWTs. Results are cached by the token's SHA-256, so that the signature of a token in
//! regular use is checked once. A cached token becomes invalid when it expires or the issuer
//! revokes its key. Rejected tokens are not cached: made-up ones would only evict valid ones.

use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use jsonwebtoken::errors::{Error, ErrorKind};
use jsonwebtoken::{Algorithm, Validation, decode, decode_header};
use oprc_types::access::{Scopes, jwt_caller};
use oprc_types::clock::now_ms;
use oprc_types::limits::{KIB, MIB};
use oprc_types::plain_json::PlainJson;
use oprc_types::rate_limits::RateLimits;
use quick_cache::Weighter;
use quick_cache::sync::Cache;
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::config::JwtConfig;
use super::issuer_keys::IssuerKeys;
use super::jwks::{KeySet, KeyThumbprint};
use super::load_error::IssuerKeysError;

/// Maximum length of a token.
pub(super) const TOKEN_BYTES_MAX: usize = 32 * KIB;
/// Maximum of [`header_nesting`].
const HEADER_NESTING_MAX: usize = 256;
/// The memory of cached tokens.
const CACHED_BYTES_MAX: usize = 16 * MIB;
/// What a cached token needs besides its claims.
const CACHED_BYTES_MIN: usize = KIB;
/// The claim with the scopes of a made-up user (RFC 8693, 4.2).
const MADE_UP_SCOPES_CLAIM: &str = "scope";
/// The rate of a user, in calls per second, unless the gateway has one for all subjects.
const USER_RATE: u64 = 200;
/// The burst with that rate. A page can begin with all its subscriptions at once.
const USER_BURST: u64 = 2_000;
/// Tolerated difference between the clocks of issuer and gateway, in seconds.
const LEEWAY_S: u64 = 30;
/// Accepted values of `typ`, if present: plain JWTs and access tokens. Issuers sign other tokens
/// with the same keys, such as logout tokens.
const TYPES: [&str; 2] = ["jwt", "at+jwt"];

/// Why a JWT is rejected. The reason goes to the log, not to the client.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum JwtRejection {
    /// The only reason that is not a fault of the token.
    #[error("the issuer's keys are not loaded")]
    NoKeys,
    #[error("it is longer than {TOKEN_BYTES_MAX} bytes")]
    TooLong,
    #[error("its type or an extension is not supported")]
    Kind,
    #[error("the issuer has no key with its key id and algorithm")]
    UnknownKey,
    #[error("it is signed with a shared secret, such as HS256; the issuer must use a key pair")]
    SharedSecret,
    #[error("its issuer is not in --jwt-issuer")]
    Issuer,
    #[error("its audience {0} is not in --jwt-audience")]
    Audience(String),
    #[error("it has expired")]
    Expired,
    #[error(
        "its subject is missing, is longer than 255 bytes, or is like the id of a key or of another issuer's user"
    )]
    Subject,
    #[error("its audience is the MCP server of one class")]
    OtherPath,
    /// Its form, its signature or a registered claim.
    #[error("{0}")]
    Invalid(String),
}

impl From<Error> for JwtRejection {
    fn from(error: Error) -> Self {
        match error.kind() {
            ErrorKind::ExpiredSignature => Self::Expired,
            ErrorKind::InvalidIssuer => Self::Issuer,
            _ => Self::Invalid(error.to_string()),
        }
    }
}

/// The part of the gateway that a token was issued for.
#[derive(Debug)]
enum Audience {
    Gateway,
    /// The MCP servers at these paths. A user who connects an assistant gives it only their tools.
    Paths(Vec<String>),
}

impl Audience {
    /// Reads the claim `aud`; `None` if the token is for other services.
    fn of(claims: &Value, config: &JwtConfig) -> Option<Self> {
        let named = || texts(audience_claim(claims));
        if named().any(|name| config.audiences.iter().any(|own| own == name)) {
            return Some(Self::Gateway);
        }

        let base = config.public_url.as_ref()?;
        let paths = named().filter_map(|url| base.mcp_path(url));
        let paths: Vec<_> = paths.map(str::to_owned).collect();
        (!paths.is_empty()).then_some(Self::Paths(paths))
    }
}

/// The claim that says whom a token is for. The access tokens of Amazon Cognito have no `aud`.
fn audience_claim(claims: &Value) -> Option<&Value> {
    claims.get("aud").or_else(|| claims.get("client_id"))
}

/// A token that was valid when it was verified.
#[derive(Debug)]
pub(crate) struct VerifiedToken {
    caller: String,
    /// Empty for a made-up user.
    issuer: String,
    claims: Bytes,
    audience: Audience,
    scopes: Arc<Scopes>,
    rate_limits: RateLimits,
    expires_at_ms: u64,
    signed_by: KeyThumbprint,
}

impl VerifiedToken {
    /// The token of a made-up user. No issuer has its key, so a [`JwtVerifier`] never accepts it.
    pub(super) fn made_up(claims: &Value, rate_limits: RateLimits) -> Result<Self, JwtRejection> {
        let subject = claims[JwtConfig::SUBJECT_CLAIM].as_str();
        Ok(Self {
            caller: subject.and_then(jwt_caller).ok_or(JwtRejection::Subject)?,
            issuer: String::new(),
            claims: claims.to_string().into(),
            audience: Audience::Gateway,
            scopes: Arc::new(scopes(
                claims,
                Some(MADE_UP_SCOPES_CLAIM),
                JwtConfig::SCOPE_PREFIX,
            )),
            rate_limits,
            expires_at_ms: expires_at_ms(claims).unwrap_or(u64::MAX),
            signed_by: KeyThumbprint::default(),
        })
    }

    pub(crate) fn has_expired(&self, now_ms: u64) -> bool {
        now_ms >= self.expires_at_ms
    }

    /// Name of the caller, such as `jwt:alice`.
    pub(crate) fn caller(&self) -> &str {
        &self.caller
    }

    /// All its claims, as a JSON object. The length of a token limits their size.
    pub(crate) fn claims(&self) -> &Bytes {
        &self.claims
    }

    /// Whether the token is valid for a request with this path, or for one without any.
    pub(crate) fn is_valid_at(&self, path: Option<&str>) -> bool {
        match &self.audience {
            Audience::Gateway => true,
            Audience::Paths(paths) => paths.iter().any(|own| Some(own.as_str()) == path),
        }
    }

    pub(crate) fn scopes(&self) -> &Arc<Scopes> {
        &self.scopes
    }

    pub(crate) fn rate_limits(&self) -> RateLimits {
        if self.rate_limits.rate > 0 || !self.scopes.is_empty() {
            return self.rate_limits;
        }
        RateLimits {
            rate: USER_RATE,
            burst: USER_BURST,
            ..self.rate_limits
        }
    }
}

/// Weighs a cached token by its memory.
#[derive(Clone)]
struct TokenBytes;

impl Weighter<[u8; 32], Arc<VerifiedToken>> for TokenBytes {
    fn weight(&self, _: &[u8; 32], token: &Arc<VerifiedToken>) -> u64 {
        (CACHED_BYTES_MIN + token.claims.len()) as u64
    }
}

/// Verifies the JWTs of one issuer.
pub(crate) struct JwtVerifier {
    config: JwtConfig,
    pub(super) keys: Arc<IssuerKeys>,
    cache: Cache<[u8; 32], Arc<VerifiedToken>, TokenBytes>,
}

impl JwtVerifier {
    /// # Errors
    /// [`IssuerKeysError`] if the issuer's keys are in a file that cannot be used.
    pub(crate) fn new(config: JwtConfig) -> Result<Self, IssuerKeysError> {
        let keys = Arc::new(IssuerKeys::new(config.keys.clone())?);
        Ok(Self {
            config,
            keys,
            cache: Cache::with_weighter(
                CACHED_BYTES_MAX / CACHED_BYTES_MIN,
                CACHED_BYTES_MAX as u64,
                TokenBytes,
            ),
        })
    }

    /// Keeps the issuer's keys up to date, forever.
    pub(crate) async fn refresh_keys(self: Arc<Self>) {
        self.keys.clone().refresh_forever().await;
    }

    /// Returns the verifier of the issuer that a token claims to be of. Nothing is verified. An
    /// issuer that is configured with exactly the token's spelling takes precedence, so that each
    /// of two configured spellings keeps its own users.
    pub(crate) fn named_by<'v>(verifiers: &'v [Arc<Self>], text: &str) -> Option<&'v Self> {
        let claims = unverified_claims(text)?;
        let name = claims["iss"].as_str()?;
        let all = || verifiers.iter().map(Arc::as_ref);
        all()
            .find(|it| it.config.issuer == name)
            .or_else(|| all().find(|it| it.config.issuer_names().contains(&name)))
    }

    /// Whether a verified token is of this issuer.
    pub(crate) fn has_verified(&self, token: &VerifiedToken) -> bool {
        token.issuer == self.config.issuer
    }

    /// Whether a token claims to be for this gateway. Nothing is verified.
    pub(crate) fn is_addressed_here(&self, text: &str) -> bool {
        unverified_claims(text).is_some_and(|claims| {
            texts(claims.get("iss")).any(|issuer| self.config.issuer_names().contains(&issuer))
                && Audience::of(&claims, &self.config).is_some()
        })
    }

    /// Verifies a token. If the issuer may have a new key for it, refreshes the keys and tries
    /// again.
    ///
    /// # Errors
    /// [`JwtRejection`].
    pub(crate) async fn verify_or_refresh(
        &self,
        text: &str,
    ) -> Result<Arc<VerifiedToken>, JwtRejection> {
        match self.verify(text) {
            // a token without a key id may be signed by a key that has replaced the only one
            Err(JwtRejection::Invalid(_))
                if decode_header(text).is_ok_and(|header| header.kid.is_none()) => {}
            Err(JwtRejection::UnknownKey) => {}
            result => return result,
        }
        self.keys.refresh_now().await;
        self.verify(text)
    }

    /// Verifies a token with the present keys.
    pub(super) fn verify(&self, text: &str) -> Result<Arc<VerifiedToken>, JwtRejection> {
        if text.len() > TOKEN_BYTES_MAX {
            return Err(JwtRejection::TooLong);
        }
        let digest: [u8; 32] = Sha256::digest(text).into();
        if let Some(cached) = self.cache.get(&digest)
            && self.revalidate(&cached, now_ms()).is_ok()
        {
            return Ok(cached);
        }
        let keys = self.keys.current();
        let keys = keys.as_ref().ok_or(JwtRejection::NoKeys)?;
        let verified = Arc::new(verify_uncached(text, keys, &self.config)?);
        // `jsonwebtoken` compares whole seconds, and so accepts a token for which a stream has
        // already ended
        self.revalidate(&verified, now_ms())?;
        self.cache.insert(digest, verified.clone());
        Ok(verified)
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
            Some(_) if token.has_expired(now_ms) => Err(JwtRejection::Expired),
            Some(keys) if !keys.contains(&token.signed_by) => Err(JwtRejection::UnknownKey),
            Some(_) => Ok(()),
        }
    }
}

/// An upper bound on the levels of a token's header: its brackets and escapes. The header is parsed
/// before any signature is checked, and `serde_json` begins its own count of levels again in
/// certain strings.
fn header_nesting(token: &str) -> usize {
    let header = URL_SAFE_NO_PAD.decode(token.split('.').next().unwrap_or_default());
    let bytes = header.unwrap_or_default().into_iter();
    bytes.filter(|byte| b"[{\\".contains(byte)).count()
}

/// Verifies signature and claims of a token. The key set has no symmetric keys, so only the issuer
/// can have signed it.
pub(super) fn verify_uncached(
    text: &str,
    keys: &KeySet,
    config: &JwtConfig,
) -> Result<VerifiedToken, JwtRejection> {
    if header_nesting(text) > HEADER_NESTING_MAX {
        return Err(JwtRejection::TooLong);
    }
    let header = decode_header(text)?;
    let typ = header
        .typ
        .as_deref()
        .unwrap_or(TYPES[0])
        .to_ascii_lowercase();
    let has_extension = header.crit.is_some() || header.enc.is_some() || header.zip.is_some();
    if has_extension || !TYPES.contains(&typ.trim_start_matches("application/")) {
        return Err(JwtRejection::Kind);
    }
    if matches!(
        header.alg,
        Algorithm::HS256 | Algorithm::HS384 | Algorithm::HS512
    ) {
        return Err(JwtRejection::SharedSecret);
    }
    let key = keys
        .find(header.kid.as_deref(), header.alg)
        .ok_or(JwtRejection::UnknownKey)?;
    let mut validation = Validation::new(header.alg);
    validation.set_required_spec_claims(&["exp", "iss"]);
    validation.set_issuer(&config.issuer_names());
    validation.validate_aud = false; // `Audience::of` checks it
    validation.validate_nbf = true;
    validation.leeway = LEEWAY_S;
    let PlainJson(claims) = decode(text, &key.decoding_key, &validation)?.claims;

    let audience = Audience::of(&claims, config).ok_or_else(|| {
        JwtRejection::Audience(audience_claim(&claims).unwrap_or(&Value::Null).to_string())
    })?;
    let subject = find(&claims, &config.subject_claim).and_then(Value::as_str);
    let id = subject
        .filter(|it| !it.is_empty())
        .map(|subject| config.user_prefix.clone() + subject);
    let is_own = |id: &String| {
        !config
            .other_prefixes
            .iter()
            .any(|other| id.starts_with(other))
    };
    let caller = id.filter(is_own).and_then(|id| jwt_caller(&id));
    Ok(VerifiedToken {
        caller: caller.ok_or(JwtRejection::Subject)?,
        issuer: config.issuer.clone(),
        audience,
        claims: claims.to_string().into(),
        scopes: Arc::new(scopes(
            &claims,
            config.scopes_claim.as_deref(),
            &config.scope_prefix,
        )),
        rate_limits: config.rate_limits,
        expires_at_ms: expires_at_ms(&claims).unwrap_or_default(),
        signed_by: key.thumbprint,
    })
}

/// The time in the claim `exp`, with the leeway.
fn expires_at_ms(claims: &Value) -> Option<u64> {
    #[allow(clippy::cast_sign_loss, reason = "the cast saturates")]
    let ms = (claims["exp"].as_f64()? * 1_000.0) as u64;
    Some(ms.saturating_add(LEEWAY_S * 1_000))
}

pub(super) fn unverified_claims(text: &str) -> Option<Value> {
    if text.len() > TOKEN_BYTES_MAX {
        return None;
    }
    let json = URL_SAFE_NO_PAD.decode(text.split('.').nth(1)?).ok()?;
    let PlainJson(claims) = serde_json::from_slice(&json).ok()?;
    Some(claims)
}

fn scopes(claims: &Value, name: Option<&str>, prefix: &str) -> Scopes {
    let words =
        texts(name.and_then(|name| find(claims, name))).flat_map(str::split_ascii_whitespace);
    Scopes::from_words(words.filter_map(|word| word.strip_prefix(prefix)))
}

/// The texts in a claim that is either a text or an array.
fn texts(claim: Option<&Value>) -> impl Iterator<Item = &str> {
    let values = match claim {
        Some(Value::Array(values)) => values.as_slice(),
        Some(value) => std::slice::from_ref(value),
        None => &[],
    };
    values.iter().filter_map(Value::as_str)
}

/// Finds the claim with the name `path`, or else the nested claim at this path of names separated
/// by dots. The names may contain dots themselves.
fn find<'c>(claims: &'c Value, path: &str) -> Option<&'c Value> {
    claims.get(path).or_else(|| {
        let (outer, inner) = path.split_once('.')?;
        find(claims.get(outer)?, inner)
    })
}
