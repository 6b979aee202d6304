//! Runs HTTP handlers to their end, and keeps the responses that take longer than their first part.
//! The gateway reads the rest of those piece by piece.
//!
//! | a handler | runs in | until |
//! | --- | --- | --- |
//! | at first | the gateway's request | it ends; its response is slow or large: streamed |
//! | streamed | a task of its own, at most one piece ahead of its client | it ends |
//! | abandoned | a task of its own, and its response is dropped | it ends |
//!
//! A handler is abandoned if its request is cancelled, if the gateway says that the client has
//! left, or if no read comes. It is never stopped halfway: the sender of a webhook would repeat its
//! request, and the handler would take that for a duplicate. Only the limits of its class end it.

use std::collections::HashMap;
use std::future::pending;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures::future::{BoxFuture, join};
use oprc_mesh::request_cancelled;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{HttpResponse, ResponsePiece, ResponseRest};
use oprc_wasm::ReceivedResponse;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::sleep;
use tokio_util::task::task_tracker::TaskTrackerToken;
use uuid::Uuid;

use crate::executor::unbound_calls::UnboundCalls;

/// A response that is incomplete this long after its beginning is streamed. Others have a length
/// and a definite result.
const STREAM_DELAY: Duration = Duration::from_millis(250);
/// A handler is abandoned if the gateway does not read its response for this long.
const UNREAD_TIME_MAX: Duration = Duration::from_secs(30);

type Ended = Result<(), Problem>;

/// A handler that runs, and what it has sent so far. Dropping it abandons the handler.
pub(crate) struct RunningHandler {
    /// `None` after its end.
    run: Option<BoxFuture<'static, Ended>>,
    response: Arc<ReceivedResponse>,
}

/// The streamed handlers. Each has a slot among the running functions, which limits their number.
pub(crate) struct ResponseStreams {
    node: NodeId,
    /// By the number of the stream.
    streams: Arc<Mutex<HashMap<u64, Arc<Stream>>>>,
    calls: UnboundCalls,
}

struct Stream {
    response: Arc<ReceivedResponse>,
    /// How the handler has ended. Each waiting read has a receiver.
    ended: watch::Sender<Option<Ended>>,
    was_read: AtomicBool,
    /// A host that stops waits until the gateway has read the whole response.
    _running: TaskTrackerToken,
}

/// Returns the number of a new stream. It is random: after a restart of the host, a client must not
/// reach the stream of another one.
pub(crate) fn new_stream() -> u64 {
    Uuid::new_v4().as_u64_pair().0
}

impl RunningHandler {
    pub(crate) fn new(run: BoxFuture<'static, Ended>, response: Arc<ReceivedResponse>) -> Self {
        let run = Some(run);
        Self { run, response }
    }

    /// Runs the handler to its end. Cancel safe.
    pub(crate) async fn finish(&mut self) -> Ended {
        let Some(run) = &mut self.run else {
            return Ok(());
        };
        let ended = run.await;
        self.run = None;
        ended
    }
}

impl Drop for RunningHandler {
    fn drop(&mut self) {
        // One that still waits for its slot has no effects. Without a runtime, the process ends.
        if let Some(run) = self.run.take().filter(|_| self.response.has_started())
            && let Ok(runtime) = Handle::try_current()
            && !std::thread::panicking()
        {
            self.response.abandon();
            runtime.spawn(run);
        }
    }
}

impl ResponseStreams {
    /// Creates the streams of the host `node`. Each stream counts among the `calls`.
    pub(crate) fn new(node: NodeId, calls: UnboundCalls) -> Self {
        Self {
            node,
            calls,
            streams: Arc::default(),
        }
    }

    /// Runs a handler until its response is complete, or slow or large. Then the response names the
    /// stream with the rest.
    ///
    /// # Errors
    /// What the handler fails with.
    pub(crate) async fn begin(&self, handler: RunningHandler) -> Result<HttpResponse, Problem> {
        self.run_until(new_stream(), handler, pending()).await
    }

    /// As [`Self::begin`], but also returns after `event`. The response has no status then, unless
    /// the handler has set one.
    ///
    /// # Errors
    /// What the handler fails with.
    pub(crate) async fn run_until(
        &self,
        number: u64,
        mut handler: RunningHandler,
        event: impl Future<Output = ()>,
    ) -> Result<HttpResponse, Problem> {
        let response = handler.response.clone();
        tokio::select! {
            ended = handler.finish() => return ended.map(|()| response.take()),
            () = response.needs_stream(STREAM_DELAY) => {}
            () = event => {}
        }
        let head = self.with_rest(response.take(), number);
        // A gateway that cancels this request misses the reply, so it may not know the stream.
        self.keep(number, handler, request_cancelled());
        Ok(head)
    }

