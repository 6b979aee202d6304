//! Responses that the HTTP handler of a class sends piece by piece.

use std::task::Poll;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{FutureExt as _, Stream, StreamExt as _, TryStreamExt as _, stream};
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use oprc_types::limits::CLASS_HTTP_HEADERS_BYTES_MAX;
use oprc_types::wire::HttpResponse;
use tokio::time::Instant;

use super::class_http_guard::HandlerGuard;
use crate::http::api_error::ApiError;
use crate::http::request_context::RequestContext;
use crate::http::response::HandlerBody;

/// The response of a handler that may still run.
pub(super) struct StreamedResponse {
    pub(super) head: HttpResponse,
    /// The body with all its pieces; `None` if the body of `head` is complete.
    pub(super) body: Option<HandlerBody>,
}

impl StreamedResponse {
    /// If `head` is incomplete, `rest` has the further pieces. They end with an error when the caller may no longer call `class`.
    pub(super) fn new<S>(
        context: &RequestContext<'_>,
        class: &ClassName,
        head: HttpResponse,
        rest: S,
    ) -> Self
    where
        S: Stream<Item = Result<Bytes, ApiError>> + Send + 'static,
    {
        let body = head.rest.is_some().then(|| {
            let first = detached_body(head.body.clone());
            let pieces = stream::iter([Ok(first)]).chain(rest);
            let pieces = while_permitted(context, class, pieces.boxed());
            let pieces = pieces.map_err(|error| {
                tracing::debug!(problem = %error.problem(), "a response of an HTTP handler is incomplete");
                tonic::Status::unavailable(error.problem().to_string())
            });
            HandlerBody::new(pieces.boxed())
        });
        Self { head, body }
    }
}

/// Copies a small body. It is a slice of the host's reply, and would keep the handler's headers in memory without counting them.
pub(super) fn detached_body(body: Bytes) -> Bytes {
    if body.len() > CLASS_HTTP_HEADERS_BYTES_MAX {
        return body;
    }
    Bytes::copy_from_slice(&body)
}

/// Ends `pieces` with an error when the credentials of the caller are revoked or expire.
fn while_permitted(
    context: &RequestContext<'_>,
    class: &ClassName,
    mut pieces: BoxStream<'static, Result<Bytes, ApiError>>,
) -> impl Stream<Item = Result<Bytes, ApiError>> + Send + use<> {
    let state = context.state.clone();
    let caller = context.caller.clone();
    let class = class.clone();
    let lost = async move {
        let directory = state.mesh.directory();
        state
            .authenticator
            .permission_lost(&caller, Action::Call, &class, directory)
            .await
    };
    let mut lost = lost.boxed().fuse();
    stream::poll_fn(move |cx| {
        if let Poll::Ready(error) = lost.poll_unpin(cx) {
            pieces = stream::iter([Err(error)]).boxed();
        }
        pieces.poll_next_unpin(cx)
    })
}

/// Reads the rest of a response from the host that runs the handler. The next piece is read when the client has taken the one
/// before.
pub(super) fn read_rest(
    handler: HandlerGuard,
    deadline: Instant,
) -> impl Stream<Item = Result<Bytes, ApiError>> + Send {
    stream::try_unfold(handler, move |mut handler| async move {
        let piece = handler.read_piece(deadline).await;
        piece.map(|piece| piece.map(|data| (data, handler)))
    })
}
