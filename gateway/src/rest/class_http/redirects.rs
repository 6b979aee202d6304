//! Decides where the HTTP handler of a class may redirect its clients.
//!
//! Clients repeat a request with its method and its key if a redirect stays on the same origin. A
//! class could so use the scopes of its clients on the rest of the gateway. The host of a target is
//! ignored: behind a proxy, the gateway does not know its own names.

use axum::http::{Method, StatusCode};
use oprc_types::id::ClassName;
use percent_encoding::percent_decode_str;
use reqwest::Url;

/// What follows `/api/v1` in the routes of the gateway. Other sites have paths below `/api/v1` too.
/// A test checks that no route is missing.
const API_RESOURCES: [&str; 9] = [
    "activity",
    "audit",
    "classes",
    "cluster",
    "deployments",
    "invocations",
    "invoke",
    "keys",
    "ws",
];
/// The beginnings of the names of the gateway's gRPC services.
const GRPC_PACKAGES: [&str; 3] = ["oprc.v1.", "grpc.health.", "grpc.reflection."];
/// Maximum size of a target without its query and fragment.
const REFERENCE_BYTES_MAX: usize = 2_048;
/// Maximum size of its host, with user and port. The parser needs quadratic time for an
/// international name.
const AUTHORITY_BYTES_MAX: usize = 512;

/// Why the gateway does not forward a redirect.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RedirectError {
    #[error("it leads to a route of the gateway outside the HTTP handler of this class")]
    OtherRoute,
    #[error(
        "its host has more than {AUTHORITY_BYTES_MAX} bytes, or its host and path more than {REFERENCE_BYTES_MAX}"
    )]
    TooLong,
    #[error("it has no single target that all clients and proxies resolve in the same way")]
    Ambiguous,
    #[error(
        "it names a host, which could send the request with its key and method back to the gateway"
    )]
    OtherSite,
    #[error(
        "it names a host, which could send the request back to the gateway, and the key can do more than use this class"
    )]
    PowerfulKey,
}

/// What a client could repeat if another site redirects it back to the gateway.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Credentials<'r> {
    /// The request has no key.
    None,
    /// The key gives the class no further rights. The request has this method.
    Limited(&'r Method),
    /// Any other key.
    Powerful,
}

/// Checks the target of a redirect in the response to a request for the path `base`. The target is
/// resolved as browsers do (WHATWG URL).
///
/// # Errors
/// [`RedirectError`].
pub(crate) fn check_target(
    class: &ClassName,
    base: &str,
    target: &str,
) -> Result<(), RedirectError> {
    let reference = target.split(['?', '#']).next().unwrap_or_default();
    if reference.len() > REFERENCE_BYTES_MAX || authority(reference).len() > AUTHORITY_BYTES_MAX {
        return Err(RedirectError::TooLong);
    }
    if is_ambiguous(base, reference) {
        return Err(RedirectError::Ambiguous);
    }
    // `https:path` is relative if the client has used this scheme, and otherwise absolute
    for scheme in ["http", "https"] {
        let url = Url::parse(&format!("{scheme}://gateway{base}"))
            .and_then(|base| base.join(target))
            .map_err(|_| RedirectError::Ambiguous)?;
        // browsers read `///a/b` as the host `a`, other clients as the path `/a/b`
        if url.scheme() == scheme && reference.contains("///") {
            return Err(RedirectError::Ambiguous);
        }
        if is_other_route(class, url.path()) {
            return Err(RedirectError::OtherRoute);
        }
    }
    Ok(())
}