    /// As [`Self::begin`], for the handler of an upload that has not responded yet.
    ///
    /// # Errors
    /// `unavailable` for an unknown stream, or what the handler fails with.
    pub(crate) async fn read_head(&self, number: u64) -> Result<HttpResponse, Problem> {
        let Some(stream) = self.find(number) else {
            let detail = "the HTTP handler has ended during the upload";
            return Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::Unknown));
        };
        let response = &stream.response;
        tokio::select! {
            biased;
            ended = stream.end() => {
                self.streams.lock().remove(&number);
                ended.map(|()| response.take())
            }
            () = response.needs_stream(STREAM_DELAY) => Ok(self.with_rest(response.take(), number)),
        }
    }

    /// Waits for more of a response.
    ///
    /// # Errors
    /// `not-found` for an unknown stream, or what the handler fails with.
    pub(crate) async fn read(&self, number: u64) -> Result<ResponsePiece, Problem> {
        let stream = self.find(number).ok_or_else(unread)?;
        let ended = tokio::select! {
            biased;
            ended = stream.end() => Some(ended),
            () = stream.response.has_body() => None,
        };
        let data = stream.response.take_body();
        // What precedes a failure still reaches the client.
        let has_more = ended
            .as_ref()
            .is_none_or(|it| it.is_err() && !data.is_empty());
        if !has_more {
            self.streams.lock().remove(&number);
            ended.transpose()?;
        }
        Ok(ResponsePiece { data, has_more })
    }

    /// Abandons a handler. The future returns an empty last piece when it has ended.
    pub(crate) fn abandon(&self, number: u64) -> impl Future<Output = ResponsePiece> + use<> {
        let stream = self.streams.lock().remove(&number);
        if let Some(stream) = &stream {
            stream.response.abandon();
        }
        async move {
            if let Some(stream) = stream {
                drop(stream.end().await);
            }
            ResponsePiece::default()
        }
    }

    fn find(&self, number: u64) -> Option<Arc<Stream>> {
        self.streams.lock().get(&number).cloned()
    }

    fn with_rest(&self, response: HttpResponse, stream: u64) -> HttpResponse {
        let node = self.node.0;
        HttpResponse {
            rest: Some(ResponseRest { node, stream }),
            ..response
        }
    }

    /// Moves a handler to its own task. It is abandoned if `lost` completes.
    fn keep(
        &self,
        number: u64,
        mut handler: RunningHandler,
        lost: impl Future<Output = ()> + Send + 'static,
    ) {
        let stream = Arc::new(Stream {
            response: handler.response.clone(),
            ended: watch::Sender::new(None),
            was_read: AtomicBool::new(false),
            _running: self.calls.extend(),
        });
        self.streams.lock().insert(number, stream.clone());

        let streams = self.streams.clone();
        let watched = Arc::downgrade(&stream);
        let ended = stream.ended.clone();
        let watchdog = async move {
            tokio::select! {
                () = lost => {}
                () = until_unread(&watched) => {}
            }
            if let Some(stream) = streams.lock().remove(&number) {
                stream.response.abandon();
            }
        };
        let run = async move {
            ended.send_replace(Some(handler.finish().await));
        };
        tokio::spawn(join(run, watchdog));
    }
}

impl Stream {
    /// Waits for the end of the handler. Meanwhile the stream counts as read.
    async fn end(&self) -> Ended {
        self.was_read.store(true, Ordering::Relaxed);
        let mut ended = self.ended.subscribe();
        let ended = ended
            .wait_for(Option::is_some)
            .await
            .map_err(|_| unread())?;
        ended.clone().unwrap_or(Ok(()))
    }
}

/// Waits until a stream has had no read for [`UNREAD_TIME_MAX`], or is gone.
async fn until_unread(stream: &Weak<Stream>) {
    let is_read = |stream: Arc<Stream>| {
        stream.was_read.swap(false, Ordering::Relaxed) || stream.ended.receiver_count() > 0
    };
    loop {
        sleep(UNREAD_TIME_MAX).await;
        if !stream.upgrade().is_some_and(is_read) {
            return;
        }
    }
}

fn unread() -> Problem {
    let detail = "the HTTP handler has ended, because its response was not read";
    Problem::new(Code::NotFound, detail)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use futures::FutureExt as _;
    use tokio::sync::oneshot;

    use super::*;

    /// Keeps a handler as the stream 1. It ends with what the returned sender sends.
    fn keep(streams: &ResponseStreams) -> oneshot::Sender<Ended> {
        let (sender, ended) = oneshot::channel();
        let run = ended.map(Result::unwrap).boxed();
        streams.keep(1, RunningHandler::new(run, Arc::default()), pending());
        sender
    }

    #[tokio::test]
    async fn abandoned_handler_runs_to_its_end() {
        let streams = ResponseStreams::new(NodeId(7), UnboundCalls::default());
        let end = keep(&streams);
        let mut abandoned = Box::pin(streams.abandon(1));
        assert!((&mut abandoned).now_or_never().is_none());
        assert_eq!(streams.read(1).await.unwrap_err().kind(), Code::NotFound);

        end.send(Ok(())).unwrap();
        assert!(!abandoned.await.has_more);
    }

    #[tokio::test(start_paused = true)]
    async fn stream_is_forgotten_without_reads_but_not_while_one_waits() {
        let streams = ResponseStreams::new(NodeId(7), UnboundCalls::default());
        let end = keep(&streams);
        let read = tokio::time::timeout(5 * UNREAD_TIME_MAX, streams.read(1));
        assert!(read.await.is_err() && streams.find(1).is_some());

        sleep(3 * UNREAD_TIME_MAX).await;
        assert!(streams.find(1).is_none() && !end.is_closed());
    }

    #[tokio::test]
    async fn failure_of_the_handler_ends_its_stream() {
        let streams = ResponseStreams::new(NodeId(7), UnboundCalls::default());
        keep(&streams)
            .send(Err(Problem::new(Code::Trap, "no")))
            .unwrap();
        assert_eq!(streams.read(1).await.unwrap_err().kind(), Code::Trap);
        assert_eq!(streams.read(1).await.unwrap_err().kind(), Code::NotFound);
    }
}
