//! Responses that the HTTP handler of a class sends piece by piece.

use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, TryStreamExt as _, stream};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, HttpResponse, Op, ReadResponse, ResponseRest};
use tokio::time::Instant;

use crate::http::api_error::ApiError;
use crate::http::response::HandlerBody;
use crate::shared_state::GatewayState;

/// The response of a handler that may still run.
pub(super) struct StreamedResponse {
    pub(super) head: HttpResponse,
    /// The body with all its pieces; `None` if the body of `head` is complete.
    pub(super) body: Option<HandlerBody>,
}

impl StreamedResponse {
    /// If `head` is incomplete, `read` returns the further pieces.
    pub(super) fn new<S>(head: HttpResponse, read: impl FnOnce(ResponseRest) -> S) -> Self
    where
        S: Stream<Item = Result<Bytes, ApiError>> + Send + 'static,
    {
        let body = head.rest.map(|rest| {
            let pieces = stream::iter([Ok(head.body.clone())]).chain(read(rest));
            let pieces = pieces.map_err(|error| {
                tracing::debug!(problem = %error.problem(), "a response of an HTTP handler is incomplete");
                tonic::Status::unavailable(error.problem().to_string())
            });
            HandlerBody::new(pieces.boxed())
        });
        Self { head, body }
    }
}

/// Reads the rest of a response from the host that runs the handler. The next piece is read when the client has taken the one
/// before.
pub(super) fn read_rest(
    state: Arc<GatewayState>,
    rest: ResponseRest,
    deadline: Instant,
) -> impl Stream<Item = Result<Bytes, ApiError>> + Send {
    stream::try_unfold(true, move |has_more| {
        let state = state.clone();
        async move {
            if !has_more {
                return Ok(None);
            }
            let operation = |_| {
                Op::ReadResponse(ReadResponse {
                    stream: rest.stream,
                    wants_head: false,
                })
            };
            let host = Target::Node(NodeId(rest.node));
            match state
                .call_admitted(host, deadline, Idempotency::None, operation)
                .await?
            {
                Answer::ResponseRead(piece) => Ok(Some((piece.data, piece.has_more))),
                _ => Err(ApiError::unexpected_answer()),
            }
        }
    })
}
