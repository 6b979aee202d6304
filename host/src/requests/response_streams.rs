//! Responses of HTTP handlers that take longer than their first part. The gateway reads the rest
//! piece by piece.
//!
//! The handler runs while a request of the gateway waits for it. So a slow client slows it down,
//! and it ends with its client.

use std::collections::HashMap;
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use oprc_mesh::request_cancelled;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{HttpResponse, ResponsePiece, ResponseRest};
use oprc_wasm::ReceivedResponse;
use parking_lot::Mutex;
use tokio::time::timeout;
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

/// A response that is incomplete this long after its beginning is streamed. Others have a length
/// and a definite result.
const STREAM_DELAY: Duration = Duration::from_millis(250);
/// A handler ends if the gateway does not read its response for this long.
const UNREAD_TIME_MAX: Duration = Duration::from_secs(30);

/// A handler that runs, and what it has sent so far.
pub(crate) struct RunningHandler {
    pub(crate) run: BoxFuture<'static, Result<(), Problem>>,
    pub(crate) response: Arc<ReceivedResponse>,
}

/// The handlers that no request waits for at the moment. Each has a slot among the running
/// functions, which limits their number.
pub(crate) struct ResponseStreams {
    node: NodeId,
    /// By the number of the stream.
    waiting: Arc<Mutex<HashMap<u64, WaitingHandler>>>,
}

struct WaitingHandler {
    handler: RunningHandler,
    /// Ends the handler if no further read will come.
    _watchdog: AbortOnDropHandle<()>,
}

/// Returns the number of a new stream. It is random: after a restart of the host, a client must not
/// reach the stream of another one.
pub(crate) fn new_stream() -> u64 {
    Uuid::new_v4().as_u64_pair().0
}

impl ResponseStreams {
    /// Creates the streams of the host `node`.
    pub(crate) fn new(node: NodeId) -> Self {
        Self {
            node,
            waiting: Arc::default(),
        }
    }

    /// Runs a handler until its response is complete, or slow. Then the response names the stream
    /// with the rest.
    ///
    /// # Errors
    /// What the handler fails with.
    pub(crate) async fn begin(&self, handler: RunningHandler) -> Result<HttpResponse, Problem> {
        self.run_until(None, handler, pending()).await
    }

