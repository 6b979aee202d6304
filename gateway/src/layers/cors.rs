//! Cross-origin requests of browsers (CORS, part of the Fetch standard). `tower_http` applies the
//! rules and answers preflight requests, which carry no credentials.

use std::convert::Infallible;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header::{
    ACCESS_CONTROL_REQUEST_METHOD, ETAG, LOCATION, ORIGIN, RETRY_AFTER, WWW_AUTHENTICATE,
};
use axum::http::{HeaderName, Method};
use axum::response::{IntoResponse, Response};
use futures::FutureExt as _;
use futures::future::{BoxFuture, ready};
use tower::{Layer, Service, service_fn};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer, Vary, preflight_request_headers};

use crate::config::cors_origins::CorsOrigins;
use crate::error::{ApiError, Result};

/// Time for which browsers may cache the response to a preflight request.
const PREFLIGHT_MAX_AGE: Duration = Duration::from_mins(10);

/// The CORS rules; `None` if no origin is allowed.
pub(super) fn rules(origins: &CorsOrigins) -> Option<CorsLayer> {
    let (origin, credentials) = match origins {
        CorsOrigins::None => return None,
        CorsOrigins::Any => (AllowOrigin::any(), false),
        CorsOrigins::Only(origins) => (AllowOrigin::list(origins.clone()), true),
    };
    let layer = CorsLayer::new()
        .allow_origin(origin)
        .allow_credentials(credentials)
        .allow_methods([
            Method::GET,
            Method::HEAD,
            Method::POST,
            Method::PUT,
            Method::PATCH,
            Method::DELETE,
        ])
        // functions may receive any `x-` header
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers([
            ETAG,
            LOCATION,
            RETRY_AFTER,
            WWW_AUTHENTICATE,
            HeaderName::from_static("oprc-version"),
            HeaderName::from_static("oprc-class-version"),
            HeaderName::from_static("oprc-invocation-id"),
            HeaderName::from_static("oprc-stale-ms"),
            HeaderName::from_static("oprc-leader"),
            HeaderName::from_static("idempotency-replayed"),
            HeaderName::from_static("preference-applied"),
        ])
        // These headers decide whether the rules or a class answer OPTIONS: see `is_plain_options`.
        .vary(Vary::list(preflight_request_headers()))
        .max_age(PREFLIGHT_MAX_AGE);
    Some(layer)
}

/// Applies the `rules` around `inner`.
pub(super) fn apply<'a>(
    rules: &CorsLayer,
    request: Request,
    inner: impl Fn(Request) -> BoxFuture<'a, Result<Response>>,
) -> BoxFuture<'a, Response> {
    // such a service is always ready
    let inner = service_fn(|request| inner(request).map(respond));
    let response = rules.layer(inner).call(request);
    response.map(IntoResponse::into_response).boxed()
}

/// Applies the `rules` only if the gateway answers in place of a site, whose own responses have its
/// own headers. Otherwise a page could not tell an expired token from a failure of the network.
pub(super) async fn apply_to_refusal<'a>(
    rules: &CorsLayer,
    request: Request,
    inner: impl FnOnce(Request) -> BoxFuture<'a, Result<Response>>,
) -> Response {
    let mut plain = Request::default();
    plain
        .headers_mut()
        .extend(request.headers().get(ORIGIN).map(|it| (ORIGIN, it.clone())));

    let mut response = inner(request).await.into_response();
    if response.extensions().get::<ApiError>().is_some() {
        let allowed = apply(rules, plain, |_| ready(Ok(Response::default())).boxed()).await;
        response
            .headers_mut()
            .extend(allowed.into_parts().0.headers);
    }
    response
}

#[expect(clippy::unnecessary_wraps, reason = "a service returns a result")]
fn respond(result: Result<Response>) -> Result<Response, Infallible> {
    Ok(result.into_response())
}

/// The rules would take every OPTIONS for a preflight request, but the HTTP handler of a class must
/// get the others.
pub(super) fn is_plain_options<B>(request: &Request<B>) -> bool {
    let has_header = |name| request.headers().contains_key(name);
    request.method() == Method::OPTIONS
        && !(has_header(ORIGIN) && has_header(ACCESS_CONTROL_REQUEST_METHOD))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_options_with_both_headers_is_a_preflight_request() {
        let request = |method: Method, headers: &[&str]| {
            let request = headers
                .iter()
                .fold(Request::builder().method(method), |request, name| {
                    request.header(*name, "x")
                });
            request.body(()).unwrap()
        };
        assert!(is_plain_options(&request(Method::OPTIONS, &[])));
        assert!(is_plain_options(&request(Method::OPTIONS, &["origin"])));
        assert!(!is_plain_options(&request(
            Method::OPTIONS,
            &["origin", "access-control-request-method"]
        )));
        assert!(!is_plain_options(&request(Method::GET, &[])));
    }
}
