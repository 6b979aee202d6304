//! Keeps the response of a class's HTTP handler from acting for the whole gateway.
//!
//! All classes, the API and the console have one origin. So the gateway checks redirects, removes headers that apply to the
//! origin, limits cookies to the path of the class, and lets browsers show its pages in a sandbox.

use hyper::StatusCode;
use hyper::header::{
    CONTENT_SECURITY_POLICY, HeaderMap, HeaderName, HeaderValue, LOCATION, REFRESH, SET_COOKIE,
};
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;

use super::class_http_redirects::{RedirectError, check_target, refresh_target};
use crate::http::api_error::{ApiError, INVOCATION_ID};
use crate::http::request_context::RequestContext;
use crate::http::response::ApiResponse;

/// Without `allow-same-origin`, the page gets an origin of its own. Browsers apply the policies of the class in addition.
const SANDBOX: HeaderValue = HeaderValue::from_static(
    "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads",
);
/// Headers that browsers apply to the whole origin, and those that let a proxy send another resource.
const ORIGIN_HEADERS: [&str; 11] = [
    "accept-ch",
    "alt-svc",
    "clear-site-data",
    "nel",
    "report-to",
    "set-login",
    "strict-transport-security",
    "uri", // an obsolete name of `Location`, which some clients follow
    "x-accel-redirect",
    "x-reproxy-url",
    "x-sendfile",
];
/// The beginning of the headers of CORS, about which the operator decides.
const CORS_PREFIX: &str = "access-control-";

/// Returns the response of a class as its client gets it. For a class whose pages the operator trusts, only redirects are
/// checked.
///
/// # Errors
/// `denied` with status 502 for a redirect that the class may not send.
pub(crate) fn confine(
    context: &RequestContext<'_>,
    class: &ClassName,
    mut response: ApiResponse,
) -> Result<ApiResponse, ApiError> {
    let path = context.parts.uri.path();
    if let Err(error) = check_redirects(class, path, response.status(), response.headers()) {
        let id = response
            .headers()
            .get(INVOCATION_ID)
            .and_then(|id| id.to_str().ok());
        let detail = format!("the gateway does not forward the redirect of class {class}: {error}");
        return Err(ApiError::new(Code::Denied, detail)
            .hint(format!(
                "redirect to a plain path below {}, or to a path that the gateway does not serve",
                own_path(class)
            ))
            .status(StatusCode::BAD_GATEWAY)
            .execution(Execution::Unknown) // the handler has run
            .invocation(id.unwrap_or_default()));
    }
    let trusted = &context.state.config.trusted_pages;
    if !trusted
        .iter()
        .any(|classes| classes.matches(class.as_str()))
    {
        *response.headers_mut() = confined_headers(class, response.headers());
    }
    Ok(response)
}

fn own_path(class: &ClassName) -> String {
    format!("/api/v1/classes/{class}/http")
}

fn check_redirects(
    class: &ClassName,
    path: &str,
    status: StatusCode,
    headers: &HeaderMap,
) -> Result<(), RedirectError> {
    // clients use the first of several values, or the last, or join them
    let single = |name: HeaderName| {
        let mut values = headers.get_all(name).iter();
        match (values.next(), values.next()) {
            (value, None) => Ok(value.map(|value| String::from_utf8_lossy(value.as_bytes()))),
            _ => Err(RedirectError::Ambiguous),
        }
    };
    if status.is_redirection()
        && let Some(target) = single(LOCATION)?
    {
        check_target(class, path, &target)?;
    }
    single(REFRESH)?.map_or(Ok(()), |value| {
        check_target(class, path, refresh_target(&value))
    })
}

fn confined_headers(class: &ClassName, headers: &HeaderMap) -> HeaderMap {
    let mut confined = HeaderMap::with_capacity(headers.len() + 1);
    for (name, value) in headers {
        if name == SET_COOKIE {
            if let Some(cookie) = confined_cookie(class, value) {
                confined.append(name, cookie);
            }
        } else if !ORIGIN_HEADERS.contains(&name.as_str())
            && !name.as_str().starts_with(CORS_PREFIX)
        {
            confined.append(name, value.clone());
        }
    }
    confined.append(CONTENT_SECURITY_POLICY, SANDBOX);
    confined
}

