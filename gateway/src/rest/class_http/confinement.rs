//! Keeps a class's HTTP handler from acting for the whole gateway.
//!
//! Below `/api`, all classes, the API and the console have one origin. So the gateway checks
//! redirects, removes headers that apply to the origin, limits cookies to the path of the class,
//! and lets browsers show its pages in a sandbox. The class does not get the cookies of others,
//! also of a purged class with its name.
//!
//! A site has its own origin, and needs none of this unless it redirects a key elsewhere. It can
//! share a proxy with the API, though. So no class gets the tokens of a login proxy, or gives
//! instructions to a proxy.

use axum::http::StatusCode;
use axum::http::header::{
    CONTENT_SECURITY_POLICY, COOKIE, HeaderMap, HeaderName, HeaderValue, LOCATION, REFRESH,
    SET_COOKIE,
};
use oprc_types::error::{Code, Execution};
use oprc_types::id::{ClassId, ClassName};

use super::headers::{forwarded_value, instructs_proxy};
use super::redirects::{
    Credentials, RedirectError, check_repetition, check_target, is_path_at, refresh_target,
};
use crate::context::Context;
use crate::error::{ApiError, INVOCATION_ID, Result};
use crate::http::authority::authority;
use crate::http::class_path::{OnSite, own_path};
use crate::operations::guest_headers::is_proxy_token;
use axum::http::request::Parts;
use axum::response::Response;

/// Browsers ignore a longer `Path` of a cookie, and use one above that of the handler (RFC 6265bis,
/// 5.6).
const COOKIE_PATH_BYTES_MAX: usize = 1_024;
/// Without `allow-same-origin`, the page gets an origin of its own. Browsers apply the policies of
/// the class in addition.
const SANDBOX: HeaderValue = HeaderValue::from_static(
    "sandbox allow-scripts allow-forms allow-popups allow-modals allow-downloads",
);
/// Browsers accept a cookie whose name begins like this only from a secure origin; the second kind
/// also not from scripts.
const SECURE_PREFIXES: [&str; 2] = ["__Secure-", "__Http-"];
/// Browsers accept such a cookie only from its own host, and only with the path `/`, which no class
/// gets.
const HOST_PREFIX: &str = "__Host-";

/// Returns the headers of the request that a class may see.
pub(super) fn request_headers(parts: &Parts, class: &ClassName, class_id: ClassId) -> HeaderMap {
    if parts.extensions.get::<OnSite>().is_some() {
        // Browsers send the cookies of a host to all its ports.
        visible_headers(&parts.headers, |cookie| {
            (!is_confined(cookie)).then_some(cookie)
        })
    } else {
        confined_request_headers(class, class_id, &parts.headers)
    }
}

/// Returns the response of a class as its client gets it.
///
/// # Errors
/// `denied` with status 502 for a redirect that the class may not send.
pub(super) fn confine(
    context: &Context,
    parts: &Parts,
    class: &ClassName,
    class_id: ClassId,
    mut response: Response,
) -> Result<Response> {
    let is_on_site = parts.extensions.get::<OnSite>().is_some();
    let path = parts.uri.path();
    let credentials = credentials(context, parts, class);
    let status = response.status();

    // Some clients keep their key for another port or a subdomain, where the API can be.
    let is_free = is_on_site
        && !(context.caller.is_authenticated() && leaves_site(parts, response.headers()));
    if !is_free
        && let Err(error) = check_redirects(class, path, credentials, status, response.headers())
    {
        let id = response
            .headers()
            .get(INVOCATION_ID)
            .and_then(|id| id.to_str().ok());
        let detail = format!("the gateway does not forward the redirect of class {class}: {error}");
        let hint = if error == RedirectError::PowerfulKey {
            format!("use a key with only the scope call:{class}, or redirect without a host")
        } else {
            format!(
                "redirect to a plain path below {}, or to a path that the gateway does not serve",
                own_path(class)
            )
        };
        return Err(ApiError::new(Code::Denied, detail)
            .hint(hint)
            .status(StatusCode::BAD_GATEWAY)
            .execution(Execution::Unknown) // the handler has run
            .invocation(id.unwrap_or_default()));
    }
    *response.headers_mut() = if is_on_site {
        site_headers(response.headers())
    } else {
        confined_headers(class, class_id, response.headers())
    };
    Ok(response)
}

