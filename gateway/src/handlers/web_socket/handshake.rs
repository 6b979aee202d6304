//! The handshake of a WebSocket: who may open one, and its limits.

use std::borrow::Cow;

use axum::extract::FromRequestParts;
use axum::extract::ws::WebSocketUpgrade;
use hyper::header::{AUTHORIZATION, HeaderMap, HeaderValue, SEC_WEBSOCKET_PROTOCOL};
use oprc_types::access::Action;
use oprc_types::canary::CallTarget;
use oprc_types::error::Code;
use oprc_types::id::{ClassName, ObjectId};

use super::client_socket::{ClientSocket, MESSAGE_BYTES_MAX};
use super::object_connection::ObjectConnection;
use super::object_session;
use super::requests::Client;
use super::session::Session;
use crate::auth::Permission;
use crate::event_stream::{SubscriptionRequest, subscribe};
use crate::handlers::invoke::guest_headers;
use crate::http::api_error::ApiError;
use crate::http::csrf_protection;
use crate::http::request::query_params::Query;
use crate::http::request_context::RequestContext;
use crate::http::response::{ApiResponse, empty};
use crate::http::upgraded_sessions::{UpgradedSession, UpgradedSessions};

/// The subprotocol that the gateway selects if the client offers it.
const PROTOCOL: &str = "oprc.v1";
/// A subprotocol with this prefix contains the token of an API key, or a JWT.
const BEARER_PREFIX: &str = "oprc.bearer.";

/// Size of the read buffer, which an idle connection keeps.
const READ_BUFFER_BYTES: usize = 4 * 1024;
/// Small messages of one event share a write up to this size. An event can have hundreds of them.
const WRITE_BUFFER_BYTES: usize = 4 * 1024;

/// `GET /ws`.
pub(crate) async fn open(context: &RequestContext<'_>) -> Result<ApiResponse, ApiError> {
    let handshake = Handshake::read(context).await?;
    // it occupies a connection like an event stream
    let permit = context.state.hubs.acquire_permit(context.caller.name());
    let permit = permit.map_err(|reached| reached.error("open streams"))?;
    Ok(handshake.accept(|client, socket| Session::new(client, permit).run(socket)))
}

/// `GET /classes/{class}/objects/{id}/socket`.
pub(crate) async fn open_object(
    context: &RequestContext<'_>,
    class: &ClassName,
    object: &ObjectId,
) -> Result<ApiResponse, ApiError> {
    let handshake = Handshake::read(context).await?;
    let RequestContext {
        state,
        caller,
        deadline,
        ..
    } = context;
    let (_, deployed) = state.find_class(class, deadline.at).await?;
    let Some(methods) = &deployed.serving(CallTarget::Object(object)).settings.socket else {
        let detail = format!("objects of class {class} accept no WebSockets");
        return Err(
            ApiError::new(Code::NotFound, detail).hint("add [class.socket] to the manifest")
        );
    };
    if !methods.allows_without_read {
        context.recheck_permission(Permission::InClass(Action::Read, class))?;
    }
    let class_id = deployed.id;
    drop(deployed);
    // before the first call, so that the client gets what this call emits
    let request = SubscriptionRequest::for_socket();
    let events = subscribe(state, caller, deadline.at, class, Some(object), request).await?;
    let class = class.clone();
    let object = object.clone();
    Ok(handshake.accept(move |client, socket| {
        object_session::serve(
            ObjectConnection::new(client, class, class_id, object),
            events,
            socket,
        )
    }))
}

/// A valid handshake of a client that may open a WebSocket.
struct Handshake {
    upgrade: WebSocketUpgrade,
    session: UpgradedSession,
    client: Client,
}

impl Handshake {
    async fn read(context: &RequestContext<'_>) -> Result<Self, ApiError> {
        csrf_protection::check_web_socket(&context.state.config, context.parts)?;
        Query::parse(context.query(), &[])?;
        let mut parts = context.parts.clone();
        let upgrade =
            <WebSocketUpgrade as FromRequestParts<()>>::from_request_parts(&mut parts, &()).await;
        let upgrade = upgrade.map_err(|rejection| {
            ApiError::invalid(format!(
                "this is no WebSocket handshake over HTTP/1.1: {}",
                rejection.body_text()
            ))
            .hint("use a WebSocket client, for example new WebSocket(url) in a browser")
        })?;
        let sessions = parts.extensions.get::<UpgradedSessions>();
        let session = sessions.map(UpgradedSessions::begin);
        let session = session
            .ok_or_else(|| ApiError::new(Code::Internal, "the connection has no sessions"))?;
        let client = Client {
            state: context.state.clone(),
            caller: context.caller.clone(),
            headers: guest_headers(context.headers())?,
        };
        Ok(Self {
            upgrade,
            session,
            client,
        })
    }

    /// Opens the WebSocket. `serve` then runs until its end.
    fn accept<S: Future<Output = ()> + Send + 'static>(
        self,
        serve: impl FnOnce(Client, ClientSocket) -> S + Send + 'static,
    ) -> ApiResponse {
        let Self {
            upgrade,
            session,
            client,
        } = self;
        let response = upgrade
            .protocols([PROTOCOL])
            .max_message_size(MESSAGE_BYTES_MAX)
            .max_frame_size(MESSAGE_BYTES_MAX)
            .read_buffer_size(READ_BUFFER_BYTES)
            .write_buffer_size(WRITE_BUFFER_BYTES)
            .on_upgrade(move |socket| {
                let socket = ClientSocket::new(socket, &client, &session);
                // shutdown has to wait for `on_close` also if the connection was evicted
                let tasks = client.state.background_tasks.clone();
                tasks.track_future(session.run(serve(client, socket)))
            });
        let (head, _) = response.into_parts();
        let mut response = empty(head.status);
        *response.headers_mut() = head.headers;
        response
    }
}

/// Returns the headers of a handshake with its credentials. Browsers cannot add the header `Authorization`, so web pages
/// send their token as a subprotocol.
pub(crate) fn with_credentials(headers: &HeaderMap) -> Cow<'_, HeaderMap> {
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
}
