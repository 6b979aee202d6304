//! Reads the claims of a JWT: issuer, audience, validity, caller and scopes.

use oprc_types::access::{JWT_CALLER_PREFIX, Scopes};
use oprc_types::plain_json::PlainJson;
use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use serde_json::{Map, Value};

use super::config::JwtConfig;
use super::rejection::JwtRejection;

/// Tolerated difference between the clocks of issuer and gateway.
const LEEWAY_MS: u64 = 30_000;
/// Maximum length of a subject (`OpenID` Connect Core, section 2).
const SUBJECT_BYTES_MAX: usize = 255;
/// Characters that are encoded in caller names, because they could forge an entry in a list or a log.
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b'%');

/// The claims that the gateway uses.
pub(super) struct Claims {
    pub(super) caller: String,
    pub(super) scopes: Scopes,
    /// Expiry including the leeway.
    pub(super) expires_at_ms: u64,
}

/// Parses and checks the claims of a token with a valid signature.
pub(super) fn parse(
    payload: &[u8],
    config: &JwtConfig,
    now_ms: u64,
) -> Result<Claims, JwtRejection> {
    let Ok(PlainJson(Value::Object(claims))) = serde_json::from_slice(payload) else {
        return Err(JwtRejection::Form);
    };
    if claims.get("iss").and_then(Value::as_str) != Some(&config.issuer) {
        return Err(JwtRejection::Issuer);
    }
    if !texts(claims.get("aud")).any(|audience| audience == config.audience) {
        return Err(JwtRejection::Audience);
    }
    let expires_at_ms = time_ms(&claims, "exp")?
        .ok_or(JwtRejection::NoExpiry)?
        .saturating_add(LEEWAY_MS);
    if now_ms >= expires_at_ms {
        return Err(JwtRejection::Expired);
    }
    if time_ms(&claims, "nbf")?.is_some_and(|start_ms| now_ms.saturating_add(LEEWAY_MS) < start_ms)
    {
        return Err(JwtRejection::Early);
    }
    let subject = find(&claims, &config.subject_claim).and_then(Value::as_str);
    let subject = subject
        .filter(|name| (1..=SUBJECT_BYTES_MAX).contains(&name.len()))
        .ok_or(JwtRejection::Subject)?;
    let caller = format!(
        "{JWT_CALLER_PREFIX}{}",
        utf8_percent_encode(subject, ESCAPED)
    );
    let scopes = texts(find(&claims, &config.scopes_claim)).flat_map(str::split_ascii_whitespace);
    let scopes = scopes.filter_map(|scope| scope.strip_prefix(config.scope_prefix.as_str()));
    Ok(Claims {
        caller,
        scopes: Scopes::from_words(scopes),
        expires_at_ms,
    })
}

/// Reads a `NumericDate`: seconds since the Unix epoch, possibly with a fraction. Returns milliseconds.
fn time_ms(claims: &Map<String, Value>, name: &str) -> Result<Option<u64>, JwtRejection> {
    let Some(value) = claims.get(name) else {
        return Ok(None);
    };
    let seconds = value
        .as_f64()
        .filter(|seconds| *seconds >= 0.0)
        .ok_or(JwtRejection::Form)?;
    #[allow(
        clippy::cast_sign_loss,
        reason = "the number is not negative, and the cast saturates"
    )]
    Ok(Some((seconds * 1_000.0) as u64))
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

/// Finds the claim with the name `path`, or else the nested claim at this path of names separated by dots.
/// The names may contain dots themselves.
fn find<'c>(claims: &'c Map<String, Value>, path: &str) -> Option<&'c Value> {
    claims.get(path).or_else(|| {
        let (outer, inner) = path.split_once('.')?;
        find(claims.get(outer)?.as_object()?, inner)
    })
}