/// Whether a response names a location that may have another host or port than the request.
fn leaves_site(parts: &Parts, headers: &HeaderMap) -> bool {
    let own = authority(parts).ok().flatten().unwrap_or_default();
    let mut targets = headers.get_all(LOCATION).iter();
    !targets.all(|target| target.to_str().is_ok_and(|text| is_path_at(own, text)))
}

fn credentials<'c>(context: &Context, parts: &'c Parts, class: &ClassName) -> Credentials<'c> {
    if !context.caller.is_authenticated() {
        Credentials::None
    } else if context.caller.only_uses(class) {
        Credentials::Limited(&parts.method)
    } else {
        Credentials::Powerful
    }
}

/// What clients store before the name of this cookie of a class. No name of a class contains `~`.
/// If only secure origins may set the cookie, this also holds with the prefix. `None` if no prefix
/// keeps the guarantees of the cookie's name.
///
/// The number keeps the cookie from the next class with this name.
fn cookie_prefix(class: &ClassName, class_id: ClassId, cookie: &[u8]) -> Option<String> {
    let begins_with = |prefix: &str| {
        let start = cookie.trim_ascii_start().get(..prefix.len());
        start.is_some_and(|start| start.eq_ignore_ascii_case(prefix.as_bytes()))
    };
    if begins_with(HOST_PREFIX) {
        return None;
    }
    let secure = SECURE_PREFIXES
        .into_iter()
        .find(|prefix| begins_with(prefix));
    Some(format!(
        "{}oprc~{class_id}~{class}~",
        secure.unwrap_or_default()
    ))
}

/// A stored cookie without its prefix; `None` if the class cannot have set it.
fn own_cookie<'c>(class: &ClassName, class_id: ClassId, stored: &'c [u8]) -> Option<&'c [u8]> {
    let cookie = stored.splitn(4, |byte| *byte == b'~').nth(3)?;
    let prefix = &stored[..stored.len() - cookie.len()];
    (prefix == cookie_prefix(class, class_id, cookie)?.as_bytes()).then_some(cookie)
}

fn confined_request_headers(
    class: &ClassName,
    class_id: ClassId,
    headers: &HeaderMap,
) -> HeaderMap {
    visible_headers(headers, |cookie| own_cookie(class, class_id, cookie))
}

/// Whether a stored cookie has the [`cookie_prefix`] of any class.
fn is_confined(stored: &[u8]) -> bool {
    let unsecured = SECURE_PREFIXES
        .iter()
        .find_map(|prefix| stored.strip_prefix(prefix.as_bytes()));
    unsecured.unwrap_or(stored).starts_with(b"oprc~")
}

/// The headers without the tokens of proxies, and with the cookies as `visible` returns them.
/// HTTP/2 can send each cookie in its own header, but applications expect one (RFC 9113, 8.2.3).
fn visible_headers<'h>(
    headers: &'h HeaderMap,
    visible: impl Fn(&'h [u8]) -> Option<&'h [u8]>,
) -> HeaderMap {
    let mut kept = HeaderMap::new();
    let mut cookies = Vec::new();
    for (name, value) in headers {
        if name == COOKIE {
            let stored = value.as_bytes().split(|byte| *byte == b';');
            cookies.extend(stored.filter_map(|cookie| visible(cookie.trim_ascii())));
        } else if !is_proxy_token(name.as_str()) {
            kept.append(name, value.clone());
        }
    }

    if let Ok(joined) = HeaderValue::from_bytes(&cookies.join(&b"; "[..]))
        && !joined.is_empty()
    {
        kept.insert(COOKIE, joined);
    }
    kept
}

