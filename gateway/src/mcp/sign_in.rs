//! Tells MCP clients where to sign in (RFC 9728).
//!
//! A request without a valid token gets a challenge with the URL of the metadata. That names the
//! issuer, from which the client gets a token by itself.

use axum::http::HeaderValue;
use axum::http::header::{CACHE_CONTROL, WWW_AUTHENTICATE};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use axum::response::{IntoResponse, Response};
use oprc_types::error::Code;
use oprc_types::id::ClassName;
use serde_json::json;

use super::server::SERVER_ROUTE;
use crate::config::GatewayConfig;
use crate::context::{Addresses, Context};
use crate::error::{ApiError, Result};
use crate::http::authority::authority;
use crate::http::operation::Operation;
use crate::http::{Json, Path};

pub(crate) const METADATA_ROUTE: &str =
    "/.well-known/oauth-protected-resource/api/v1/classes/{class}/mcp";

/// Returns the metadata of a class's MCP server. It is public, so it does not depend on whether the
/// class exists.
pub(crate) async fn metadata(
    context: Context,
    Path(class): Path<ClassName>,
    parts: Parts,
) -> Result<Response> {
    let config = &context.state.config;
    let issuers: Vec<_> = config
        .access
        .issuers()
        .iter()
        .map(|it| &it.issuer)
        .collect();
    if issuers.is_empty() {
        return Err(
            ApiError::new(Code::NotFound, "this gateway has no issuer to sign in at")
                .hint("send an API key, or start the gateway with --auth and --jwt-issuer"),
        );
    }
    let resource = url(config, &parts, context.addresses, SERVER_ROUTE, &class)
        .ok_or_else(|| ApiError::invalid("the header Host is not a host with an optional port"))?;

    let document = json!({
        "resource": resource,
        "resource_name": class.as_str(),
        "authorization_servers": issuers,
        "bearer_methods_supported": ["header"],
    });
    // It can depend on headers of the request.
    Ok(([(CACHE_CONTROL, "no-store")], Json(document)).into_response())
}

/// The response to a request whose sender is not identified. That of an MCP server has the
/// challenge.
pub(crate) fn refusal(
    config: &GatewayConfig,
    operation: &Operation,
    parts: &Parts,
    addresses: Option<Addresses>,
    error: ApiError,
) -> Response {
    let challenge = || {
        let class = operation.class(parts.uri.path()).ok()?;
        let url = url(config, parts, addresses, METADATA_ROUTE, &class)?;
        HeaderValue::try_from(format!("Bearer resource_metadata=\"{url}\"")).ok()
    };

    let must_sign_in =
        operation.route == SERVER_ROUTE && error.problem().kind() == Code::Unauthenticated;
    let mut response = error.into_response();
    if must_sign_in && let Some(challenge) = challenge() {
        response.headers_mut().insert(WWW_AUTHENTICATE, challenge);
    }
    response
}

/// The URL of `route` for the client; `None` if the gateway accepts no JWTs.
///
/// Without `--public-url`, the request names the host. Only its sender sees the result, and no
/// check of a token uses it.
fn url(
    config: &GatewayConfig,
    parts: &Parts,
    addresses: Option<Addresses>,
    route: &str,
    class: &ClassName,
) -> Option<String> {
    let path = route.replace("{class}", class.as_str());
    if let Some(base) = &config.access.issuers().first()?.public_url {
        return Some(format!("{base}{path}"));
    }

    let host: Authority = authority(parts).ok()??.parse().ok()?;
    let peer = addresses.map(|ends| ends.peer);
    let scheme = if config.is_secure(peer, &parts.headers) {
        "https"
    } else {
        "http"
    };
    Some(format!("{scheme}://{host}{path}"))
}
