//! Cross-origin requests of browsers (CORS, part of the Fetch standard). No origin is allowed unless the
//! operator configures it. `tower_http` applies the rules and answers preflight requests, which carry no
//! credentials.

use std::convert::Infallible;
use std::time::Duration;

use futures::FutureExt as _;
use hyper::header::{
    ACCESS_CONTROL_REQUEST_HEADERS, ACCESS_CONTROL_REQUEST_METHOD, ETAG, HeaderName, HeaderValue,
    LOCATION, ORIGIN, RETRY_AFTER,
};
use hyper::{Method, Request, Uri};
use tower::{Layer as _, Service as _, service_fn};
use tower_http::cors::{AllowHeaders, AllowOrigin, CorsLayer};

use crate::http::request::incoming_body::IncomingBody;
use crate::http::response::ApiResponse;

/// Time for which browsers may cache the response to a preflight request.
const PREFLIGHT_MAX_AGE: Duration = Duration::from_mins(10);
/// Size of the header names that the response to a preflight request repeats. nginx takes a head above 4 KiB for a failed server.
const REQUESTED_HEADERS_BYTES_MAX: usize = 2_048;
/// Maximum of configured origins.
const ORIGINS_MAX: usize = 64;

/// Web origins whose pages may use the gateway.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum CorsOrigins {
    /// No origin.
    #[default]
    None,
    /// Every origin, but without credentials of the browser (cookies, client certificates). API keys are sent
    /// as headers and work.
    Any,
    /// These origins, with credentials.
    Only(Vec<HeaderValue>),
}

/// Why a list of origins is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OriginError {
    /// A text is not an origin in the form that browsers send.
    #[error(
        "{0:?} is not an origin: use SCHEME://HOST or SCHEME://HOST:PORT without a path, or * for all"
    )]
    Form(String),
    /// `*` is combined with other origins.
    #[error("* allows all origins and cannot be combined with others")]
    Mixed,
    /// There are more than [`ORIGINS_MAX`].
    #[error("{0} origins exceed the limit of {ORIGINS_MAX}")]
    Many(usize),
}

impl CorsOrigins {
    /// Parses configured origins; an empty list allows none.
    ///
    /// # Errors
    /// [`OriginError`].
    pub fn parse(texts: &[String]) -> Result<Self, OriginError> {
        match texts {
            [] => Ok(Self::None),
            [any] if any == "*" => Ok(Self::Any),
            _ if texts.iter().any(|text| text == "*") => Err(OriginError::Mixed),
            _ if texts.len() > ORIGINS_MAX => Err(OriginError::Many(texts.len())),
            _ => texts
                .iter()
                .map(|text| parse_origin(text))
                .collect::<Result<_, _>>()
                .map(Self::Only),
        }
    }

    /// Whether the operator named this origin. False for [`Self::Any`], which names none.
    pub(crate) fn contains(&self, origin: &HeaderValue) -> bool {
        matches!(self, Self::Only(origins) if origins.contains(origin))
    }

