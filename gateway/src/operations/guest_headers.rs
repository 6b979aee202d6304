//! The request headers that methods get, and those that no class gets, such as the credentials that
//! a login proxy adds.

use axum::http::{HeaderMap, StatusCode};
use oprc_types::access::ADDRESS_HEADER;
use oprc_types::wire::Header;

use crate::auth::Caller;
use crate::deadline::TIMEOUT_HEADER;
use crate::error::{ApiError, Result};

/// Headers that guests receive in addition to those that begin with `x-`.
const TRACE_HEADERS: [&str; 3] = ["traceparent", "tracestate", "baggage"];
/// Maximum number of headers for the guest. Requests with more are rejected with 431.
const GUEST_HEADERS_MAX: usize = 64;
/// Maximum size of their names and values together.
const GUEST_HEADERS_BYTES_MAX: usize = 8 * 1024;

/// The beginnings of the headers in which well-known login proxies pass on the credentials of their
/// user.
pub(crate) const PROXY_TOKEN_PREFIXES: [&str; 18] = [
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
/// The beginnings of further `x-` headers that are not in the context of a call: credentials,
/// headers of proxies, and options for the gateway. An HTTP handler needs some of them in its
/// request, such as `X-Api-Key`.
const WITHHELD_PREFIXES: [&str; 4] = ["x-api-key", "x-auth", "x-forwarded-", TIMEOUT_HEADER];

/// Headers in which proxies name the client. Libraries read them without asking who has sent them.
const ADDRESS_HEADERS: [&str; 10] = [
    ADDRESS_HEADER,
    "cf-connecting-ip",
    "fastly-client-ip",
    "fly-client-ip",
    "forwarded",
    "forwarded-for",
    "true-client-ip",
    "x-client-ip",
    "x-cluster-client-ip",
    "x-real-ip",
];

/// Whether the header with this name, in lower case, claims the address of the client.
pub(crate) fn claims_address(name: &str) -> bool {
    ADDRESS_HEADERS.contains(&name)
}

/// The header with the address of a visitor, who has no other identity.
pub(crate) fn address_of_visitor(caller: &Caller) -> Option<Header> {
    Some(Header {
        value: caller.visitor()?.address?.to_string(),
        name: ADDRESS_HEADER.to_owned(),
    })
}

/// Whether the header with this name, in lower case, has the credentials of a login proxy.
pub(crate) fn is_proxy_token(name: &str) -> bool {
    has_prefix(name, &PROXY_TOKEN_PREFIXES)
}

/// Whether the context of a call omits the `x-` header with this name, in lower case.
fn is_withheld_from_methods(name: &str) -> bool {
    is_proxy_token(name) || claims_address(name) || has_prefix(name, &WITHHELD_PREFIXES)
}

fn has_prefix(name: &str, prefixes: &[&str]) -> bool {
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

/// The request headers that the guest receives.
///
/// # Errors
/// `invalid` for a value that is not UTF-8, and with status 431 if they exceed their limits.
pub(crate) fn guest_headers(headers: &HeaderMap) -> Result<Vec<Header>> {
    let mut guest_headers = Vec::new();
    let mut total_bytes = 0;
    for (name, value) in headers {
        let name = name.as_str();
        let is_visible = TRACE_HEADERS.contains(&name)
            || (name.starts_with("x-") && !is_withheld_from_methods(name));
        if !is_visible {
            continue;
        }
        let value = std::str::from_utf8(value.as_bytes())
            .map_err(|_| ApiError::invalid(format!("header {name} is not UTF-8")))?;
        total_bytes += name.len() + value.len();
        if guest_headers.len() == GUEST_HEADERS_MAX || total_bytes > GUEST_HEADERS_BYTES_MAX {
            return Err(ApiError::invalid("the headers for the method exceed their limits")
                .hint(format!(
                    "send up to {GUEST_HEADERS_MAX} x-* headers with {GUEST_HEADERS_BYTES_MAX} bytes in total"
                ))
                .status(StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE));
        }
        guest_headers.push(Header {
            name: name.to_owned(),
            value: value.to_owned(),
        });
    }
    Ok(guest_headers)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::PROXY_TOKEN_PREFIXES;
    use super::*;
    use crate::deadline::TIMEOUT_HEADER;
    use crate::testing::headers;

    #[test]
    fn guest_receives_custom_headers_without_credentials() {
        let given = headers(&[
            (
                "traceparent",
                "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01",
            ),
            ("x-tenant", "blå"),
            ("x-tenant", "two"),
            ("authorization", "Bearer s"),
            ("cookie", "s"),
            ("x-api-key", "s"),
            ("x-auth-token", "s"),
            ("x-forwarded-for", "10.0.0.1"),
            (TIMEOUT_HEADER, "5"),
        ]);
        let visible = guest_headers(&given).unwrap();
        let visible: Vec<_> = visible
            .iter()
            .map(|header| (header.name.as_str(), header.value.as_str()))
            .collect();
        assert_eq!(
            visible,
            [
                (
                    "traceparent",
                    "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
                ),
                ("x-tenant", "blå"),
                ("x-tenant", "two")
            ]
        );
    }

    #[test]
    fn guest_receives_no_token_of_a_proxy() {
        let given = headers(&PROXY_TOKEN_PREFIXES.map(|name| (name, "s")));
        assert_eq!(guest_headers(&given).unwrap(), []);
    }

    #[test]
    fn guest_headers_are_limited() {
        let value = "v".repeat(GUEST_HEADERS_BYTES_MAX - "x-a".len());
        assert!(guest_headers(&headers(&[("x-a", &value)])).is_ok());
        let error = guest_headers(&headers(&[("x-a", &value), ("x-b", "")])).unwrap_err();
        assert_eq!(error.into_problem_response().status().as_u16(), 431);
        assert!(guest_headers(&headers(&[("x-a", ""); GUEST_HEADERS_MAX])).is_ok());
        assert!(guest_headers(&headers(&[("x-a", ""); GUEST_HEADERS_MAX + 1])).is_err());
    }
}