/// Checks a redirect whose target names a host. That site could redirect the request back to any
/// route, where some clients send their key again. `target` must have passed [`check_target`].
///
/// # Errors
/// [`RedirectError::PowerfulKey`]; [`RedirectError::OtherSite`] if clients repeat a method that can
/// change something.
pub(crate) fn check_repetition(
    credentials: Credentials<'_>,
    status: StatusCode,
    target: &str,
) -> Result<(), RedirectError> {
    let names_host = target.trim_start().starts_with("//") || Url::parse(target).is_ok();
    let method = match credentials {
        // No status helps: `curl -X` keeps its method after each. GET would run the handlers of
        // other classes, or pass off their data as the response of this class.
        Credentials::Powerful if names_host => return Err(RedirectError::PowerfulKey),
        Credentials::Limited(method) if names_host => method,
        _ => return Ok(()),
    };
    // RFC 9110, 15.4
    let becomes_get = match status {
        StatusCode::SEE_OTHER => true,
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => false,
        _ => *method == Method::POST,
    };
    if !method.is_safe() && !becomes_get {
        return Err(RedirectError::OtherSite);
    }
    Ok(())
}

/// Whether all clients read `target` as an absolute path at the host and port `own`.
pub(crate) fn is_path_at(own: &str, target: &str) -> bool {
    let path = ["http://", "https://"]
        .iter()
        .find_map(|scheme| target.strip_prefix(scheme)?.strip_prefix(own))
        .unwrap_or(target);
    path.strip_prefix('/')
        .is_some_and(|rest| !rest.starts_with(['/', '\\', '\t']))
}

/// The part that a parser can take for the host, with user and port. After a scheme, it needs no
/// slashes.
fn authority(reference: &str) -> &str {
    let rest = match reference.split_once(':') {
        Some((scheme, rest)) if !scheme.contains('/') => rest,
        _ if reference.trim_start().starts_with("//") => reference.trim_start(),
        _ => "",
    };
    rest.split('/')
        .find(|segment| !segment.is_empty())
        .unwrap_or_default()
}

/// Whether other clients, or proxies, can arrive at another path than browsers. They differ in
/// backslashes, tabs, encoded dot segments, and in whether `..` removes an empty segment.
fn is_ambiguous(base: &str, reference: &str) -> bool {
    let is_dots = |segment: &str| matches!(segment, "." | "..");
    let hides_dots = |segment: &str| {
        !is_dots(segment)
            && percent_decode_str(segment)
                .decode_utf8_lossy()
                .split('/')
                .any(is_dots)
    };
    let is_unclear = |text: &str| text.contains(['\\', '\t']) || text.split('/').any(hides_dots);
    let is_unclear_depth = |text: &str| {
        is_unclear(text) || text.contains("//") || text.to_ascii_lowercase().contains("%2f")
    };
    // a scheme can precede the first segment without a slash
    let climbs = reference
        .split(['/', ':'])
        .any(|segment| segment.trim() == "..");
    is_unclear(&reference.replace(':', "/"))
        || (climbs && (is_unclear_depth(reference) || is_unclear_depth(base)))
}

/// Whether a path belongs to the gateway, but not to the HTTP handler of `class`. Some clients and
/// proxies decode a path and merge its slashes, so this does too.
fn is_other_route(class: &ClassName, path: &str) -> bool {
    let decoded = percent_decode_str(path).decode_utf8_lossy();
    let segments: Vec<&str> = decoded
        .split('/')
        .filter(|segment| !segment.is_empty())
        .collect();
    // a proxy can serve the API below a path of its own
    let api_path = (0..segments.len()).find_map(|start| match &segments[start..] {
        ["api", "v1", first, rest @ ..] if API_RESOURCES.contains(first) => Some((*first, rest)),
        _ => None,
    });
    match api_path {
        Some(("classes", [name, "http", ..])) => *name != class.as_str(),
        Some(_) => true,
        None => {
            let is_grpc = |first: &&str| {
                GRPC_PACKAGES
                    .iter()
                    .any(|package| first.starts_with(package))
            };
            match segments[..] {
                ["healthz" | "readyz" | "metrics" | "odgm.wit" | "openapi.json"]
                | ["console", ..] => true,
                _ => segments.first().is_some_and(is_grpc),
            }
        }
    }
}

