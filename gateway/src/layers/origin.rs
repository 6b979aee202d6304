//! Rejects requests that web pages of others send to a gateway that requires no credentials.
//!
//! Each page that a browser shows can send requests to servers on the same machine and in the same
//! network, and a gateway without `--auth` serves every request. Two rules keep pages out:
//! - The host must be an IP address, `localhost` or a configured name. The owner of any other name
//!   can let it point to this gateway, and then the browser takes the gateway for the page's own
//!   server (DNS rebinding).
//! - The browser must not say that a page of another origin sent the request, unless
//!   `--cors-origin` allows this origin.
//!
//! With `--auth`, requests need a token that browsers do not add by themselves, so neither rule
//! applies. But a proxy can add one. So the gateway still rejects requests that are foreign
//! whatever their host is, which a proxy may have changed.
//!
//! A page in a sandbox has no origin, and looks like a page of any other site. So there is no
//! exception for its requests to its own class. The page of a site has another origin than the
//! API, also if only its port differs. The public paths of a site are open to all pages, and skip
//! these rules.

use axum::http::header::ORIGIN;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use oprc_types::error::{Code, Execution};
use url::Url;

use crate::auth::Access;
use crate::config::GatewayConfig;
use crate::config::cors_origins::CorsOrigins;
use crate::error::{ApiError, Result};
use crate::http::authority::{authority, split_port};
use crate::http::class_path::OnSite;

/// How the page that sent the request is related to the gateway (Fetch Metadata). Pages cannot
/// change it. Browsers send it only to HTTPS URLs and to this machine.
const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// Marks a request that the browser sends in advance, such as for the speculation rules of a page.
/// Pages cannot change it.
const SEC_PURPOSE: HeaderName = HeaderName::from_static("sec-purpose");
/// Error messages show this much of an unknown host.
const HOST_CHARS_SHOWN_MAX: usize = 80;

/// Checks where a request comes from, before anything else is done with it.
///
/// # Errors
/// - `invalid` if the request does not name exactly one host; with status 421 if the gateway does
///   not serve this host;
/// - `denied` if a page of another origin sent it.
pub(crate) fn check(config: &GatewayConfig, parts: &Parts) -> Result<()> {
    let authority = authority(parts)?;
    if !matches!(config.access, Access::Open) {
        if is_foreign(&config.cors_origins, &parts.headers) {
            return Err(other_origin(
                parts,
                "a web page of another origin sent the request",
            ));
        }
        return Ok(());
    }
    if let Some(authority) = authority {
        let (host, _) = split_port(authority);
        if !config.allowed_hosts.contains(host) && config.sites.class_at(host).is_none() {
            return Err(unknown_host(host));
        }
    }
    if is_own_or_allowed(&config.cors_origins, &parts.headers, authority) {
        return Ok(());
    }
    Err(other_origin(
        parts,
        "this gateway requires no credentials, and a web page of another origin sent the request",
    ))
}

/// Checks the origin of a WebSocket handshake, also with `--auth`. Browsers hide other responses
/// from pages of other origins, unless CORS allows them. But they let each page read a WebSocket.
///
/// # Errors
/// As [`check`].
pub(super) fn check_web_socket(config: &GatewayConfig, parts: &Parts) -> Result<()> {
    if is_own_or_allowed(&config.cors_origins, &parts.headers, authority(parts)?) {
        return Ok(());
    }
    Err(ApiError::new(
        Code::Denied,
        "a web page of another origin opened the WebSocket",
    )
    .hint("start the gateway with --cors-origin ORIGIN to allow the page")
    .execution(Execution::NotRun))
}

/// Whether the browser says that a script or form of another origin sent the request, and this
/// origin is not allowed. Links, images and classic scripts have no header `Origin`.
fn is_foreign(allowed: &CorsOrigins, headers: &HeaderMap) -> bool {
    let Some(origin) = headers.get(ORIGIN) else {
        return false;
    };
    let is_other_origin = match headers.get(SEC_FETCH_SITE) {
        Some(site) => site == "cross-site" || site == "same-site",
        None => origin == "null",
    };
    is_other_origin && *allowed != CorsOrigins::Any && !allowed.contains(origin)
}

fn is_own_or_allowed(allowed: &CorsOrigins, headers: &HeaderMap, authority: Option<&str>) -> bool {
    if *allowed == CorsOrigins::Any {
        return true;
    }
    let site = headers.get(SEC_FETCH_SITE).map(HeaderValue::as_bytes);
    let is_own_site = match site {
        Some(b"same-origin") => true,
        // `none`: the user has entered the address, or opened a bookmark. Chromium also says so for
        // the prefetches of any page.
        None | Some(b"none") => !headers.contains_key(SEC_PURPOSE),
        Some(_) => false,
    };
    let mut origins = headers.get_all(ORIGIN).iter();
    match (origins.next(), origins.next()) {
        (None, _) => is_own_site,
        // The browser hides the origin, for example because of the page's referrer policy.
        (Some(origin), None) if origin == "null" => matches!(site, Some(b"same-origin")),
        (Some(origin), None) => {
            allowed.contains(origin)
                || is_own_site && authority.is_some_and(|authority| is_origin_of(origin, authority))
        }
        _ => false,
    }
}

