//! `/keys`: creates, lists, rotates, confirms and revokes API keys. A response contains the token
//! only when it was just created; the catalog stores its hash.
//!
//! A gateway without authentication cannot know who creates a key. Tokens that it creates are
//! therefore not valid until an administrator confirms the key, through a gateway with
//! authentication.

use axum::http::StatusCode;
use axum::http::header::{CACHE_CONTROL, LOCATION};
use axum::response::{IntoResponse, Response};
use oprc_mesh::cluster_client::Idempotency;
use oprc_types::access::{ApiKey, ChangeKey, KeyChange, RotateKey, Token, TokenHash};
use oprc_types::catalog::CatalogView;
use oprc_types::clock::now_ms;
use oprc_types::error::Code;
use oprc_types::id::KeyName;
use oprc_types::rate_limits::RateLimits;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::requests::await_revision;
use crate::audit::change_catalog;
use crate::auth;
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::http::{Json, Listing, Path};

/// Maximum lifetime of a key, and of a replaced token after a rotation: ten years.
const LIFETIME_S_MAX: u64 = 10 * 365 * 24 * 3_600;

/// A key to create.
#[derive(Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateKeyRequest {
    /// A letter, then up to 63 letters, digits, `_` or `-`.
    pub name: String,
    /// Each scope is `admin`, or one of `read`, `write` and `deploy`. The latter can be restricted
    /// to a class (`read:Counter`) or to classes with a common prefix (`read:Shop*`).
    pub scopes: Vec<String>,
    /// Lifetime in seconds; by default the key does not expire.
    pub expires_in_s: Option<u64>,
    /// Limits at each gateway.
    pub limits: Option<LimitsDocument>,
}

/// The limits of a key. They apply at each gateway separately. An absent member means no limit.
#[derive(Default, Serialize, Deserialize, ToSchema)]
#[schema(as = KeyLimits)]
#[serde(default, deny_unknown_fields)]
pub struct LimitsDocument {
    /// Average number of calls per second.
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate: Option<u64>,
    /// Number of calls that may arrive at once; requires `rate`, which is also the default.
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub burst: Option<u64>,
    /// Number of calls that may run at the same time.
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub concurrency: Option<u64>,
    /// Size of a request body in KiB.
    #[schema(minimum = 1)]
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_kib: Option<u64>,
}

impl LimitsDocument {
    fn new(limits: &RateLimits) -> Self {
        let RateLimits {
            rate,
            burst,
            concurrency,
            payload_kib,
        } = *limits;
        Self {
            rate: nonzero(rate),
            burst: nonzero(burst),
            concurrency: nonzero(concurrency),
            payload_kib: nonzero(payload_kib),
        }
    }

    /// The limits as the catalog stores them: 0 stands for no limit, and `None` for no limits at
    /// all.
    fn to_rate_limits(&self) -> Result<Option<RateLimits>> {
        let members = [
            ("rate", self.rate),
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
        let [rate, burst, concurrency, payload_kib] = members.map(|(_, value)| value.unwrap_or(0));
        let limits = RateLimits {
            rate,
            burst,
            concurrency,
            payload_kib,
        };
        limits.check()?;
        Ok(Some(limits).filter(|limits| *limits != RateLimits::default()))
    }
}

/// Options of a rotation.
#[derive(Default, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct RotateKeyRequest {
    /// Seconds until the previous token becomes invalid; by default it becomes invalid immediately.
    #[serde(default)]
    grace_s: u64,
    /// The `id` of the token to replace. If the key has another current token, the request fails
    /// with `conflict`, so that a repeated request does not end the grace period.
    replaces: Option<String>,
}