/// The URL in the header `Refresh`, such as `5; url='/next'` (HTML, "shared declarative refresh
/// steps").
pub(crate) fn refresh_target(value: &str) -> &str {
    let rest = value
        .trim_start()
        .trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
    let rest = rest.trim_start();
    let rest = rest.strip_prefix([';', ',']).unwrap_or(rest).trim_start();
    let url = match rest.split_once('=') {
        Some((name, url)) if name.trim_end().eq_ignore_ascii_case("url") => url.trim_start(),
        _ => rest,
    };
    match url.chars().next() {
        Some(quote @ ('\'' | '"')) => url[1..].split(quote).next().unwrap_or_default(),
        _ => url,
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    const BASE: &str = "/api/v1/classes/Web/http/page";

    fn check(base: &str, target: &str) -> Result<(), RedirectError> {
        check_target(&ClassName::parse("Web").unwrap(), base, target)
    }

    #[test]
    fn ordinary_redirects_are_allowed() {
        for target in [
            "",
            "next",
            "./a/../b",
            "../http/next",
            "/",
            "/login?next=/api/v1/keys/../..\\",
            "/api/v1/classes/Web/http",
            "/api/v1/classes/Web/http/api/v1/keys",
            "/files/a%2Fb",
            "/grpc.html",
            "//example.com/a",
            "https://example.com/api/v1/users#/console",
            "https://example.com/from/https://example.org/",
            "app:///signed-in",
        ] {
            assert_eq!(check(BASE, target), Ok(()), "{target}");
        }
    }

    #[test]
    fn host_and_path_have_limits() {
        for (start, bytes_max) in [
            ("/", REFERENCE_BYTES_MAX - 1),
            ("//a/", REFERENCE_BYTES_MAX - 4),
            ("https://", AUTHORITY_BYTES_MAX),
            (" //", AUTHORITY_BYTES_MAX),
            ("ws:", AUTHORITY_BYTES_MAX),
        ] {
            let check = |bytes| {
                check(
                    BASE,
                    &format!("{start}{}?{}", "a".repeat(bytes), "b".repeat(9_000)),
                )
            };
            assert_eq!(check(bytes_max), Ok(()), "{start}");
            assert_eq!(check(bytes_max + 1), Err(RedirectError::TooLong), "{start}");
        }
    }

    #[test]
    fn redirects_to_other_routes_are_rejected() {
        for target in [
            "../../Victim",
            "../objects/a",
            "..",
            "../../Victim/http/a",
            "../http2",
            "/api/v1/keys/ci",
            "/api/v1/invocations/a/cancel",
            "/%61pi/v1/classes/Victim",
            "/api//v1/classes/Victim",
            "/api/v1/classes/Victim/objects/api/v1/classes/Web/http",
            "/prefix/api/v1/classes/Victim",
            "//any.example/api/v1/invoke",
            "HTTPS://user@any.example:1/api/v1/cluster/backup?a",
            "http:../../Victim",
            "https:../../Victim",
            "/oprc.v1.ObjectService/Delete",
            "/grpc.health.v1.Health/Watch",
            "/console",
            "/metrics",
        ] {
            assert_eq!(
                check(BASE, target),
                Err(RedirectError::OtherRoute),
                "{target}"
            );
        }
    }

    #[test]
    fn redirects_that_clients_resolve_differently_are_rejected() {
        for target in [
            "%2e%2E/.%2e/Victim",
            "..\\..\\Victim",
            ".\t./.\t./Victim",
            "/a/..%2Fapi/v1/keys",
            "a//b//../../../../Victim",
            "///api/v1/keys",
            "http://[",
        ] {
            assert_eq!(
                check(BASE, target),
                Err(RedirectError::Ambiguous),
                "{target}"
            );
        }
        let deep = "/api/v1/classes/Web/http///page";
        assert_eq!(check(deep, "../../Victim"), Err(RedirectError::Ambiguous));
    }

    #[test]
    fn refresh_has_the_target_that_browsers_read() {
        for value in ["0;url=/a", " 1.5 , URL = '/a'b", "0 /a", "0;\"/a"] {
            assert_eq!(refresh_target(value), "/a", "{value}");
        }
        assert_eq!(refresh_target("5"), "");
    }
}
