//! Keeps a class's HTTP handler from acting for the whole gateway.
//!
//! All classes, the API and the console have one origin. So the gateway checks redirects, removes headers that apply to the
//! origin, limits cookies to the path of the class, and lets browsers show its pages in a sandbox. The class does
//! not get the cookies of others or the tokens of a login proxy.

use std::borrow::Cow;

use hyper::header::{
    CONTENT_SECURITY_POLICY, COOKIE, HeaderMap, HeaderName, HeaderValue, LOCATION, REFRESH,
    SET_COOKIE,
};
use hyper::{Method, StatusCode};
use oprc_types::error::{Code, Execution};
use oprc_types::id::ClassName;

use super::class_http_redirects::{RedirectError, check_repetition, check_target, refresh_target};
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
/// The beginnings of the headers in which well-known login proxies pass on the credentials of their user.
const PROXY_TOKEN_PREFIXES: [&str; 18] = [
    "cf-access-client-secret",
    "cf-access-jwt-assertion",
    "cf-access-token",
    "teleport-jwt-assertion",
    "x-amzn-oidc-accesstoken",
    "x-amzn-oidc-data",
    "x-auth-request-access-token",
    "x-auth-request-id-token",
    "x-authentik-jwt",
    "x-forwarded-access-token",
    "x-forwarded-authorization",
    "x-forwarded-id-token",
    "x-goog-iap-jwt-assertion",
    "x-ms-token-",
    "x-original-authorization",
    "x-pomerium-jwt-assertion",
    "x-serverless-authorization",
    "x-vouch-idp-",
];

/// Returns the headers of the request that a class may see. For a class whose pages the operator trusts, these are all.
pub(crate) fn request_headers<'c>(
    context: &'c RequestContext<'_>,
    class: &ClassName,
) -> Cow<'c, HeaderMap> {
    if is_trusted(context, class) {
        Cow::Borrowed(context.headers())
    } else {
        Cow::Owned(confined_request_headers(class, context.headers()))
    }
}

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
    let method = Some(&context.parts.method).filter(|_| context.caller.is_authenticated());
    if let Err(error) = check_redirects(class, path, method, response.status(), response.headers())
    {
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
    if !is_trusted(context, class) {
        *response.headers_mut() = confined_headers(class, response.headers());
    }
    Ok(response)
}

fn is_trusted(context: &RequestContext<'_>, class: &ClassName) -> bool {
    let trusted = &context.state.config.trusted_pages;
    trusted
        .iter()
        .any(|classes| classes.matches(class.as_str()))
}

/// Begins the names of the cookies that a class has set, as clients store them. No name of a class contains `~`.
fn cookie_prefix(class: &ClassName) -> String {
    format!("oprc~{class}~")
}

fn confined_request_headers(class: &ClassName, headers: &HeaderMap) -> HeaderMap {
    let mut confined = HeaderMap::new();
    for (name, value) in headers {
        let is_token = |prefix: &&str| name.as_str().starts_with(prefix);
        if name == COOKIE {
            if let Some(cookies) = own_cookies(class, value) {
                confined.append(name, cookies);
            }
        } else if !PROXY_TOKEN_PREFIXES.iter().any(is_token) {
            confined.append(name, value.clone());
        }
    }
    confined
}

/// The cookies that the class has set, with the names that it has given them; `None` if there are none.
fn own_cookies(class: &ClassName, cookies: &HeaderValue) -> Option<HeaderValue> {
    let prefix = cookie_prefix(class);
    let own: Vec<&[u8]> = cookies
        .as_bytes()
        .split(|byte| *byte == b';')
        .filter_map(|cookie| cookie.trim_ascii().strip_prefix(prefix.as_bytes()))
        .collect();
    let own = HeaderValue::from_bytes(&own.join(&b"; "[..])).ok();
    own.filter(|own| !own.is_empty())
}

fn own_path(class: &ClassName) -> String {
    format!("/api/v1/classes/{class}/http")
}

/// `method` is that of a request with credentials.
fn check_redirects(
    class: &ClassName,
    path: &str,
    method: Option<&Method>,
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
        method.map_or(Ok(()), |method| check_repetition(method, status, &target))?;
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
/// path is taken as relative to it. The name gets the prefix of the class.
fn confined_cookie(class: &ClassName, cookie: &HeaderValue) -> Option<HeaderValue> {
    let own = own_path(class);
    let mut parts = cookie.as_bytes().split(|byte| *byte == b';');
    let pair = [cookie_prefix(class).as_bytes(), parts.next()?.trim_ascii()].concat();
    let mut kept = vec![&pair[..]];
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
            check_redirects(&web(), &own_path(&web()), None, status, &headers(given))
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
    fn change_with_a_key_is_not_redirected_to_another_site() {
        let check = |method, status, target| {
            let status = StatusCode::from_u16(status).unwrap();
            let given = headers(&[("location", target)]);
            check_redirects(&web(), &own_path(&web()), method, status, &given)
        };
        let site = "https://example.com/a";
        for (method, status, target) in [
            (Some(&Method::POST), 307, site),
            (Some(&Method::PUT), 308, "//example.com/a"),
            (Some(&Method::DELETE), 302, site),
        ] {
            assert_eq!(check(method, status, target), Err(RedirectError::OtherSite));
        }
        for (method, status, target) in [
            (None, 307, site),
            (Some(&Method::GET), 307, site),
            (Some(&Method::POST), 302, site),
            (Some(&Method::DELETE), 303, site),
            (Some(&Method::POST), 307, "/a?to=https://example.com"),
        ] {
            assert_eq!(check(method, status, target), Ok(()), "{method:?} {status}");
        }
    }

    #[test]
    fn class_gets_only_its_own_cookies_and_no_tokens_of_a_proxy() {
        let given = headers(&[
            (
                "cookie",
                "session=s; oprc~Web~a=b;oprc~Web2~c=s; x=oprc~Web~s; oprc~Web~d=e",
            ),
            ("x-forwarded-access-token", "s"),
            ("x-ms-token-aad-id-token", "s"),
            ("x-forwarded-user", "alice"),
        ]);
        let expected = headers(&[("cookie", "a=b; d=e"), ("x-forwarded-user", "alice")]);
        assert_eq!(confined_request_headers(&web(), &given), expected);
        let foreign = headers(&[("cookie", "session=s")]);
        assert!(confined_request_headers(&web(), &foreign).is_empty());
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
                format!("oprc~Web~{expected}").replace("OWN", &own_path(&web()))
            );
        }
    }
}
