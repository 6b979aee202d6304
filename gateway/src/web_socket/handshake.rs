//! The handlers that open WebSockets. The layers have checked the origin of the page, and the token
//! in the subprotocol.

use std::sync::Arc;

use axum::extract::ws::WebSocketUpgrade;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::response::Response;
use oprc_telemetry::trace::{TRACEPARENT, TRACESTATE};
use oprc_types::id::{ClassName, ObjectId};
use oprc_types::limits::KIB;

use super::client_socket::ClientSocket;
use super::requests::Client;
use super::session::Session;
use super::{connection, object_session};
use crate::context::Context;
use crate::error::{ApiError, Result};
use crate::events::Hubs;
use crate::http::Path;
use crate::live::SharedRuns;
use crate::operations::guest_headers::guest_headers;

/// The subprotocol that the gateway selects if the client offers it.
const PROTOCOL: &str = "oprc.v1";
/// Size of a client's message; a larger one ends the connection.
const MESSAGE_BYTES_MAX: usize = 64 * KIB;
/// Size of the buffers for reading and writing, which an idle connection keeps.
const BUFFER_BYTES: usize = 4 * KIB;

/// Open a WebSocket for many subscriptions and calls
///
/// The client sends messages with an `id` and a request, such as `call` or `subscribe`; see
/// `docs/call/websockets.md`. Browsers can send the token as the subprotocol `oprc.bearer.TOKEN`.
#[utoipa::path(
    get, path = "/api/v1/ws", operation_id = "openWebSocket",
    responses((status = 101, description = "The connection is a WebSocket."))
)]
pub(crate) async fn open(
    State(hubs): State<Arc<Hubs>>,
    State(shared_runs): State<Arc<SharedRuns>>,
    handshake: Handshake,
) -> Result<Response> {
    // it occupies a connection like an event stream
    let context = &handshake.client.context;
    let permit = context.state.limits.admit_stream(&context.caller)?;
    Ok(handshake.accept(|client, socket| async move {
        Session::new(client, hubs, shared_runs).run(socket).await;
        drop(permit);
    }))
}

/// Open a WebSocket that methods of the object serve
///
/// The class declares the methods in its manifest; see `docs/build/object-websockets.md`. Without
/// `authorize` in the class, this needs the scopes `call` and `read`. Browsers can send the token
/// as the subprotocol `oprc.bearer.TOKEN`.
#[utoipa::path(
    get, path = "/api/v1/classes/{class}/objects/{id}/socket", operation_id = "openObjectSocket",
    responses((status = 101, description = "The connection is a WebSocket."))
)]
pub(crate) async fn open_object(
    State(hubs): State<Arc<Hubs>>,
    Path((class, object)): Path<(ClassName, ObjectId)>,
    handshake: Handshake,
) -> Result<Response> {
    // Before the upgrade, so that the client misses nothing from the moment its socket is open.
    let client = &handshake.client;
    let (input, inbox) = connection::channel();
    let opening = connection::open(
        client.clone(),
        &client.context,
        &hubs,
        &class,
        &object,
        inbox,
    );
    let outputs = Box::pin(opening).await?;
    Ok(handshake.accept(|client, socket| object_session::serve(client, input, outputs, socket)))
}

/// As axum's [`WebSocketUpgrade`], with the client and the errors of the gateway.
pub(crate) struct Handshake {
    upgrade: WebSocketUpgrade,
    client: Arc<Client>,
}

impl<S: Sync> FromRequestParts<S> for Handshake {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        let upgrade = WebSocketUpgrade::from_request_parts(parts, &()).await;
        let upgrade = upgrade.map_err(|rejection| {
            let reason = rejection.body_text();
            ApiError::invalid(format!(
                "this is no WebSocket handshake over HTTP/1.1: {reason}"
            ))
            .hint("use a WebSocket client, for example new WebSocket(url) in a browser")
        })?;
        let context = Context::of(&parts.extensions)?.renewable();
        let mut headers = guest_headers(&parts.headers)?;
        // Each request on the socket has a trace of its own.
        headers.retain(|header| ![TRACEPARENT, TRACESTATE].contains(&header.name.as_str()));
        let client = Arc::new(Client { context, headers });
        Ok(Self { upgrade, client })
    }
}

impl Handshake {
    /// Opens the WebSocket. `serve` then runs until its end, and the shutdown of the gateway waits
    /// for it.
    fn accept<F>(
        self,
        serve: impl FnOnce(Arc<Client>, ClientSocket) -> F + Send + 'static,
    ) -> Response
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let Self { upgrade, client } = self;
        let state = client.context.state.clone();
        upgrade
            .protocols([PROTOCOL])
            .max_message_size(MESSAGE_BYTES_MAX)
            .max_frame_size(MESSAGE_BYTES_MAX)
            .read_buffer_size(BUFFER_BYTES)
            .write_buffer_size(BUFFER_BYTES)
            .on_upgrade(move |socket| state.track(serve(client, ClientSocket::new(socket))))
    }
}
