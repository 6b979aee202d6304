//! Cross-origin requests of browsers (CORS, part of the Fetch standard). `tower_http` applies the rules and answers preflight requests,
//! which carry no credentials.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Request, State};
use axum::http::header::{ACCESS_CONTROL_REQUEST_METHOD, ETAG, LOCATION, ORIGIN, RETRY_AFTER};
use axum::http::{HeaderName, Method};
use axum::middleware::Next;
use axum::response::Response;
use tower::{Layer, ServiceExt};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use crate::config::cors_origins::CorsOrigins;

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
            HeaderName::from_static("oprc-version"),
            HeaderName::from_static("oprc-invocation-id"),
            HeaderName::from_static("oprc-stale-ms"),
            HeaderName::from_static("idempotency-replayed"),
            HeaderName::from_static("preference-applied"),
        ])
        .max_age(PREFLIGHT_MAX_AGE);
    Some(layer)
}

/// Applies the `rules`. They would take every OPTIONS for a preflight request, but the HTTP handler of a class must get the others.
pub(super) async fn apply(
    State(rules): State<Option<Arc<CorsLayer>>>,
    request: Request,
    next: Next,
) -> Response {
    let Some(rules) = rules.filter(|_| !is_plain_options(&request)) else {
        return next.run(request).await;
    };
    let Ok(response) = rules.layer(next).oneshot(request).await;
    response
}

fn is_plain_options<B>(request: &Request<B>) -> bool {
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
