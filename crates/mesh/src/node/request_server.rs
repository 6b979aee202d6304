//! The serving side of a mesh call: decodes requests, runs each in a task of its own, and sends the
//! reply. Zenoh's callback never blocks.

use std::collections::HashMap;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

use crate::node::mesh_node::{MeshNode, deadline_passed};
use crate::node::reply_route::ReplyRoute;
use crate::operation_handler::OperationHandler;
use crate::routing::peer_routes::PeerRoute;
use crate::transport::frame::FrameSender;
use crate::transport::traffic_class::TrafficClass;
use oprc_telemetry::trace::Span;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op, Request, UNKNOWN_OPERATION, VERSION};

/// Concurrent requests of one [`RequestKind`]; one more is `overloaded`.
const REQUESTS_MAX: usize = 8_192;
/// Concurrent requests for streams and waiting clients; one more is `overloaded`. Clients and HTTP
/// handlers decide how long these last, so they must not keep other requests out. By default a
/// gateway sends up to 4,096 for event streams.
const POLLS_MAX: usize = 32_768;

/// Receives the requests of other processes.
#[derive(Clone)]
pub(crate) struct RequestServer {
    node: Weak<MeshNode>, // weakly: the session owns the callbacks and `MeshNode` owns the session
    handler: Arc<dyn OperationHandler>,
    permits: RequestPermits,
    /// Running requests, by the caller's inbox and correlation id.
    running: Arc<RunningRequests>,
    runtime: tokio::runtime::Handle,
}

/// Requests that have one limit together. A request never has the kind of one that it waits for, so
/// it cannot keep that one out.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum RequestKind {
    Control,
    /// A call with this number of waiting callers. The other requests of clients have the depth 0.
    Call {
        depth: usize,
    },
    /// What a running turn needs besides its calls: a step of its transaction, or the wait for a
    /// busy object.
    TurnStep,
    Poll,
}

impl RequestKind {
    fn of(op: Option<&Op>) -> Self {
        let depth = op.and_then(Op::call).map_or(0, |call| call.chain.len());
        match op {
            _ if TrafficClass::of(op) == TrafficClass::Control => Self::Control,
            Some(Op::Transaction(_) | Op::AwaitObject(_)) if depth == 0 => Self::TurnStep,
            Some(Op::ReadEvents(_) | Op::ReadResponse(_) | Op::WriteUpload(_)) => Self::Poll,
            Some(Op::ReadLogs(read)) if read.wait_ms > 0 => Self::Poll,
            Some(Op::ReadInvocation(read)) if read.wait_ms > 0 => Self::Poll,
            _ => Self::Call { depth },
        }
    }
}

/// The limits of concurrent requests, by their kind.
#[derive(Clone, Default)]
struct RequestPermits(Arc<Mutex<HashMap<RequestKind, Arc<Semaphore>>>>);

impl RequestPermits {
    /// A permit for `op`; `None` if too many requests of its kind are running.
    fn try_acquire(&self, op: Option<&Op>) -> Option<OwnedSemaphorePermit> {
        let kind = RequestKind::of(op);
        let max = match kind {
            RequestKind::Poll => POLLS_MAX,
            _ => REQUESTS_MAX,
        };
        let mut kinds = self.0.lock();
        let permits = kinds
            .entry(kind)
            .or_insert_with(|| Arc::new(Semaphore::new(max)));
        Arc::clone(permits).try_acquire_owned().ok()
    }
}

/// The caller's inbox and the correlation id.
type RequestKey = (String, u64);
type RunningRequests = Mutex<HashMap<RequestKey, CancellationToken>>;

/// Registers a running request for cancellation.
struct RequestGuard {
    running: Arc<RunningRequests>,
    key: RequestKey,
    cancellation: CancellationToken,
}

impl RequestGuard {
    fn register(running: &Arc<RunningRequests>, key: RequestKey) -> Self {
        let cancellation = CancellationToken::new();
        running.lock().insert(key.clone(), cancellation.clone());
        Self {
            running: running.clone(),
            key,
            cancellation,
        }
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        self.running.lock().remove(&self.key);
    }
}