/// An API key.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = Key)]
pub struct KeyDocument {
    pub name: String,
    pub scopes: Vec<String>,
    /// Milliseconds since the Unix epoch.
    pub created_at_ms: u64,
    /// Milliseconds since the Unix epoch; null if the key does not expire.
    pub expires_at_ms: Option<u64>,
    pub limits: LimitsDocument,
    /// The valid tokens, newest first.
    pub tokens: Vec<TokenDocument>,
    /// The new token. Only the response that creates it contains it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
}

/// A valid token of a key, without its secret part.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = KeyToken)]
pub struct TokenDocument {
    /// The first characters of the token.
    pub id: String,
    /// When the token becomes invalid, in milliseconds since the Unix epoch; null for the current
    /// token.
    pub until_ms: Option<u64>,
    /// The token was created without authentication, and is not valid until an administrator
    /// confirms the key.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unconfirmed: bool,
}

/// `None` for 0, with which the catalog encodes an absent number.
const fn nonzero(value: u64) -> Option<u64> {
    if value == 0 { None } else { Some(value) }
}

impl KeyDocument {
    fn new(key: &ApiKey, new_token: Option<&Token>) -> Self {
        let token = |token: &TokenHash| TokenDocument {
            id: token.public_part(),
            until_ms: nonzero(token.valid_until_ms),
            unconfirmed: token.is_unconfirmed,
        };
        Self {
            name: key.name.clone(),
            scopes: key.scopes.clone(),
            created_at_ms: key.created_at_ms,
            expires_at_ms: nonzero(key.expires_at_ms),
            limits: LimitsDocument::new(&key.rates.unwrap_or_default()),
            tokens: key.tokens.iter().map(token).collect(),
            token: new_token.map(|token| token.reveal().to_owned()),
        }
    }
}

/// List all API keys, ordered by name
#[utoipa::path(get, path = "/api/v1/keys", operation_id = "listKeys",
    responses((status = 200, description = "The keys.", body = Listing<KeyDocument>)))]
pub(crate) async fn list(context: Context) -> Result<Response> {
    let view = context.load_catalog().await?;
    let items = view.keys.iter().map(|key| KeyDocument::new(key, None));
    Ok(Json(Listing::complete(items.collect())).into_response())
}

/// Create an API key; only this response contains its token
#[utoipa::path(post, path = "/api/v1/keys", operation_id = "createKey", request_body = CreateKeyRequest,
    responses((status = 201, description = "The new key with its token.", body = KeyDocument, headers(("Location"), ("Cache-Control")))))]
pub(crate) async fn create(
    context: Context,
    Json(wanted): Json<CreateKeyRequest>,
) -> Result<Response> {
    let token = new_token()?;
    let created_at_ms = now_ms();
    let expiry = |seconds| expiry_ms(created_at_ms, "expires_in_s", seconds);
    let key = ApiKey {
        name: KeyName::parse(&wanted.name)?.to_string(),
        scopes: wanted.scopes,
        tokens: vec![stored_token(&context, &token)],
        created_at_ms,
        expires_at_ms: wanted.expires_in_s.map_or(Ok(0), expiry)?,
        rates: wanted.limits.unwrap_or_default().to_rate_limits()?,
    };
    let created = change(&context, KeyChange::Create(key.clone())).await;
    created.map_err(|error| error.on("create key", &key.name))?;
    let location = [(LOCATION, format!("/api/v1/keys/{}", key.name))];
    Ok((StatusCode::CREATED, location, with_token(&key, &token)).into_response())
}

/// Replace the token of an API key; only this response contains the new one
#[utoipa::path(post, path = "/api/v1/keys/{name}/rotate", operation_id = "rotateKey", request_body = Option<RotateKeyRequest>,
    responses((status = 200, description = "The key with its new token.", body = KeyDocument, headers(("Cache-Control")))))]