/// Whether a page of `origin` was loaded from `authority`. The scheme does not matter, because a
/// proxy in front of the gateway may speak HTTPS.
fn is_origin_of(origin: &HeaderValue, authority: &str) -> bool {
    let page = origin.to_str().ok().and_then(|text| Url::parse(text).ok());
    page.is_some_and(|page| {
        let own = Url::parse(&format!("{}://{authority}", page.scheme()));
        own.is_ok_and(|own| own.origin() == page.origin())
    })
}

fn unknown_host(host: &str) -> ApiError {
    let host: String = host.chars().take(HOST_CHARS_SHOWN_MAX).collect();
    ApiError::invalid(format!("this gateway requires no credentials, and does not serve the host {host:?}"))
        .hint("use localhost or an IP address, or start the gateway with --allowed-host NAME or with --auth")
        .status(StatusCode::MISDIRECTED_REQUEST)
        .execution(Execution::NotRun)
}

fn other_origin(parts: &Parts, detail: &str) -> ApiError {
    let hint = if parts.extensions.get::<OnSite>().is_some() {
        "list the path in `public` of [class.http], or start the gateway with --cors-origin ORIGIN"
    } else {
        "start the gateway with --cors-origin ORIGIN to allow the page; if a class serves the page, \
         give it a site with --site CLASS=:PORT, where the page can call its handler"
    };
    ApiError::new(Code::Denied, detail)
        .hint(hint)
        .execution(Execution::NotRun)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use axum::extract::Request;

    use super::*;
    use crate::config::allowed_hosts::AllowedHosts;

    const PAGE: &str = "http://localhost:3000";

    fn config(origins: &[&str]) -> GatewayConfig {
        let texts = |texts: &[&str]| {
            texts
                .iter()
                .map(|&text| text.to_owned())
                .collect::<Vec<_>>()
        };
        GatewayConfig {
            allowed_hosts: AllowedHosts::parse(&texts(&["oprc.example"])).unwrap(),
            cors_origins: CorsOrigins::parse(&texts(origins)).unwrap(),
            ..GatewayConfig::default()
        }
    }

    /// The status of the rejection; 200 if the request is accepted.
    fn status(config: &GatewayConfig, headers: &[(&str, &str)]) -> u16 {
        let request = headers
            .iter()
            .fold(Request::builder(), |request, (name, value)| {
                request.header(*name, *value)
            });
        let (parts, ()) = request.body(()).unwrap().into_parts();
        check(config, &parts)
            .err()
            .map_or(200, |error| error.into_problem_response().status().as_u16())
    }

    #[test]
    fn other_hosts_are_rejected_unless_credentials_are_required() {
        let open = config(&["*"]);
        let closed = GatewayConfig {
            access: Access::Keys {
                root: None,
                jwt: Vec::new(),
            },
            ..config(&[])
        };
        for (host, expected) in [
            ("localhost:8080", 200),
            ("a.localhost", 200),
            ("127.0.0.1:8080", 200),
            ("[::1]:8080", 200),
            ("[::1]", 200),
            ("10.1.2.3", 200),
            ("oprc.example:8080", 200),
            ("OPRC.example", 200),
            ("rebind.evil.example:8080", 421),
            ("localhost.evil.example", 421),
            ("127.0.0.1.evil.example", 421),
            ("localhost@evil.example", 421),
            ("localhost:x", 421),
        ] {
            assert_eq!(status(&open, &[("host", host)]), expected, "{host}");
            assert_eq!(
                status(
                    &closed,
                    &[("host", host), ("origin", "https://evil.example")]
                ),
                200,
                "{host}"
            );
        }
        for config in [&open, &closed] {
            assert_eq!(status(config, &[]), 400);
            assert_eq!(
                status(config, &[("host", "localhost"), ("host", "localhost")]),
                400
            );
        }
    }

    #[test]
    fn prefetches_are_rejected_unless_they_are_of_the_same_origin() {
        for purpose in ["prefetch", "prefetch;prerender"] {
            let prefetch = [("host", "localhost"), ("sec-purpose", purpose)];
            let from = |site| [&prefetch[..], &[("sec-fetch-site", site)]].concat();
            assert_eq!(status(&config(&[]), &prefetch), 403);
            assert_eq!(status(&config(&[]), &from("none")), 403);
            assert_eq!(status(&config(&[]), &from("same-origin")), 200);
        }
    }

    #[test]
    fn pages_of_other_origins_are_rejected_unless_configured() {
        let own = "http://localhost:8080";
        let by_default = config(&[]);
        let configured = config(&[PAGE]);
        let any = config(&["*"]);
        // origin, Sec-Fetch-Site, accepted by default, if `PAGE` is configured
        for (origin, site, accepted, accepted_if_configured) in [
            (None, None, true, true), // not a browser
            (None, Some("none"), true, true),
            (None, Some("same-origin"), true, true),
            (None, Some("same-site"), false, false),
            (None, Some("cross-site"), false, false),
            (Some(own), None, true, true),
            (Some(own), Some("same-origin"), true, true),
            (Some(own), Some("cross-site"), false, false),
            (Some("null"), None, false, false),
            (Some("null"), Some("same-origin"), true, true),
            (Some("null"), Some("cross-site"), false, false),
            (Some(PAGE), None, false, true),
            (Some(PAGE), Some("same-site"), false, true),
            (Some("http://localhost"), Some("same-site"), false, false),
            (
                Some("http://127.0.0.1:8080"),
                Some("cross-site"),
                false,
                false,
            ),
            (Some("https://evil.example"), None, false, false),
            (
                Some("https://evil.example"),
                Some("cross-site"),
                false,
                false,
            ),
            (Some("localhost:8080"), None, false, false),
        ] {
            let mut headers = vec![("host", "localhost:8080")];
            headers.extend(origin.map(|origin| ("origin", origin)));
            headers.extend(site.map(|site| ("sec-fetch-site", site)));
            let expected = |accepted| if accepted { 200 } else { 403 };
            assert_eq!(
                status(&by_default, &headers),
                expected(accepted),
                "{headers:?}"
            );
            assert_eq!(
                status(&configured, &headers),
                expected(accepted_if_configured),
                "{headers:?}"
            );
            assert_eq!(status(&any, &headers), 200, "{headers:?}");
        }
        let twice = [("host", "localhost:8080"), ("origin", own), ("origin", own)];
        assert_eq!(status(&by_default, &twice), 403);
    }

    #[test]
    fn foreign_pages_cannot_use_a_key_that_a_proxy_adds() {
        let closed = GatewayConfig {
            access: Access::Keys {
                root: None,
                jwt: Vec::new(),
            },
            ..config(&[PAGE])
        };
        for (origin, site, expected) in [
            (Some("null"), None, 403),
            (Some("null"), Some("cross-site"), 403),
            (Some("null"), Some("same-origin"), 200),
            (Some("https://evil.example"), Some("cross-site"), 403),
            (Some("https://evil.example"), Some("same-site"), 403),
            (Some("https://proxy.example"), Some("same-origin"), 200),
            (Some(PAGE), Some("cross-site"), 200),
            (None, Some("cross-site"), 200),
        ] {
            let mut headers = vec![("host", "localhost:8080")];
            headers.extend(origin.map(|origin| ("origin", origin)));
            headers.extend(site.map(|site| ("sec-fetch-site", site)));
            assert_eq!(status(&closed, &headers), expected, "{headers:?}");
        }
    }

    #[test]
    fn web_sockets_of_other_origins_are_rejected_with_credentials_too() {
        let status = |config: &GatewayConfig, origin: Option<&str>| {
            let mut request = Request::get("/").header("host", "localhost:8080");
            if let Some(origin) = origin {
                request = request.header("origin", origin);
            }
            let result = check_web_socket(config, &request.body(()).unwrap().into_parts().0);
            result.map_or_else(
                |error| error.into_problem_response().status().as_u16(),
                |()| 200,
            )
        };
        let with_auth = |origins: &[&str]| GatewayConfig {
            access: Access::Keys {
                root: None,
                jwt: Vec::new(),
            },
            ..config(origins)
        };
        assert_eq!(status(&with_auth(&[]), None), 200);
        assert_eq!(status(&with_auth(&[]), Some("http://localhost:8080")), 200);
        assert_eq!(status(&with_auth(&[]), Some(PAGE)), 403);
        assert_eq!(status(&with_auth(&[PAGE]), Some(PAGE)), 200);
    }

    #[test]
    fn default_ports_and_proxies_with_https_do_not_make_another_origin() {
        for (host, origin, expected) in [
            ("oprc.example", "https://oprc.example", 200),
            ("oprc.example:443", "https://oprc.example", 200),
            ("localhost", "http://localhost", 200),
            ("localhost:80", "http://localhost", 200),
            ("[::1]:8080", "http://[::1]:8080", 200),
            ("localhost", "http://localhost:8080", 403),
            ("[::1]", "http://[::2]", 403),
        ] {
            assert_eq!(
                status(&config(&[]), &[("host", host), ("origin", origin)]),
                expected,
                "{host} {origin}"
            );
        }
    }
}
