//! Identifies the caller, creates the [`Context`] of the handler, and logs denied requests.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::Arc;

use axum::http::header::{AUTHORIZATION, ORIGIN, SEC_WEBSOCKET_PROTOCOL};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue};
use axum::response::Response;
use oprc_types::error::Code;

use crate::auth::{
    Access, Caller, PublicPath, admits_visitors, keys_not_loaded, needs_token, not_public,
    page_needs_token,
};
use crate::context::{Addresses, Context};
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};
use crate::grpc;
use crate::http::class_path::{FromSite, OnSite, handler_path};
use crate::http::operation::{Operation, Scope};
use crate::state::GatewayState;

/// A subprotocol of a WebSocket with this prefix contains the token of an API key, or a JWT.
const BEARER_PREFIX: &str = "oprc.bearer.";

/// The console sends this header. It is no page of the application, so it is an operator under
/// `oprc dev`.
const CONSOLE_HEADER: &str = "oprc-console";
/// The token with which a test acts as a visitor: that of a made-up user without a name.
const MADE_UP_VISITOR: &str = "Bearer dev.";

/// Returns whether the request is for a public path of a class.
pub(super) fn is_public_path(state: &GatewayState, operation: &Operation, path: &str) -> bool {
    let find = |class| PublicPath::find(&state.catalog(), class, handler_path(path));
    operation.is_class_http() && operation.class(path).ok().and_then(find).is_some()
}

pub(super) async fn identify(
    state: &Arc<GatewayState>,
    operation: &Operation,
    parts: &Parts,
    addresses: Option<Addresses>,
    is_public_path: bool,
) -> Result<Context> {
    let headers = &parts.headers;
    let addresses = addresses.map(|ends| Addresses {
        client: state.config.trusted_proxies.client_ip(ends.peer, headers),
        ..ends
    });
    let client = addresses.map(|addresses| addresses.client);
    let credentials = if operation.is_web_socket {
        with_credentials(headers)
    } else {
        Cow::Borrowed(headers)
    };
    let caller = match operation.scope {
        Scope::Public => Caller::default(),
        // boxed, because it would enlarge the future of every request
        _ if operation.is_class_http() => {
            Box::pin(caller_of_handler(state, parts, client, is_public_path)).await?
        }
        _ if is_visitor(state, parts, credentials.get(AUTHORIZATION)) => {
            check_open_to_visitors(state, operation, parts.uri.path())?;
            state.visitor(client)
        }
        _ => {
            let path = (!operation.is_web_socket).then(|| parts.uri.path());
            state.authenticate_at(path, &credentials, client).await?
        }
    };
    let deadline = if operation.is_grpc() {
        grpc::deadline(headers)?
    } else {
        Deadline::from_headers(headers)?
    };
    Ok(Context {
        state: state.clone(),
        caller,
        deadline,
        addresses,
        renewed: None,
    })
}

/// Returns whether a request with these `credentials` has only the rights of a visitor. Under
/// `oprc dev` that is a page of the application, as it would be in production.
fn is_visitor(state: &GatewayState, parts: &Parts, credentials: Option<&HeaderValue>) -> bool {
    if !matches!(state.config.access, Access::Open) {
        return credentials.is_none();
    }
    let is_page = || {
        let is_on_site = parts.extensions.get::<OnSite>().is_some()
            || parts.extensions.get::<FromSite>().is_some();
        is_on_site
            || (parts.headers.contains_key(ORIGIN) && !parts.headers.contains_key(CONSOLE_HEADER))
    };
    state.config.made_up_users.is_some()
        && credentials.map_or_else(is_page, |token| token == MADE_UP_VISITOR)
}

/// Refuses a visitor before its body is read, unless a mark could admit it.
fn check_open_to_visitors(state: &GatewayState, operation: &Operation, path: &str) -> Result<()> {
    let view = state.catalog();
    if operation.admits_visitors && admits_visitors(&view, operation.class_segment(path)) {
        return Ok(());
    }
    Err(match state.config.access {
        Access::Open => page_needs_token(),
        Access::Keys { .. } if operation.admits_visitors && view.revision == 0 => {
            keys_not_loaded("the marks of its classes")
        }
        Access::Keys { .. } => needs_token(),
    })
}

/// Identifies the sender of a request to the HTTP handler of a class.
async fn caller_of_handler(
    state: &GatewayState,
    parts: &Parts,
    client: Option<IpAddr>,
    is_public_path: bool,
) -> Result<Caller> {
    let headers = &parts.headers;
    let authenticator = &state.authenticator;
    let made_up_visitor = headers
        .get(AUTHORIZATION)
        .filter(|it| *it == MADE_UP_VISITOR);
    if made_up_visitor.is_none() {
        let view = state.catalog();
        let caller = authenticator.authenticate_for_handler(headers, &view, is_public_path);
        let log = |error: &ApiError| state.rejections.unauthenticated(headers, client, error);
        if let Some(caller) = caller.await.inspect_err(log)? {
            return Ok(caller);
        }
    }

    let is_open = matches!(state.config.access, Access::Open);
    if is_open && !is_visitor(state, parts, made_up_visitor) {
        return Ok(authenticator.operator());
    }
    is_public_path
        .then(|| state.visitor(client))
        .ok_or_else(not_public)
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
