//! The host and port that a client addressed.

use axum::http::Version;
use axum::http::header::{HOST, HeaderValue};
use axum::http::request::Parts;
use axum::http::uri::Authority;
use oprc_types::error::Execution;

use crate::error::{ApiError, Result};

/// The authority of a request: that of its target, which is `:authority` in HTTP/2, otherwise the
/// header `Host`. `None` for a request of HTTP/1.0 without this header.
///
/// # Errors
/// `invalid` if the request names no host, or more than one. Proxies and servers could understand
/// it differently.
pub(crate) fn authority(parts: &Parts) -> Result<Option<&str>> {
    let target = parts.uri.authority().map(Authority::as_str);
    let mut headers = parts.headers.get_all(HOST).iter();
    let header = headers.next().map(HeaderValue::to_str).transpose();
    let header =
        header.map_err(|_| refused("the header Host is not a host with an optional port"))?;
    if headers.next().is_some()
        || target
            .zip(header)
            .is_some_and(|(a, b)| !a.eq_ignore_ascii_case(b))
    {
        return Err(refused("the request names more than one host"));
    }
    // RFC 9112, section 3.2: HTTP/1.1 needs the header, also if the target has the host
    let named = if parts.version == Version::HTTP_11 {
        header
    } else {
        target.or(header)
    };
    match named.filter(|named| !named.is_empty()) {
        None if parts.version >= Version::HTTP_11 => Err(refused("the request names no host")),
        named => Ok(named),
    }
}

/// Splits `HOST:PORT`. The port can be absent. An IPv6 address is in brackets.
pub(crate) fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => {
            (host, Some(port).filter(|port| !port.is_empty()))
        }
        _ => (authority, None),
    }
}

fn refused(detail: &str) -> ApiError {
    ApiError::invalid(detail)
        .hint("send the host of the URL once, in the header Host (HTTP/1.1) or in :authority (HTTP/2)")
        .execution(Execution::NotRun)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;
    use axum::http::Request;

    fn parse(version: Version, target: &str, hosts: &[&str]) -> Result<Option<String>, ApiError> {
        let request = Request::builder().version(version).uri(target);
        let request = hosts
            .iter()
            .fold(request, |request, host| request.header(HOST, *host));
        let (parts, ()) = request.body(()).unwrap().into_parts();
        authority(&parts).map(|authority| authority.map(str::to_owned))
    }

    #[test]
    fn request_must_name_one_host() {
        for (version, target, hosts, expected) in [
            (Version::HTTP_11, "/", &["a:1"][..], Some("a:1")),
            (Version::HTTP_11, "http://a:1/", &["A:1"], Some("A:1")),
            (Version::HTTP_2, "http://a:1/", &[], Some("a:1")),
            (Version::HTTP_2, "http://a:1/", &["a:1"], Some("a:1")),
            (Version::HTTP_2, "/", &["a:1"], Some("a:1")),
            (Version::HTTP_10, "/", &["a:1"], Some("a:1")),
            (Version::HTTP_10, "/", &[], None),
        ] {
            let parsed = parse(version, target, hosts).unwrap();
            assert_eq!(
                parsed.as_deref(),
                expected,
                "{version:?} {target} {hosts:?}"
            );
        }
        for (version, target, hosts) in [
            (Version::HTTP_11, "/", &[][..]),
            (Version::HTTP_11, "/", &[""]),
            (Version::HTTP_11, "/", &["a", "a"]),
            (Version::HTTP_11, "/", &["a", "b"]),
            (Version::HTTP_11, "http://a/", &[]),
            (Version::HTTP_11, "http://a/", &["b"]),
            (Version::HTTP_2, "/", &[]),
            (Version::HTTP_2, "http://a/", &["b"]),
            (Version::HTTP_2, "http://a/", &["a", "a"]),
            (Version::HTTP_10, "/", &["a", "b"]),
        ] {
            assert!(
                parse(version, target, hosts).is_err(),
                "{version:?} {target} {hosts:?}"
            );
        }
    }
}