    /// The CORS rules; `None` if no origin is allowed.
    pub(crate) fn layer(&self) -> Option<CorsLayer> {
        let (origin, credentials) = match self {
            Self::None => return None,
            Self::Any => (AllowOrigin::any(), false),
            Self::Only(origins) => (AllowOrigin::list(origins.clone()), true),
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
}

/// Parses an origin in the form that browsers send: lower case, without a path and without the scheme's
/// default port.
fn parse_origin(text: &str) -> Result<HeaderValue, OriginError> {
    let form_error = || OriginError::Form(text.chars().take(80).collect());
    let uri: Uri = text.parse().map_err(|_| form_error())?;
    let (Some(scheme), Some(authority)) = (uri.scheme_str(), uri.authority()) else {
        return Err(form_error());
    };
    let default_port = match scheme {
        "https" => Some(443),
        "http" => Some(80),
        _ => None,
    };
    let is_normalized = text == format!("{scheme}://{authority}").to_lowercase();
    if !is_normalized
        || authority.as_str().contains('@')
        || (default_port.is_some() && authority.port_u16() == default_port)
    {
        return Err(form_error());
    }
    HeaderValue::from_str(text).map_err(|_| form_error())
}

/// Handles a request with `handler` and adds the CORS headers. Answers a preflight request itself.
pub(crate) async fn apply<F: Future<Output = ApiResponse>>(
    cors: Option<&CorsLayer>,
    request: Request<IncomingBody>,
    mut handler: impl FnMut(Request<IncomingBody>) -> F,
) -> ApiResponse {
    let Some(cors) = cors.filter(|_| !is_plain_options(&request)) else {
        return handler(request).await;
    };
    let service = service_fn(|request| handler(request).map(Ok::<_, Infallible>));
    match cors.layer(service).call(request).await {
        Ok(response) => response,
        Err(never) => match never {},
    }
}

/// Returns whether the request uses OPTIONS without being an acceptable preflight request; the resource then decides.
fn is_plain_options<B>(request: &Request<B>) -> bool {
    let has_header = |name| request.headers().contains_key(name);
    let is_oversized = || {
        let names = request.headers().get(ACCESS_CONTROL_REQUEST_HEADERS);
        names.is_some_and(|names| names.len() > REQUESTED_HEADERS_BYTES_MAX)
    };
    request.method() == Method::OPTIONS
        && (!has_header(ORIGIN) || !has_header(ACCESS_CONTROL_REQUEST_METHOD) || is_oversized())
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    fn parse(texts: &[&str]) -> Result<CorsOrigins, OriginError> {
        CorsOrigins::parse(
            &texts
                .iter()
                .map(|&text| text.to_owned())
                .collect::<Vec<_>>(),
        )
    }

    #[test]
    fn only_origins_in_the_form_of_browsers_are_accepted() {
        assert_eq!(parse(&[]), Ok(CorsOrigins::None));
        assert_eq!(parse(&["*"]), Ok(CorsOrigins::Any));
        for valid in [
            "https://app.example",
            "http://localhost:3000",
            "http://[::1]:8000",
            "https://a.example:80",
        ] {
            assert_eq!(
                parse(&[valid]),
                Ok(CorsOrigins::Only(vec![
                    HeaderValue::from_str(valid).unwrap()
                ])),
                "{valid}"
            );
        }
        for invalid in [
            "",
            "app.example",
            "https://",
            "https://app.example/",
            "https://app.example/path",
            "https://App.example",
            "https://app.example:443",
            "http://app.example:80",
            "https://user@app.example",
            "https://a.example,https://b.example",
            "null",
            "https://*.example/",
        ] {
            let error = parse(&[invalid]).unwrap_err().to_string();
            assert!(error.contains(&format!("{invalid:?}")), "{error}");
        }
        assert_eq!(parse(&["*", "https://a.example"]), Err(OriginError::Mixed));
        let many = vec!["https://a.example"; ORIGINS_MAX + 1];
        assert!(parse(&many[1..]).is_ok());
        assert_eq!(parse(&many), Err(OriginError::Many(ORIGINS_MAX + 1)));
    }

    #[test]
    fn every_configuration_gives_valid_cors_rules() {
        assert!(parse(&[]).unwrap().layer().is_none());
        // `CorsLayer` panics if it allows credentials for any origin
        for origins in [parse(&["*"]), parse(&["https://a.example"])] {
            let layer = origins.unwrap().layer().unwrap();
            drop(layer.layer(service_fn(|(): ()| async { Ok::<_, Infallible>(()) })));
        }
    }

    #[test]
    fn oversized_list_of_headers_is_not_repeated() {
        let is_plain = |bytes| {
            let request = Request::options("/")
                .header(ORIGIN, "http://a.example")
                .header(ACCESS_CONTROL_REQUEST_METHOD, "GET")
                .header(ACCESS_CONTROL_REQUEST_HEADERS, "a".repeat(bytes));
            is_plain_options(&request.body(()).unwrap())
        };
        assert!(!is_plain(REQUESTED_HEADERS_BYTES_MAX));
        assert!(is_plain(REQUESTED_HEADERS_BYTES_MAX + 1));
    }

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