/// The cookie for this host and for a path of the class (RFC 6265, 5.2). A handler sees its own path as `/`, so any other
/// path is taken as relative to it.
fn confined_cookie(class: &ClassName, cookie: &HeaderValue) -> Option<HeaderValue> {
    let own = own_path(class);
    let mut parts = cookie.as_bytes().split(|byte| *byte == b';');
    let mut kept = vec![parts.next()?];
    let mut path: &[u8] = b"";
    for attribute in parts {
        let mut halves = attribute
            .splitn(2, |byte| *byte == b'=')
            .map(<[u8]>::trim_ascii);
        let name = halves.next()?;
        if name.eq_ignore_ascii_case(b"path") {
            path = halves.next().unwrap_or_default();
        } else if !name.eq_ignore_ascii_case(b"domain") {
            kept.push(attribute);
        }
    }
    let path = path.strip_prefix(own.as_bytes()).unwrap_or(path);
    let below = if path.starts_with(b"/") && path != b"/" {
        path
    } else {
        b""
    };
    let kept = kept.join(&b';');
    HeaderValue::from_bytes(&[&kept[..], b"; Path=", own.as_bytes(), below].concat()).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use crate::testing::headers;

    fn web() -> ClassName {
        ClassName::parse("Web").unwrap()
    }

    #[test]
    fn location_of_a_redirect_and_refresh_are_checked() {
        let check = |status, given: &[(&'static str, &str)]| {
            check_redirects(&web(), &own_path(&web()), status, &headers(given))
        };
        let keys = [("location", "/api/v1/keys")];
        assert_eq!(
            check(StatusCode::FOUND, &keys),
            Err(RedirectError::OtherRoute)
        );
        assert_eq!(check(StatusCode::CREATED, &keys), Ok(()));
        let twice = [("location", "/a"), ("location", "/b")];
        assert_eq!(
            check(StatusCode::FOUND, &twice),
            Err(RedirectError::Ambiguous)
        );
        let refresh = [("refresh", "0; url=/console")];
        assert_eq!(
            check(StatusCode::OK, &refresh),
            Err(RedirectError::OtherRoute)
        );
        assert_eq!(check(StatusCode::OK, &[("refresh", "5")]), Ok(()));
    }

    #[test]
    fn headers_for_the_whole_origin_are_removed() {
        let given = headers(&[
            ("clear-site-data", "\"*\""),
            ("strict-transport-security", "max-age=0"),
            ("alt-svc", "h2=\"evil.example:443\""),
            ("access-control-allow-origin", "*"),
            ("content-security-policy", "sandbox allow-same-origin"),
            ("x-own", "1"),
        ]);
        let mut expected = headers(&[
            ("content-security-policy", "sandbox allow-same-origin"),
            ("x-own", "1"),
        ]);
        expected.append(CONTENT_SECURITY_POLICY, SANDBOX);
        assert_eq!(confined_headers(&web(), &given), expected);
    }

    #[test]
    fn cookies_apply_only_to_the_path_of_the_class() {
        for (given, expected) in [
            ("path=b", "path=b; Path=OWN"),
            (
                "a=b; pAth = /; Secure; Domain=example.com",
                "a=b; Secure; Path=OWN",
            ),
            ("a=b; Path=/x; Path=/console", "a=b; Path=OWN/console"),
            ("a=b; Path=/api/v1/classes/Web/http/x", "a=b; Path=OWN/x"),
            ("a=b; Path=/api/v1/classes/Web/http2", "a=b; Path=OWN"),
        ] {
            let confined = confined_headers(&web(), &headers(&[("set-cookie", given)]));
            assert_eq!(
                confined[SET_COOKIE],
                expected.replace("OWN", &own_path(&web()))
            );
        }
    }
}