tokio::task_local! {
    /// The request that the task serves.
    static CURRENT_REQUEST: Arc<RequestGuard>;
}

/// Returns a future that completes when the caller cancels the request that this task serves, even
/// after the reply.
///
/// A cancellation can cross the reply. The caller then never learns of what the operation has left
/// running for it. The same holds if the send queue rejects the reply, so the future completes then
/// too. Neither can happen to a call within one process, for which the future never completes.
pub fn request_cancelled() -> impl Future<Output = ()> + Send + 'static {
    let request = CURRENT_REQUEST.try_with(Arc::clone).ok();
    async move {
        match request {
            Some(request) => request.cancellation.cancelled().await,
            None => pending().await,
        }
    }
}

impl RequestServer {
    pub(crate) fn new(node: Weak<MeshNode>, handler: Arc<dyn OperationHandler>) -> Self {
        Self {
            node,
            handler,
            permits: RequestPermits::default(),
            running: Arc::default(),
            runtime: tokio::runtime::Handle::current(),
        }
    }

    /// Receives one encoded request. Malformed ones are dropped: without a correlation id, there is
    /// no way to answer.
    pub(crate) fn accept(&self, sender: FrameSender, message: Bytes) {
        let Some(node) = self.node.upgrade() else {
            return;
        };
        let bytes = message.len();
        let request = match Request::decode(message) {
            Ok(request) if request.cancelled => {
                return self.cancel(&(request.reply_to, request.correlation));
            }
            Ok(request) => request,
            Err(error) => return tracing::warn!(%error, bytes, "dropped a malformed request"),
        };
        let reply_route = ReplyRoute {
            class: TrafficClass::of(request.op.as_ref()),
            peer_route: PeerRoute::from_router(sender.router),
            inbox: request.reply_to,
            correlation: request.correlation,
        };
        if node.shutdown.is_cancelled() {
            let problem = Problem::new(Code::Unavailable, "the host is stopping")
                .with_execution(Execution::NotRun);
            reply_route.reply(&node, Err(problem));
            return;
        }
        let Some(permit) = self.permits.try_acquire(request.op.as_ref()) else {
            let problem = Problem::new(Code::Overloaded, "too many requests from the mesh")
                .with_execution(Execution::NotRun)
                .retry_after_ms(100);
            reply_route.reply(&node, Err(problem));
            return;
        };
        let key = (reply_route.inbox.clone(), reply_route.correlation);
        let guard = Arc::new(RequestGuard::register(&self.running, key));
        let handler = self.handler.clone();
        let span = Span::from_wire(request.trace.as_ref());
        let tasks = node.tasks.clone();
        let task = async move {
            // Pings are answered in the task, so that a host whose threads hang counts as lost, and
            // the calls to it end.
            if request.op.is_none() && !handler.is_available() {
                let problem = Problem::not_run(Code::Unavailable, "the host can commit nothing");
                reply_route.reply(&node, Err(problem));
                return;
            }
            let handle = |op, deadline| match request.forward_to {
                0 => handler.handle(op, deadline),
                // never by a detour, so that no request travels in a circle
                to => node.call(NodeId(to), None, op, deadline),
            };
            let work = run(handle, request.version, request.op, request.timeout_ms);
            // a panic of the handler still leads to a reply
            let work = AssertUnwindSafe(span.within(work)).catch_unwind();
            let work = CURRENT_REQUEST.scope(guard.clone(), work);
            if let Some(result) = guard.cancellation.run_until_cancelled(work).await
                && !reply_route.reply(&node, result.unwrap_or_else(|_| Err(panicked())))
            {
                // the caller never learns of what the operation has left running for it
                guard.cancellation.cancel();
            }
            drop(guard);
            drop(permit);
        };
        tasks.spawn_on(task, &self.runtime);
    }

