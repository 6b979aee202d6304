//! Identifies the caller, creates the [`Context`] of the handler, and logs denied requests.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use oprc_types::error::Code;

use crate::auth::{Caller, Visitor};
use crate::context::{Addresses, Context};
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::grpc;
use crate::http::class_path::handler_path;
use crate::http::operation::{Operation, Scope};
use crate::state::GatewayState;

/// A subprotocol of a WebSocket with this prefix contains the token of an API key, or a JWT.
const BEARER_PREFIX: &str = "oprc.bearer.";

/// Returns the right of a visitor if the request is for a public path of a class.
pub(super) fn visitor(
    state: &GatewayState,
    operation: &Operation,
    path: &str,
) -> Option<Arc<Visitor>> {
    if !operation.is_class_http() {
        return None;
    }
    let class = operation.class(path).ok()?;
    let limits = state.config.visitor_limits;
    Visitor::admit(&state.catalog(), class, handler_path(path), limits).map(Arc::new)
}

pub(super) async fn identify(
    state: &Arc<GatewayState>,
    operation: &Operation,
    parts: &Parts,
    addresses: Option<Addresses>,
    visitor: Option<Arc<Visitor>>,
) -> Result<Context> {
    let headers = &parts.headers;
    let addresses = addresses.map(|ends| Addresses {
        client: state.config.trusted_proxies.client_ip(ends.peer, headers),
        ..ends
    });
    let client = addresses.map(|addresses| addresses.client);
    let caller = match operation.scope {
        Scope::Public => Caller::default(),
        _ if operation.is_web_socket => {
            state
                .authenticate(&with_credentials(headers), client)
                .await?
        }
        // boxed, because it would enlarge the future of every request
        _ if operation.is_class_http() => {
            Box::pin(caller_of_handler(state, headers, client, visitor)).await?
        }
        _ => {
            state
                .authenticate_at(Some(parts.uri.path()), headers, client)
                .await?
        }
    };
    let deadline = if operation.is_grpc() {
        grpc::deadline(headers)?
    } else {
        Deadline::from_headers(headers)?
    };
    let is_unchecked_page = state.config.made_up_users.is_some()
        && !caller.is_authenticated()
        && (operation.is_web_socket || headers.contains_key(ORIGIN));
    Ok(Context {
        state: state.clone(),
        caller,
        deadline,
        addresses,
        renewed: None,
        is_unchecked_page,
    })
}

/// Identifies the sender of a request to the HTTP handler of a class.
async fn caller_of_handler(
    state: &GatewayState,
    headers: &HeaderMap,
    client: Option<IpAddr>,
    visitor: Option<Arc<Visitor>>,
) -> Result<Caller> {
    let authenticator = &state.authenticator;
    let caller = authenticator
        .authenticate_for_handler(headers, &state.catalog(), visitor)
        .await;
    caller.inspect_err(|error| {
        state
            .rejections
            .unauthenticated(headers, client, error.problem());
    })
}

/// Logs the response if it denies the request of an authenticated caller.
pub(super) fn log_denial(
    context: &Context,
    operation: &Operation,
    path: &str,
    response: &Response,
) {
    if context.caller.is_authenticated()
        && let Some(detail) = denial(response)
    {
        let subject = if operation.is_grpc() {
            path.to_owned()
        } else {
            operation.subject(path)
        };
        context.log_denial(&format!("{} {subject}: {detail}", operation.name));
    }
}

/// Why the gateway or a host has denied a request, if it has.
fn denial(response: &Response) -> Option<String> {
    if let Some(error) = response.extensions().get::<ApiError>() {
        let problem = error.problem();
        return (problem.kind() == Code::Denied).then(|| problem.detail.clone());
    }
    let status = response.extensions().get::<tonic::Status>()?;
    (status.code() == tonic::Code::PermissionDenied).then(|| status.message().to_owned())
}

/// Returns the headers of a handshake with its credentials. Browsers cannot add the header
/// `Authorization`, so web pages send their token as a subprotocol.
fn with_credentials(headers: &HeaderMap) -> Cow<'_, HeaderMap> {
    if headers.contains_key(AUTHORIZATION) {
        return Cow::Borrowed(headers);
    }
    let values = headers
        .get_all(SEC_WEBSOCKET_PROTOCOL)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let token = values
        .flat_map(|value| value.split(','))
        .find_map(|name| name.trim().strip_prefix(BEARER_PREFIX));
    let Some(authorization) =
        token.and_then(|token| HeaderValue::try_from(format!("Bearer {token}")).ok())
    else {
        return Cow::Borrowed(headers);
    };
    let mut headers = headers.clone();
    headers.insert(AUTHORIZATION, authorization);
    Cow::Owned(headers)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::headers;

    #[test]
    fn token_in_a_subprotocol_is_the_authorization() {
        let authorization = |given: &[(&'static str, &'static str)]| {
            let given = headers(given);
            let value = with_credentials(&given).get(AUTHORIZATION).cloned();
            value.map(|value| value.to_str().unwrap_or_default().to_owned())
        };
        let name = "sec-websocket-protocol";
        let token = Some("Bearer oprc_1_2".to_owned());
        assert_eq!(
            authorization(&[(name, "oprc.v1, oprc.bearer.oprc_1_2")]),
            token
        );
        assert_eq!(
            authorization(&[(name, "oprc.v1"), (name, "oprc.bearer.oprc_1_2")]),
            token
        );
        assert_eq!(authorization(&[(name, "oprc.v1")]), None);
        let both = [("authorization", "Bearer a"), (name, "oprc.bearer.b")];
        assert_eq!(authorization(&both), Some("Bearer a".to_owned()));
    }

    mod fuzz_tests {
        use proptest::prelude::*;

        use super::*;

        fn subprotocols() -> impl Strategy<Value = HeaderValue> {
            let elements = [
                "oprc.v1",
                "oprc.bearer.",
                "oprc_1_2",
                "Bearer ",
                ",",
                ", ",
                " ",
                "\t",
                "\"",
                "é",
            ];
            prop::collection::vec(prop::sample::select(elements.to_vec()), 0..6)
                .prop_map(|elements| HeaderValue::from_bytes(elements.concat().as_bytes()).unwrap())
        }

        proptest! {
            #[test]
            fn subprotocols_add_at_most_one_offered_token(
                values in prop::collection::vec(subprotocols(), 0..3),
                has_own in any::<bool>(),
            ) {
                let mut given = HeaderMap::new();
                for value in &values {
                    given.append(SEC_WEBSOCKET_PROTOCOL, value.clone());
                }
                if has_own {
                    given.insert(AUTHORIZATION, HeaderValue::from_static("Bearer own"));
                }
                let mut headers = with_credentials(&given).into_owned();
                if !has_own && let Some(added) = headers.remove(AUTHORIZATION) {
                    let token = added.to_str().unwrap().strip_prefix("Bearer ").unwrap();
                    let offer = format!("oprc.bearer.{token}");
                    let is_offered = values.iter().any(|value| value.to_str().is_ok_and(|text| text.contains(&offer)));
                    prop_assert!(is_offered && !token.contains(','), "{:?}", token);
                }
                prop_assert_eq!(headers, given);
            }
        }
    }
}