pub(crate) async fn rotate(
    context: Context,
    Path(name): Path<KeyName>,
    options: Option<Json<RotateKeyRequest>>,
) -> Result<Response> {
    let options = options.map(|Json(options)| options);
    if let Some(expected) = options.as_ref().and_then(|it| it.replaces.as_ref()) {
        let view = context.load_catalog().await?;
        let key = view.keys.iter().find(|key| key.name == name.as_str());
        let current = key.and_then(|key| key.tokens.first());
        if current.is_some_and(|token| token.public_part() != *expected) {
            let detail = format!("the token of key {name} was replaced meanwhile");
            return Err(ApiError::new(Code::Conflict, detail).hint("read the key again"));
        }
    }
    let token = new_token()?;
    let rotate = RotateKey {
        name: name.to_string(),
        token: stored_token(&context, &token),
        previous_valid_until_ms: match options.map_or(0, |options| options.grace_s) {
            0 => 0,
            seconds => expiry_ms(now_ms(), "grace_s", seconds)?,
        },
    };
    change(&context, KeyChange::Rotate(rotate)).await?;
    Ok(with_token(
        changed_key(&context.state.catalog(), &name)?,
        &token,
    ))
}

/// A key with its new token, which caches must not store.
fn with_token(key: &ApiKey, token: &Token) -> Response {
    let document = Json(KeyDocument::new(key, Some(token)));
    ([(CACHE_CONTROL, "no-store")], document).into_response()
}

/// Make an API key valid that was created without authentication
#[utoipa::path(post, path = "/api/v1/keys/{name}/confirm", operation_id = "confirmKey",
    responses((status = 200, description = "The confirmed key.", body = KeyDocument)))]
pub(crate) async fn confirm(context: Context, Path(name): Path<KeyName>) -> Result<Response> {
    if !context.caller.is_authenticated() {
        let detail = "this gateway requires no credentials, so everyone could confirm the key";
        return Err(ApiError::new(Code::Conflict, detail).hint("use a gateway with --auth"));
    }
    change(&context, KeyChange::Confirm(name.to_string())).await?;
    let view = context.state.catalog();
    Ok(Json(KeyDocument::new(changed_key(&view, &name)?, None)).into_response())
}

/// The key after a change.
fn changed_key<'v>(view: &'v CatalogView, name: &KeyName) -> Result<&'v ApiKey> {
    let key = view.keys.iter().find(|key| key.name == name.as_str());
    key.ok_or_else(|| ApiError::new(Code::Conflict, "the key was revoked at the same time"))
}

/// What the catalog stores of a new token.
fn stored_token(context: &Context, token: &Token) -> TokenHash {
    TokenHash {
        is_unconfirmed: !context.caller.is_authenticated(),
        ..token.hash()
    }
}

/// Revoke an API key, at this gateway immediately and at all others within a second
#[utoipa::path(delete, path = "/api/v1/keys/{name}", operation_id = "revokeKey",
    responses((status = 204, description = "The key was revoked.")))]
pub(crate) async fn revoke(context: Context, Path(name): Path<KeyName>) -> Result<StatusCode> {
    change(&context, KeyChange::Revoke(name.to_string())).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Changes the catalog and waits until this gateway has the new revision.
async fn change(context: &Context, change: KeyChange) -> Result<()> {
    let op = ChangeKey {
        change: Some(change),
    };
    let changed = change_catalog(context, op, Idempotency::None).await?;
    await_revision(context, changed.revision, None).await;
    Ok(())
}

/// The time `seconds` after `now_ms`, if the request's `member` allows it.
fn expiry_ms(now_ms: u64, member: &str, seconds: u64) -> Result<u64> {
    if (1..=LIFETIME_S_MAX).contains(&seconds) {
        return Ok(now_ms + 1_000 * seconds);
    }
    let detail =
        format!("{member} = {seconds} is not allowed; it may be 1 to {LIFETIME_S_MAX} seconds");
    Err(ApiError::invalid(detail))
}

fn new_token() -> Result<Token> {
    auth::new_token().map_err(|error| {
        ApiError::new(
            Code::Internal,
            format!("the operating system returned no random numbers: {error}"),
        )
    })
}