    /// Cancels a request whose caller no longer waits.
    fn cancel(&self, key: &RequestKey) {
        if let Some(cancellation) = self.running.lock().get(key) {
            cancellation.cancel();
        }
    }
}

async fn run<Work: Future<Output = Result<Answer, Problem>>>(
    handle: impl FnOnce(Op, Instant) -> Work,
    version: u32,
    op: Option<Op>,
    timeout_ms: u64,
) -> Result<Answer, Problem> {
    if version > VERSION {
        let detail =
            format!("the request has mesh version {version}; this host supports {VERSION}");
        return Err(Problem::new(Code::Unavailable, detail).with_execution(Execution::NotRun));
    }
    let Some(op) = op else {
        return Err(no_operation());
    };
    let deadline = Instant::now() + Duration::from_millis(timeout_ms.min(op.timeout_ms_max()));
    timeout_at(deadline, handle(op, deadline))
        .await
        .unwrap_or_else(|_| Err(deadline_passed()))
}

fn no_operation() -> Problem {
    let problem = Problem::new(Code::Invalid, UNKNOWN_OPERATION);
    problem.with_execution(Execution::NotRun)
}

fn panicked() -> Problem {
    Problem::new(Code::Internal, "the host panicked; its log has details")
        .with_execution(Execution::Unknown)
}

#[cfg(test)]
mod tests {
    use oprc_types::wire::{
        Invoke, ReadEvents, ReadInvocation, ReadLogs, ReadResponse, ReadStatus, WaitingCaller,
        WriteUpload,
    };

    use super::*;

    #[test]
    fn request_can_be_cancelled_after_its_reply_while_a_future_waits_for_that() {
        let running = Arc::<RunningRequests>::default();
        let key = ("inbox".to_owned(), 1);
        let guard = Arc::new(RequestGuard::register(&running, key.clone()));
        let mut cancelled = Box::pin(CURRENT_REQUEST.sync_scope(guard, request_cancelled));
        assert!(cancelled.as_mut().now_or_never().is_none());
        running.lock()[&key].cancel();
        assert!(cancelled.now_or_never().is_some());
        assert!(running.lock().is_empty());
        assert!(request_cancelled().now_or_never().is_none());
    }

    #[test]
    fn polls_and_other_requests_do_not_keep_each_other_out() {
        let call = Op::Invoke(Invoke::default());
        for poll in [
            Op::ReadEvents(ReadEvents::default()),
            Op::ReadResponse(ReadResponse::default()),
            Op::WriteUpload(WriteUpload::default()),
            Op::ReadLogs(ReadLogs {
                wait_ms: 1,
                ..ReadLogs::default()
            }),
            Op::ReadInvocation(ReadInvocation {
                wait_ms: 1,
                ..ReadInvocation::default()
            }),
        ] {
            let permits = RequestPermits::default();
            let take_all =
                |op| std::iter::from_fn(|| permits.try_acquire(Some(op))).collect::<Vec<_>>();
            let polls = take_all(&poll);
            let others = take_all(&call);
            assert_eq!((polls.len(), others.len()), (POLLS_MAX, REQUESTS_MAX));
        }
    }

    #[test]
    fn waiting_calls_keep_out_neither_control_requests_nor_deeper_calls() {
        let permits = RequestPermits::default();
        let take_all = |depth| {
            let op = Op::Invoke(Invoke {
                chain: vec![WaitingCaller::default(); depth],
                ..Invoke::default()
            });
            std::iter::from_fn(|| permits.try_acquire(Some(&op))).collect::<Vec<_>>()
        };
        let waiting = [0, 1, 2].map(take_all);
        assert_eq!(waiting.each_ref().map(Vec::len), [REQUESTS_MAX; 3]);
        assert!(
            permits
                .try_acquire(Some(&Op::ReadStatus(ReadStatus {})))
                .is_some()
        );
        drop(waiting);
        assert_eq!(take_all(1).len(), REQUESTS_MAX);
    }
}
