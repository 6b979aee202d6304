//! The request headers with credentials that a login proxy adds. No class gets them.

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

/// Whether the header with this name, in lower case, has such credentials.
pub(super) fn is_proxy_token(name: &str) -> bool {
    PROXY_TOKEN_PREFIXES
        .iter()
        .any(|prefix| name.starts_with(prefix))
}
