//! `/keys`: creates, lists, rotates, confirms and revokes API keys. A response contains the token only when it was
//! just created; the catalog stores its hash.
//!
//! A gateway without authentication cannot know who creates a key. Tokens that it creates are therefore not valid
//! until an administrator confirms the key, through a gateway with authentication.

use hyper::StatusCode;
use hyper::header::{CACHE_CONTROL, HeaderValue, LOCATION};
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::access::{ApiKey, ChangeKey, KeyChange, RotateKey, Token, TokenHash};
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::id::KeyName;
use oprc_types::limits::{BURST, CALLS_PER_S, CONCURRENCY, PAYLOAD_KIB};
use oprc_types::rate_limits::RateLimits;
use oprc_types::wire::{Answer, Op};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::auth;
use crate::handlers::audit::change_catalog;
use crate::handlers::page_json::Listing;
use crate::http::api_error::ApiError;
use crate::http::request::body::RequestBody;
use crate::http::request::media_type::{expect_json, json_text};
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, empty, json};

/// Maximum size of a request body.
const BODY_BYTES_MAX: usize = 64 * 1024;
/// Maximum lifetime of a key, and of a replaced token after a rotation: ten years.
const LIFETIME_S_MAX: u64 = 10 * 365 * 24 * 3_600;

/// A key to create.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct CreateKeyRequest {
    /// A letter, then up to 63 letters, digits, `_` or `-`.
    name: String,
    /// Each scope is `admin`, or one of `read`, `invoke` and `deploy`. The latter can be restricted to a
    /// class (`read:Counter`) or to classes with a common prefix (`read:Shop*`).
    scopes: Vec<String>,
    /// Lifetime in seconds; by default the key does not expire.
    #[serde(default)]
    expires_in_s: Option<u64>,
    /// Limits at each gateway.
    #[serde(default)]
    limits: Option<LimitsDocument>,
}

/// The limits of a key. They apply at each gateway separately. An absent member means no limit.
#[derive(Default, Deserialize, Serialize, JsonSchema)]
#[schemars(rename = "KeyLimits")]
#[serde(default, deny_unknown_fields)]
pub(crate) struct LimitsDocument {
    /// Average number of calls per second.
    #[schemars(with = "u64", range(min = 1, max = CALLS_PER_S.cap))]
    #[serde(skip_serializing_if = "Option::is_none")]
    calls_per_s: Option<u64>,
    /// Number of calls that may arrive at once; requires `calls_per_s`, which is also the default.
    #[schemars(with = "u64", range(min = 1, max = BURST.cap))]
    #[serde(skip_serializing_if = "Option::is_none")]
    burst: Option<u64>,
    /// Number of calls that may run at the same time.
    #[schemars(with = "u64", range(min = 1, max = CONCURRENCY.cap))]
    #[serde(skip_serializing_if = "Option::is_none")]
    concurrency: Option<u64>,
    /// Size of a request body in KiB.
    #[schemars(with = "u64", range(min = 1, max = PAYLOAD_KIB.cap))]
    #[serde(skip_serializing_if = "Option::is_none")]
    payload_kib: Option<u64>,
}

impl LimitsDocument {
    fn new(limits: &RateLimits) -> Self {
        let RateLimits {
            calls_per_s,
            burst,
            concurrency,
            payload_kib,
        } = *limits;
        Self {
            calls_per_s: nonzero(calls_per_s),
            burst: nonzero(burst),
            concurrency: nonzero(concurrency),
            payload_kib: nonzero(payload_kib),
        }
    }

    /// The limits as the catalog stores them: 0 stands for no limit, and `None` for no limits at all.
    fn to_rate_limits(&self) -> Result<Option<RateLimits>, ApiError> {
        let members = [
            ("calls_per_s", self.calls_per_s),
            ("burst", self.burst),
            ("concurrency", self.concurrency),
            ("payload_kib", self.payload_kib),
        ];
        if let Some((name, _)) = members.iter().find(|(_, value)| *value == Some(0)) {
            return Err(
                ApiError::invalid(format!("limits.{name} = 0 is not allowed"))
                    .hint("omit the member for no limit"),
            );
        }
        let [calls_per_s, burst, concurrency, payload_kib] =
            members.map(|(_, value)| value.unwrap_or(0));
        let limits = RateLimits {
            calls_per_s,
            burst,
            concurrency,
            payload_kib,
        };
        limits.check()?;
        Ok(Some(limits).filter(|limits| *limits != RateLimits::default()))
    }
}

