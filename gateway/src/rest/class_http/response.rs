//! Responses that the HTTP handler of a class sends piece by piece.

use std::task::Poll;

use axum::body::Body;
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use oprc_types::access::Action;
use oprc_types::id::ClassName;
use oprc_types::wire::HttpResponse;

use super::guard::HandlerGuard;
use crate::context::Context;
use crate::error::Result;

/// The response of a handler that may still run.
pub(super) struct StreamedResponse {
    pub(super) head: HttpResponse,
    /// The body with all its pieces; `None` if the body of `head` is complete.
    pub(super) body: Option<Body>,
}

impl StreamedResponse {
    /// If `head` is incomplete, `rest` has the further pieces. They end with an error when the
    /// caller may no longer call `class`. An error ends the connection, so that the client notices
    /// that the body is incomplete.
    pub(super) fn new(
        context: Context,
        class: ClassName,
        head: HttpResponse,
        rest: impl Stream<Item = Result<Bytes>> + Send + 'static,
    ) -> Self {
        let body = head.rest.is_some().then(|| {
            let mut pieces = stream::iter([Ok(head.body.clone())]).chain(rest).boxed();
            let lost = async move { context.permission_lost(Action::Call, &class).await };
            let mut lost = lost.boxed().fuse();
            let pieces = stream::poll_fn(move |cx| {
                if let Poll::Ready(error) = lost.poll_unpin(cx) {
                    pieces = stream::iter([Err(error)]).boxed();
                }
                pieces.poll_next_unpin(cx)
            });
            Body::from_stream(pieces.map_err(|error| {
                tracing::debug!(problem = %error.problem(), "a response of an HTTP handler is incomplete");
                error.problem().to_string()
            }))
        });
        Self { head, body }
    }
}

/// Reads the rest of a response from the host that runs the handler. The next piece is read when
/// the client has taken the one before.
pub(super) fn read_rest(handler: HandlerGuard) -> impl Stream<Item = Result<Bytes>> + Send {
    stream::try_unfold(handler, |mut handler| async {
        let piece = handler.read_piece().await;
        piece.map(|piece| piece.map(|data| (data, handler)))
    })
}
