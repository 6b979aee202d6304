//! Recognises the requests to sites, and directs them to the HTTP handlers of their classes.
//!
//! This happens before routing, and the router resolves no dot segments. So no request to a site
//! reaches another route, except for the exact [`CLIENT_PATHS`].

use axum::extract::Request;
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::uri::PathAndQuery;
use axum::http::{HeaderMap, StatusCode, Uri};
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;

use crate::auth::Access;
use crate::config::GatewayConfig;
use crate::error::{ApiError, Result};
use crate::http::authority::split_port;
use crate::http::class_path::{FromSite, OnSite, PAGE_TOKEN_HEADER, own_path};
use crate::state::GatewayState;

/// What the client in a site's page uses of the API: the WebSocket, and the route for calls that
/// are too large for it.
const CLIENT_PATHS: [&str; 2] = ["/api/v1/ws", "/api/v1/invoke"];

/// The class whose site has the host name of the request. The layers reject a request that names
/// several hosts.
pub(super) fn class_by_host(state: &GatewayState, request: &Request) -> Option<ClassName> {
    let config = &state.config;
    if config.sites.all().is_empty() && !config.has_local_sites {
        return None;
    }

    let authority = match request.uri().authority() {
        Some(authority) => authority.as_str(),
        None => request.headers().get(HOST)?.to_str().ok()?,
    };
    let (host, _) = split_port(authority);
    match config.sites.class_at(host) {
        None if config.has_local_sites => local_class(state, host),
        class => class.cloned(),
    }
}

/// The class `Shop` for `shop.localhost`. The name is a site even while no such class exists,
/// because its pages and service workers can outlive the class in a browser.
fn local_class(state: &GatewayState, host: &str) -> Option<ClassName> {
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    let label = host.strip_suffix(".localhost")?;
    let catalog = state.catalog();
    let mut names = catalog.classes.iter().map(|class| class.name.as_str());
    let name = names.find(|name| name.eq_ignore_ascii_case(label));
    ClassName::parse(name.unwrap_or(label)).ok()
}

/// Puts the path of the request below that of the class's handler, unless it is for the API.
///
/// # Errors
/// `invalid` if the target is not a path, as with CONNECT; with status 414 if it gets too long.
/// Those of [`check_client_access`].
pub(super) fn direct_to(
    config: &GatewayConfig,
    class: &ClassName,
    request: &mut Request,
) -> Result<()> {
    if CLIENT_PATHS.contains(&request.uri().path()) {
        use_token_of_page(request.headers_mut());
        request.extensions_mut().insert(FromSite);
        return check_client_access(config);
    }

    let not_a_path = || ApiError::invalid("the target of the request is not a path");
    let uri = request.uri();
    if !uri.path().starts_with('/') {
        return Err(not_a_path());
    }

    let target = uri.path_and_query().map_or("/", PathAndQuery::as_str);
    let target = PathAndQuery::try_from(own_path(class) + target).map_err(|_| {
        ApiError::invalid("path and query are too long").status(StatusCode::URI_TOO_LONG)
    })?;
    let mut parts = uri.clone().into_parts();
    parts.path_and_query = Some(target);

    *request.uri_mut() = Uri::from_parts(parts).map_err(|_| not_a_path())?;
    request.extensions_mut().insert(OnSite);
    Ok(())
}

/// Accepts only credentials that the page has itself: those in `Oprc-Authorization`, or in the
/// subprotocol. `Authorization` can come from a proxy, or through a redirect of the handler, and
/// the class would then act with the rights of its visitor.
fn use_token_of_page(headers: &mut HeaderMap) {
    headers.remove(AUTHORIZATION);
    if let Some(credentials) = headers.remove(PAGE_TOKEN_HEADER) {
        headers.insert(AUTHORIZATION, credentials);
    }
}

/// Without `--auth` each caller of the API has all rights, which the visitors of a site must not
/// get. Under `oprc dev`, a page without a token is a visitor.
fn check_client_access(config: &GatewayConfig) -> Result<()> {
    if !matches!(config.access, Access::Open) || config.has_local_sites {
        return Ok(());
    }
    let detail = "this gateway requires no credentials, so its sites do not serve the API";
    Err(ApiError::new(Code::Denied, detail)
        .hint("start the server with --auth, or use `oprc dev`")
        .execution(Execution::NotRun))
}
