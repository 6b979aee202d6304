//! Passes the requests of one connection to their handlers, and counts the responses in its buffer.

use std::sync::Arc;

use hyper::Request;

use crate::auth::Access;
use crate::http::client_address::ConnectionEnds;
use crate::http::connection_places::PlaceClaim;
use crate::http::request::incoming_body::IncomingBody;
use crate::http::response::{ApiResponse, BodySource};
use crate::http::{cors, request_spans};
use crate::response_buffer::BufferFull;
use crate::server::connection_monitor::ConnectionActivity;
use crate::server::connection_pacer::{Outcomes, Pacing};
use crate::shared_state::GatewayState;

/// Largest request head (request line and headers). A larger one gets 431, or 414 if the request line alone
/// is too long.
pub(super) const HEAD_BYTES_MAX: usize = 64 * 1024;

/// What both versions of HTTP need to answer a request.
#[derive(Clone)]
pub(super) struct Responder {
    pub(super) state: Arc<GatewayState>,
    pub(super) activity: Arc<ConnectionActivity>,
    pub(super) ends: ConnectionEnds,
    pub(super) claim: Arc<PlaceClaim>,
    pub(super) outcomes: Arc<Outcomes>,
}

impl Responder {
    /// Returns the credit of a new connection; `None` on a gateway without authentication, which has no other callers to protect.
    pub(super) fn pacing(&self) -> Option<Pacing> {
        let is_open = matches!(self.state.config.access, Access::Open);
        (!is_open).then(|| {
            Pacing::new(
                self.state.hubs.clone(),
                self.claim.clone(),
                self.outcomes.clone(),
            )
        })
    }

    /// Handles one request, and marks the connection as active until the response is complete.
    ///
    /// # Errors
    /// [`BufferFull`] without memory for the head of the response. Reset the stream then, or close an HTTP/1.1 connection.
    pub(super) async fn respond(
        self,
        mut request: Request<IncomingBody>,
    ) -> Result<ApiResponse, BufferFull> {
        let state = &self.state;
        let ends = &self.ends;
        let is_open = matches!(state.config.access, Access::Open);
        if is_open {
            self.claim.set_authenticated(); // no request needs credentials, so each one counts
        } else {
            request.extensions_mut().insert(self.claim.clone());
        }
        let guard = self.activity.begin_request();
        let handler = |request| request_spans::handle_traced(state, ends, request);
        let mut response = cors::apply(state.cors.as_ref(), request, handler).await;
        if !is_open {
            self.outcomes.record(&response);
        }
        let content = response.body_mut();
        content.count_in(guard.buffer().clone());
        if !is_open {
            content.count_unauthenticated();
        }
        match content.source_mut() {
            BodySource::Events(stream) => stream.keep(guard),
            BodySource::Handler(body) => body.keep(guard),
            // these streams need no key and may be endless: they count as activity only when the client reads a message
            BodySource::Rpc(rpc) if rpc.is_health_or_reflection() => {
                let activity = guard.activity().clone();
                rpc.on_frame(move || drop(activity.clone().begin_request()));
            }
            BodySource::Rpc(rpc) => rpc.keep(guard),
            BodySource::Whole(..) => {}
        }
        let (mut head, content) = response.into_parts();
        content.count_headers(&mut head.headers)?;
        Ok(ApiResponse::from_parts(head, content))
    }
}
