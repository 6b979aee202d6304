//! Removes the response headers with which a class would instruct a browser or a proxy beyond its
//! own resources.
//!
//! Applications invent their own headers, so there is no list of allowed ones. Add the headers of
//! further proxies here.

use axum::http::header::{
    CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY_REPORT_ONLY, CONTENT_TYPE, HeaderName,
    HeaderValue,
};

/// Headers that browsers apply to the whole origin, or that make them send requests outside the
/// sandbox. `*` ends a prefix.
const FOR_BROWSERS: &[&str] = &[
    "accept-ch",
    "access-control-*", // the operator decides about CORS
    "alt-svc",
    "clear-site-data",
    "nel",
    "origin-agent-cluster",
    "report-to",
    "reporting-endpoints",
    "sec-*",
    "secure-session-*", // Device Bound Session Credentials: the browser posts to any path
    "service-worker-allowed",
    "set-login",
    "strict-transport-security",
    "uri", // an obsolete name of `Location`, which some clients follow
    "use-as-dictionary",
];
/// Headers that let a proxy send, include or forget another resource, or take the gateway out of
/// service.
const FOR_PROXIES: &[&str] = &[
    "cache-group*",
    "edge-control",
    "fly-*",
    "surrogate-*",
    "x-accel-redirect",
    "x-envoy-*",
    "x-esi",
    "x-lighttpd-*",
    "x-litespeed-*",
    "x-reproxy-*",
    "x-sendfile*",
];
/// The beginning of the media types with which the body instructs the proxy of Fly.io.
const PROXY_MEDIA_TYPE: &[u8] = b"application/vnd.fly.";

/// Returns the value of a response header as the client gets it at the origin of the API. `None`
/// if the class may not send it there.
pub(super) fn forwarded_value(name: &HeaderName, value: &HeaderValue) -> Option<HeaderValue> {
    if name == CONTENT_SECURITY_POLICY || name == CONTENT_SECURITY_POLICY_REPORT_ONLY {
        return without_reports(value);
    }
    let is_removed = is_listed(name, FOR_BROWSERS) || instructs_proxy(name, value);
    (!is_removed).then(|| value.clone())
}

/// Whether a proxy would act on this response header. It may also stand in front of the API, so not
/// even a site can send one.
pub(super) fn instructs_proxy(name: &HeaderName, value: &HeaderValue) -> bool {
    is_listed(name, FOR_PROXIES)
        || (name == CONTENT_TYPE && contains(value.as_bytes(), PROXY_MEDIA_TYPE))
}

fn is_listed(name: &HeaderName, patterns: &[&str]) -> bool {
    patterns
        .iter()
        .any(|pattern| match pattern.strip_suffix('*') {
            Some(prefix) => name.as_str().starts_with(prefix),
            None => name == pattern,
        })
}

/// Policies without `report-uri`. A browser can post the report for `frame-ancestors` before the
/// sandbox applies.
fn without_reports(policies: &HeaderValue) -> Option<HeaderValue> {
    let filter = |policy: &[u8]| {
        let directives = policy.split(|byte| *byte == b';');
        let kept = directives.filter(|directive| !contains(directive, b"report-uri"));
        kept.collect::<Vec<_>>().join(&b';')
    };
    let policies = policies.as_bytes().split(|byte| *byte == b',').map(filter);
    HeaderValue::from_bytes(&policies.collect::<Vec<_>>().join(&b',')).ok()
}

fn contains(text: &[u8], word: &[u8]) -> bool {
    let mut parts = text.windows(word.len());
    parts.any(|part| part.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forwarded(name: &'static str, value: &'static str) -> Option<HeaderValue> {
        let value = HeaderValue::from_static(value);
        forwarded_value(&HeaderName::from_static(name), &value)
    }

    #[test]
    fn instructions_for_browsers_and_proxies_are_removed() {
        for (name, value) in [
            ("secure-session-registration", r#"(ES256);path="/api/v1""#),
            ("sec-session-registration", r#"(ES256);path="/api/v1""#),
            ("reporting-endpoints", r#"default="/api/v1""#),
            ("use-as-dictionary", r#"match="/*""#),
            ("origin-agent-cluster", "?0"),
            ("cache-group-invalidation", r#""other""#),
            ("x-accel-redirect", "/api/v1"),
            ("x-sendfile", "/etc/passwd"),
            ("x-envoy-immediate-health-check-fail", "1"),
            ("surrogate-control", r#"content="ESI/1.0""#),
            ("fly-replay", "app=other"),
            ("content-type", "Application/vnd.fly.replay+json"),
        ] {
            assert_eq!(forwarded(name, value), None, "{name}");
        }
        for name in ["content-type", "x-accel-buffering", "security", "uri-list"] {
            assert!(forwarded(name, "a").is_some(), "{name}");
        }
    }

    #[test]
    fn policies_lose_only_their_reports() {
        let policies = "frame-ancestors 'none'; Report-URI /api/v1, img-src a; script-src b";
        for name in [
            "content-security-policy",
            "content-security-policy-report-only",
        ] {
            let expected = "frame-ancestors 'none', img-src a; script-src b";
            let expected = HeaderValue::from_static(expected);
            assert_eq!(forwarded(name, policies), Some(expected));
        }
    }
}