/// Options of a rotation.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RotateKeyRequest {
    /// Seconds until the previous token becomes invalid; by default it becomes invalid immediately.
    #[serde(default)]
    grace_s: u64,
}

/// An API key.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Key")]
pub(crate) struct KeyDocument<'a> {
    name: &'a str,
    scopes: &'a [String],
    /// Milliseconds since the Unix epoch.
    created_at_ms: u64,
    /// Milliseconds since the Unix epoch; null if the key does not expire.
    expires_at_ms: Option<u64>,
    limits: LimitsDocument,
    /// The valid tokens, newest first.
    tokens: Vec<TokenDocument>,
    /// The new token. Only the response that creates it contains it.
    #[serde(skip_serializing_if = "Option::is_none")]
    token: Option<&'a str>,
}

/// A valid token of a key, without its secret part.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "KeyToken")]
struct TokenDocument {
    /// The first characters of the token.
    id: String,
    /// When the token becomes invalid, in milliseconds since the Unix epoch; null for the current token.
    until_ms: Option<u64>,
    /// The token was created without authentication, and is not valid until an administrator confirms the key.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    unconfirmed: bool,
}

/// `None` for 0, with which the catalog encodes an absent number.
const fn nonzero(value: u64) -> Option<u64> {
    if value == 0 { None } else { Some(value) }
}

impl<'a> KeyDocument<'a> {
    fn new(key: &'a ApiKey, new_token: Option<&'a Token>) -> Self {
        let token = |token: &TokenHash| TokenDocument {
            id: token.public_part(),
            until_ms: nonzero(token.valid_until_ms),
            unconfirmed: token.is_unconfirmed,
        };
        Self {
            name: &key.name,
            scopes: &key.scopes,
            created_at_ms: key.created_at_ms,
            expires_at_ms: nonzero(key.expires_at_ms),
            limits: LimitsDocument::new(&key.rates.unwrap_or_default()),
            tokens: key.tokens.iter().map(token).collect(),
            token: new_token.map(Token::reveal),
        }
    }
}

/// `GET /keys`: all keys, ordered by name.
pub(crate) async fn list(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let view = context.state.load_catalog(context.deadline.at).await?;
    let items = view
        .keys
        .iter()
        .map(|key| KeyDocument::new(key, None))
        .collect();
    Ok(json(StatusCode::OK, &Listing::complete(items))?)
}

/// `POST /keys`: creates a key and returns it with its token.
pub(crate) async fn create(
    context: &RequestContext<'_>,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let body = context.read_json(body, BODY_BYTES_MAX).await?;
    let wanted: CreateKeyRequest = serde_json::from_slice(&body.bytes).map_err(|error| {
        ApiError::invalid(format!("invalid request body: {error}")).hint(
            "send {\"name\": ..., \"scopes\": [\"read:Counter\", ...]}; expires_in_s and limits are optional",
        )
    })?;
    let token = new_token()?;
    let created_at_ms = now_ms();
    let key = ApiKey {
        name: KeyName::parse(&wanted.name)?.as_str().to_owned(),
        scopes: wanted.scopes,
        tokens: vec![stored_token(context, &token)],
        created_at_ms,
        expires_at_ms: match wanted.expires_in_s {
            None => 0,
            Some(seconds) => expiry_ms(created_at_ms, "expires_in_s", seconds)?,
        },
        rates: wanted.limits.unwrap_or_default().to_rate_limits()?,
    };
    change(context, KeyChange::Create(key.clone()))
        .await
        .map_err(|error| error.on("create key", &key.name))?;
    let mut response = uncached_json(StatusCode::CREATED, &KeyDocument::new(&key, Some(&token)))?;
    if let Ok(location) = HeaderValue::try_from(format!("/api/v1/keys/{}", key.name)) {
        response.headers_mut().insert(LOCATION, location);
    }
    Ok(response)
}

