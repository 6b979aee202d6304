//! The request headers that classes do not get, such as the credentials that a login proxy adds.

use crate::http::request::deadline::TIMEOUT_HEADER;

/// The beginnings of the headers in which well-known login proxies pass on the credentials of their user.
pub(super) const PROXY_TOKEN_PREFIXES: [&str; 18] = [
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
/// The beginnings of further `x-` headers that are not in the context of a call: credentials, headers of proxies, and options
/// for the gateway. An HTTP handler needs some of them in its request, such as `X-Forwarded-For`.
const WITHHELD_PREFIXES: [&str; 5] = [
    "x-api-key",
    "x-auth",
    "x-forwarded-",
    "x-real-ip",
    TIMEOUT_HEADER,
];

/// Whether the header with this name, in lower case, has the credentials of a login proxy.
pub(super) fn is_proxy_token(name: &str) -> bool {
    has_prefix(name, &PROXY_TOKEN_PREFIXES)
}

/// Whether the context of a call omits the `x-` header with this name, in lower case.
pub(super) fn is_withheld_from_methods(name: &str) -> bool {
    is_proxy_token(name) || has_prefix(name, &WITHHELD_PREFIXES)
}

fn has_prefix(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}