    /// As [`Self::begin`], for the handler of an upload that has not responded yet.
    ///
    /// # Errors
    /// `unavailable` for an unknown stream, or what the handler fails with.
    pub(crate) async fn read_head(&self, stream: u64) -> Result<HttpResponse, Problem> {
        let Some(handler) = self.take(stream) else {
            let detail = "the HTTP handler has ended during the upload";
            return Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::Unknown));
        };
        self.run_until(Some(stream), handler, pending()).await
    }

    /// As [`Self::begin`], but also returns after `event`. The response has no status then, unless
    /// the handler has set one.
    ///
    /// # Errors
    /// What the handler fails with.
    pub(crate) async fn run_until(
        &self,
        stream: Option<u64>,
        mut handler: RunningHandler,
        event: impl Future<Output = ()>,
    ) -> Result<HttpResponse, Problem> {
        tokio::select! {
            result = &mut handler.run => return result.map(|()| handler.response.take()),
            () = handler.response.is_slow(STREAM_DELAY) => {}
            () = event => {}
        }
        let response = handler.response.take();
        let stream = self.keep(stream, handler);
        Ok(HttpResponse {
            rest: Some(ResponseRest {
                node: self.node.0,
                stream,
            }),
            ..response
        })
    }

    /// Runs a handler until there is more of its response.
    ///
    /// # Errors
    /// `not-found` for an unknown stream, or what the handler fails with.
    pub(crate) async fn read(&self, stream: u64) -> Result<ResponsePiece, Problem> {
        let Some(mut handler) = self.take(stream) else {
            return Err(Problem::new(
                Code::NotFound,
                "the HTTP handler has ended, because its response was not read",
            ));
        };
        tokio::select! {
            result = &mut handler.run => {
                return result.map(|()| ResponsePiece { data: handler.response.take_body(), has_more: false });
            }
            () = handler.response.has_body() => {}
        }
        let data = handler.response.take_body();
        self.keep(Some(stream), handler);
        Ok(ResponsePiece {
            data,
            has_more: true,
        })
    }

    /// Ends a handler that waits for a read, and returns an empty last piece. A running one ends
    /// with the cancellation of its read.
    pub(crate) fn cancel(&self, stream: u64) -> ResponsePiece {
        drop(self.take(stream));
        ResponsePiece::default()
    }

    fn take(&self, stream: u64) -> Option<RunningHandler> {
        let waiting = self.waiting.lock().remove(&stream);
        waiting.map(|waiting| waiting.handler)
    }

    /// Keeps a handler until the next read, and returns the number of its stream.
    fn keep(&self, stream: Option<u64>, handler: RunningHandler) -> u64 {
        let stream = stream.unwrap_or_else(new_stream);
        // a gateway that cancels this request misses the reply, so it may not know the stream
        let abandoned = timeout(UNREAD_TIME_MAX, request_cancelled()).map(drop);
        self.keep_until(stream, handler, abandoned);
        stream
    }

    /// Keeps a handler until the next read. Ends it if `abandoned` completes before.
    fn keep_until(
        &self,
        stream: u64,
        handler: RunningHandler,
        abandoned: impl Future<Output = ()> + Send + 'static,
    ) {
        let streams = Arc::downgrade(&self.waiting);
        let watchdog = async move {
            abandoned.await;
            if let Some(streams) = streams.upgrade() {
                let ended = streams.lock().remove(&stream);
                drop(ended); // outside the lock: it ends an instance
            }
        };
        // locked first, so that the watchdog finds the handler
        let mut waiting = self.waiting.lock();
        let handler = WaitingHandler {
            handler,
            _watchdog: AbortOnDropHandle::new(tokio::spawn(watchdog)),
        };
        waiting.insert(stream, handler);
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use tokio::sync::oneshot;

    use super::*;

    /// A handler that never completes. The receiver fails when it is dropped.
    fn endless_handler() -> (RunningHandler, oneshot::Receiver<()>) {
        let (sender, dropped) = oneshot::channel::<()>();
        let run = async move {
            let _sender = sender;
            pending::<Result<(), Problem>>().await
        };
        let handler = RunningHandler {
            run: run.boxed(),
            response: Arc::default(),
        };
        (handler, dropped)
    }

    #[tokio::test]
    async fn abandoned_handler_ends() {
        let streams = ResponseStreams::new(NodeId(7));
        let (handler, dropped) = endless_handler();
        streams.keep_until(1, handler, async {});
        dropped.await.unwrap_err();
        assert_eq!(streams.read(1).await.unwrap_err().kind(), Code::NotFound);
    }

    #[tokio::test]
    async fn cancelled_handler_ends_at_once() {
        let streams = ResponseStreams::new(NodeId(7));
        let (handler, mut dropped) = endless_handler();
        let stream = streams.keep(None, handler);
        assert!((&mut dropped).now_or_never().is_none());
        assert!(!streams.cancel(stream).has_more);
        assert!(dropped.now_or_never().is_some());
    }

    #[tokio::test]
    async fn stream_from_before_a_restart_is_unknown() {
        let keep = |streams: &ResponseStreams| {
            streams.keep(
                None,
                RunningHandler {
                    run: pending().boxed(),
                    response: Arc::default(),
                },
            )
        };
        let before = keep(&ResponseStreams::new(NodeId(7)));
        let restarted = ResponseStreams::new(NodeId(7));
        keep(&restarted);
        assert_eq!(
            restarted.read(before).await.unwrap_err().kind(),
            Code::NotFound
        );
    }

    #[tokio::test]
    async fn failure_of_the_handler_ends_its_stream() {
        let streams = ResponseStreams::new(NodeId(7));
        let failed = async { Err(Problem::new(Code::Trap, "no")) };
        let stream = streams.keep(
            None,
            RunningHandler {
                run: failed.boxed(),
                response: Arc::default(),
            },
        );
        assert_eq!(streams.read(stream).await.unwrap_err().kind(), Code::Trap);
        assert_eq!(
            streams.read(stream).await.unwrap_err().kind(),
            Code::NotFound
        );
    }
}
