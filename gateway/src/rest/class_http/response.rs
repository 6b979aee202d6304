//! Responses that arrive piece by piece: those of slow HTTP handlers, and large assets.

use std::task::Poll;

use axum::body::Body;
use bytes::Bytes;
use futures::{FutureExt, Stream, StreamExt, TryStreamExt, stream};
use oprc_mesh::cluster_client::{Idempotency, Target};
use oprc_types::access::Action;
use oprc_types::id::{ClassName, NodeId};
use oprc_types::wire::{AssetRest, HttpResponse, ReadChunk};
use tokio::task::yield_now;
use tokio::time::Instant;

use super::guard::HandlerGuard;
use crate::auth::Permission;
use crate::context::Context;
use crate::deadline::Deadline;
use crate::error::{ApiError, Result};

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
        let has_rest = head.rest.is_some() || head.asset_rest.is_some();
        let body = has_rest.then(|| {
            let (reader, name) = (context.clone(), class.clone());
            let rest = rest.map(move |piece| {
                let permitted = reader.check(Permission::InClass(Action::Call, &name));
                permitted.and(piece)
            });
            let mut pieces = stream::iter([Ok(head.body.clone())]).chain(rest).boxed();
            let lost = async move { context.permission_lost(Action::Call, &class).await };
            let mut lost = lost.boxed().fuse();
            let pieces = stream::poll_fn(move |cx| {
                if let Poll::Ready(error) = lost.poll_unpin(cx) {
                    pieces = stream::iter([Err(error)]).boxed();
                }
                pieces.poll_next_unpin(cx)
            });
            body_of(pieces)
        });
        Self { head, body }
    }
}

/// Makes a body that breaks off at the first error.
fn body_of(pieces: impl Stream<Item = Result<Bytes>> + Send + 'static) -> Body {
    Body::from_stream(pieces.or_else(|error| async move {
        let problem = error.problem().to_string();
        tracing::debug!(%problem, "a response of an HTTP handler is incomplete");

        // Hyper flushes its buffer when the body waits, and discards it at an error. A client that
        // gets not even the head may assume a stale connection, and send its request again.
        yield_now().await;
        Err(problem)
    }))
}

/// Reads the rest of an asset from its component. No guest runs meanwhile, so each chunk has a
/// deadline of its own, and a slow client gets the whole file. `guard` counts the download for its
/// caller.
pub(super) fn read_asset(
    guard: HandlerGuard,
    rest: AssetRest,
) -> impl Stream<Item = Result<Bytes>> + Send {
    stream::try_unfold((guard, rest), |(guard, mut rest)| async move {
        if rest.start >= rest.end {
            return Ok(None);
        }
        let context = guard
            .context
            .until(Deadline::default_from(Instant::now()).at);
        let host = Target::Node(NodeId(rest.node));
        let read = |_| ReadChunk {
            digest: rest.component.clone(),
            offset: rest.start,
        };
        let mut data = context.call(host, Idempotency::Safe, read).await?.data;
        if data.is_empty() {
            return Err(ApiError::malformed_answer());
        }

        data.truncate((rest.end - rest.start) as usize);
        rest.start += data.len() as u64;
        Ok(Some((data, (guard, rest))))
    })
}

/// Reads the rest of a response from the host that runs the handler. The next piece is read when
/// the client has taken the one before.
pub(super) fn read_rest(handler: HandlerGuard) -> impl Stream<Item = Result<Bytes>> + Send {
    stream::try_unfold(handler, |mut handler| async {
        let piece = handler.read_piece().await;
        piece.map(|piece| piece.map(|data| (data, handler)))
    })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use hyper::Response;
    use hyper::server::conn::http1::Builder;
    use hyper::service::service_fn;
    use hyper_util::rt::TokioIo;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, duplex};

    use super::*;

    #[tokio::test]
    async fn client_gets_what_precedes_an_immediate_error() {
        let service = service_fn(|_| async {
            let pieces = [Ok(Bytes::from("begun")), Err(ApiError::malformed_answer())];
            Response::builder().body(body_of(stream::iter(pieces)))
        });
        let (mut client, server) = duplex(1_024);
        let request = b"GET / HTTP/1.1\r\nHost: a\r\n\r\n";
        client.write_all(request).await.unwrap();

        let connection = Builder::new().serve_connection(TokioIo::new(server), service);
        connection.await.unwrap_err();

        let mut received = String::new();
        client.read_to_string(&mut received).await.unwrap();
        assert!(received.starts_with("HTTP/1.1 200 OK"), "{received}");
        assert!(received.ends_with("begun\r\n"), "{received}");
    }
}