/// `POST /keys/{name}/rotate`: replaces the token of a key and returns the new one.
pub(crate) async fn rotate(
    context: &RequestContext<'_>,
    name: &KeyName,
    body: RequestBody,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    let body = context.read(body, BODY_BYTES_MAX).await?;
    let rotation: RotateKeyRequest = if body.bytes.is_empty() {
        RotateKeyRequest::default()
    } else {
        expect_json(context.headers())?;
        serde_json::from_slice(&json_text(context.headers(), &body.bytes)?).map_err(|error| {
            ApiError::invalid(format!("invalid request body: {error}"))
                .hint("send {\"grace_s\": SECONDS}, or no body to invalidate the previous token immediately")
        })?
    };
    let token = new_token()?;
    let before_until_ms = match rotation.grace_s {
        0 => 0,
        seconds => expiry_ms(now_ms(), "grace_s", seconds)?,
    };
    let rotate = RotateKey {
        name: name.as_str().to_owned(),
        token: stored_token(context, &token),
        previous_valid_until_ms: before_until_ms,
    };
    change(context, KeyChange::Rotate(rotate)).await?;
    let view = context.state.catalog();
    uncached_json(
        StatusCode::OK,
        &KeyDocument::new(changed_key(&view, name)?, Some(&token)),
    )
}

/// `POST /keys/{name}/confirm`: makes a key valid that was created without authentication.
pub(crate) async fn confirm(
    context: &RequestContext<'_>,
    name: &KeyName,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    if !context.caller.is_authenticated() {
        let detail = "this gateway requires no credentials, so everyone could confirm the key";
        return Err(ApiError::new(Code::Conflict, detail).hint("use a gateway with --auth"));
    }
    change(context, KeyChange::Confirm(name.as_str().to_owned())).await?;
    let view = context.state.catalog();
    Ok(json(
        StatusCode::OK,
        &KeyDocument::new(changed_key(&view, name)?, None),
    )?)
}

/// The key after a change.
fn changed_key<'v>(view: &'v CatalogView, name: &KeyName) -> Result<&'v ApiKey, ApiError> {
    let key = view.keys.iter().find(|key| key.name == name.as_str());
    key.ok_or_else(|| ApiError::new(Code::Conflict, "the key was revoked at the same time"))
}

/// What the catalog stores of a new token.
fn stored_token(context: &RequestContext<'_>, token: &Token) -> TokenHash {
    TokenHash {
        is_unconfirmed: !context.caller.is_authenticated(),
        ..token.hash()
    }
}

/// `DELETE /keys/{name}`: revokes a key, at this gateway immediately and at all others within a second.
pub(crate) async fn revoke(
    context: &RequestContext<'_>,
    name: &KeyName,
) -> Result<ApiResponse, ApiError> {
    Query::parse(context.query(), &[])?;
    change(context, KeyChange::Revoke(name.as_str().to_owned())).await?;
    Ok(empty(StatusCode::NO_CONTENT))
}

/// Changes the catalog and waits until this gateway has the new revision.
async fn change(context: &RequestContext<'_>, change: KeyChange) -> Result<(), ApiError> {
    let op = Op::ChangeKey(ChangeKey {
        change: Some(change),
    });
    let answer = change_catalog(context, op, context.deadline.at, Idempotency::None).await?;
    let Answer::KeyChanged(changed) = answer else {
        return Err(ApiError::unexpected_answer());
    };
    if !context
        .state
        .wait_for_revision(changed.revision, None, context.deadline.at)
        .await
    {
        tracing::warn!(
            revision = changed.revision,
            "this gateway has not received the changed keys yet"
        );
    }
    Ok(())
}

/// The time `seconds` after `now_ms`, if the request's `member` allows it.
fn expiry_ms(now_ms: u64, member: &str, seconds: u64) -> Result<u64, ApiError> {
    if (1..=LIFETIME_S_MAX).contains(&seconds) {
        return Ok(now_ms + 1_000 * seconds);
    }
    let detail =
        format!("{member} = {seconds} is not allowed; it may be 1 to {LIFETIME_S_MAX} seconds");
    Err(ApiError::invalid(detail))
}

/// A response that caches must not store, because it contains a secret.
fn uncached_json(status: StatusCode, document: &KeyDocument<'_>) -> Result<ApiResponse, ApiError> {
    let mut response = json(status, document)?;
    response
        .headers_mut()
        .insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    Ok(response)
}

fn new_token() -> Result<Token, ApiError> {
    auth::new_token().map_err(|error| {
        ApiError::new(
            Code::Internal,
            format!("the operating system returned no random numbers: {error}"),
        )
    })
}