fn site_headers(headers: &HeaderMap) -> HeaderMap {
    headers
        .iter()
        .filter(|(name, value)| !instructs_proxy(name, value))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect()
}

fn check_redirects(
    class: &ClassName,
    path: &str,
    credentials: Credentials<'_>,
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
        check_repetition(credentials, status, &target)?;
    }
    single(REFRESH)?.map_or(Ok(()), |value| {
        let target = refresh_target(&value);
        check_target(class, path, target)?;
        check_repetition(credentials, StatusCode::SEE_OTHER, target) // clients continue with GET
    })
}

fn confined_headers(class: &ClassName, class_id: ClassId, headers: &HeaderMap) -> HeaderMap {
    let mut confined = HeaderMap::with_capacity(headers.len() + 1);
    for (name, value) in headers {
        if name == SET_COOKIE {
            if let Some(cookie) = confined_cookie(class, class_id, value) {
                confined.append(name, cookie);
            }
        } else if let Some(value) = forwarded_value(name, value) {
            confined.append(name, value);
        }
    }
    confined.append(CONTENT_SECURITY_POLICY, SANDBOX);
    confined
}

/// The cookie for this host and for a path of the class (RFC 6265, 5.2). A handler sees its own
/// path as `/`, so any other path is taken as relative to it. The name gets the prefix of the
/// class.
fn confined_cookie(
    class: &ClassName,
    class_id: ClassId,
    cookie: &HeaderValue,
) -> Option<HeaderValue> {
    let own = own_path(class);
    let mut parts = cookie.as_bytes().split(|byte| *byte == b';');
    let pair = parts.next()?.trim_ascii();
    let pair = [cookie_prefix(class, class_id, pair)?.as_bytes(), pair].concat();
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
    if own.len() + below.len() > COOKIE_PATH_BYTES_MAX {
        return None;
    }
    let kept = kept.join(&b';');
    HeaderValue::from_bytes(&[&kept[..], b"; Path=", own.as_bytes(), below].concat()).ok()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use axum::http::Method;

    use super::*;
    use crate::testing::headers;

    fn web() -> ClassName {
        ClassName::parse("Web").unwrap()
    }

    #[test]
    fn location_of_a_redirect_and_refresh_are_checked() {
        let check = |status, given: &[(&'static str, &str)]| {
            check_redirects(
                &web(),
                &own_path(&web()),
                Credentials::None,
                status,
                &headers(given),
            )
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
        let check = |method: Option<&Method>, status, target| {
            let credentials = method.map_or(Credentials::None, Credentials::Limited);
            let status = StatusCode::from_u16(status).unwrap();
            let given = headers(&[("location", target)]);
            check_redirects(&web(), &own_path(&web()), credentials, status, &given)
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
    fn powerful_key_is_redirected_only_without_a_host() {
        let check = |target| check_repetition(Credentials::Powerful, StatusCode::SEE_OTHER, target);
        for site in ["https://example.com/a", "//example.com/a"] {
            assert_eq!(check(site), Err(RedirectError::PowerfulKey));
        }
        assert_eq!(check("/a?to=https://example.com"), Ok(()));
    }

    #[test]
    fn powerful_key_is_refreshed_only_without_a_host() {
        let check = |credentials, value| {
            let given = headers(&[("refresh", value)]);
            check_redirects(
                &web(),
                &own_path(&web()),
                credentials,
                StatusCode::OK,
                &given,
            )
        };
        for site in ["0; url=https://example.com/a", "0,'//example.com/a'"] {
            assert_eq!(
                check(Credentials::Powerful, site),
                Err(RedirectError::PowerfulKey)
            );
            assert_eq!(check(Credentials::Limited(&Method::PUT), site), Ok(()));
        }
        for own in ["5", "0; url=/a"] {
            assert_eq!(check(Credentials::Powerful, own), Ok(()));
        }
    }

    #[test]
    fn class_gets_only_its_own_cookies_and_no_tokens_of_a_proxy() {
        let given = headers(&[
            (
                "cookie",
                "session=s; oprc~7~Web~a=b;oprc~7~Web2~c=s; x=oprc~7~Web~s; oprc~7~Web~d=e",
            ),
            ("x-forwarded-access-token", "s"),
            ("x-ms-token-aad-id-token", "s"),
            ("x-forwarded-user", "alice"),
        ]);
        let expected = headers(&[("cookie", "a=b; d=e"), ("x-forwarded-user", "alice")]);
        assert_eq!(
            confined_request_headers(&web(), ClassId(7), &given),
            expected
        );
        let foreign = headers(&[("cookie", "session=s")]);
        assert!(confined_request_headers(&web(), ClassId(7), &foreign).is_empty());
    }

    #[test]
    fn cookie_with_a_path_that_browsers_ignore_is_removed() {
        let is_kept = |path_bytes: usize| {
            let below = "/".repeat(path_bytes - own_path(&web()).len());
            let cookie = HeaderValue::from_str(&format!("a=b; Path={below}")).unwrap();
            confined_cookie(&web(), ClassId(7), &cookie).is_some()
        };
        assert!(is_kept(COOKIE_PATH_BYTES_MAX));
        assert!(!is_kept(COOKIE_PATH_BYTES_MAX + 1));
    }

    #[test]
    fn class_gets_no_cookies_of_a_purged_class_with_its_name() {
        for stored in ["oprc~6~Web~a=b", "oprc~77~Web~a=b", "oprc~Web~7~a=b"] {
            assert_eq!(
                own_cookie(&web(), ClassId(7), stored.as_bytes()),
                None,
                "{stored}"
            );
        }
    }

    #[test]
    fn secure_cookie_cannot_be_set_by_an_insecure_origin() {
        for (prefix, cookie) in [("__Secure-", "__secure-a=b"), ("__Http-", "__Http-a=b")] {
            let confined =
                confined_headers(&web(), ClassId(7), &headers(&[("set-cookie", cookie)]));
            let stored = format!("{prefix}oprc~7~Web~{cookie}");
            assert!(confined[SET_COOKIE].to_str().unwrap().starts_with(&stored));
            assert_eq!(
                own_cookie(&web(), ClassId(7), stored.as_bytes()),
                Some(cookie.as_bytes())
            );
            let planted = format!("oprc~7~Web~{cookie}");
            assert_eq!(own_cookie(&web(), ClassId(7), planted.as_bytes()), None);
        }
    }

    #[test]
    fn class_neither_sets_nor_gets_a_host_cookie() {
        let given = headers(&[("set-cookie", "__Host-a=b; Secure; Path=/")]);
        assert!(!confined_headers(&web(), ClassId(7), &given).contains_key(SET_COOKIE));
        for planted in ["__Secure-oprc~7~Web~__Host-a=b", "oprc~7~Web~ __host-a=b"] {
            assert_eq!(own_cookie(&web(), ClassId(7), planted.as_bytes()), None);
        }
    }

    #[test]
    fn headers_for_the_whole_origin_are_removed() {
        let given = headers(&[
            ("clear-site-data", "\"*\""),
            ("strict-transport-security", "max-age=0"),
            ("service-worker-allowed", "/"),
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
        assert_eq!(confined_headers(&web(), ClassId(7), &given), expected);
    }

    #[test]
    fn site_instructs_browsers_but_no_proxy() {
        let given = [
            ("x-accel-redirect", "/api/v1/keys"),
            ("access-control-allow-origin", "*"),
            ("service-worker-allowed", "/"),
            ("set-cookie", "__Host-a=b; Secure; Path=/"),
            ("set-cookie", "c=d"),
        ];
        assert_eq!(site_headers(&headers(&given)), headers(&given[1..]));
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
            let confined = confined_headers(&web(), ClassId(7), &headers(&[("set-cookie", given)]));
            assert_eq!(
                confined[SET_COOKIE],
                format!("oprc~7~Web~{expected}").replace("OWN", &own_path(&web()))
            );
        }
    }
}
