//! The serving side of a mesh call: decodes requests, runs each in a task of its own, and sends the
//! reply. Zenoh's callback never blocks.

use std::collections::HashMap;
use std::future::pending;
use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;
use tokio_util::task::task_tracker::TaskTrackerToken;

use crate::node::mesh_node::{MeshNode, deadline_passed};
use crate::node::reply_route::ReplyRoute;
use crate::operation_handler::OperationHandler;
use crate::routing::peer_routes::PeerRoute;
use crate::transport::frame::FrameSender;
use crate::transport::key_expressions::Inbox;
use crate::transport::traffic_class::TrafficClass;
use oprc_telemetry::trace::Span;
use oprc_types::error::{Code, Execution, Problem};
use oprc_types::id::NodeId;
use oprc_types::wire::{Answer, Op, Request, UNKNOWN_OPERATION};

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
            Some(Op::Transaction(_) | Op::AwaitObject(_) | Op::EndSession(_)) if depth == 0 => {
                Self::TurnStep
            }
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
type RequestKey = (Inbox, u64);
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
        running.lock().insert(key, cancellation.clone());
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

    /// Receives one encoded request.
    pub(crate) fn accept(&self, sender: FrameSender, message: Bytes) {
        if let Some(node) = self.node.upgrade()
            && let Some(request) = self.admit(&node, sender, message)
        {
            node.tasks.spawn_on(request.serve(), &self.runtime);
        }
    }

    /// Returns the request in `message`, unless it is a cancellation or is rejected. Malformed ones
    /// are dropped: without a correlation id, there is no way to answer.
    fn admit(&self, node: &Arc<MeshNode>, sender: FrameSender, message: Bytes) -> Option<Admitted> {
        let bytes = message.len();
        let mut request = Box::<Request>::default();
        if let Err(error) = request.merge(message) {
            tracing::warn!(%error, bytes, "dropped a malformed request");
            return None;
        }

        let key = (Inbox(request.reply_to), request.correlation);
        if request.cancelled {
            self.cancel(&key);
            return None;
        }

        let reply_route = ReplyRoute {
            class: TrafficClass::of(request.op.as_ref()),
            peer_route: PeerRoute::from_router(sender.router),
            inbox: Inbox(request.reply_to),
            correlation: request.correlation,
        };
        if node.shutdown.is_cancelled() {
            let problem = Problem::new(Code::Unavailable, "the host is stopping")
                .with_execution(Execution::NotRun);
            reply_route.reply(node, Err(problem));
            return None;
        }
        let Some(permit) = self.permits.try_acquire(request.op.as_ref()) else {
            let problem = Problem::new(Code::Overloaded, "too many requests from the mesh")
                .with_execution(Execution::NotRun)
                .retry_after_ms(100);
            reply_route.reply(node, Err(problem));
            return None;
        };

        let call = request.op.as_ref().and_then(Op::call);
        Some(Admitted {
            _call: call.map(|_| node.calls.token()),
            node: node.clone(),
            handler: self.handler.clone(),
            request,
            reply_route,
            guard: Arc::new(RequestGuard::register(&self.running, key)),
            _permit: permit,
        })
    }

    /// Cancels a request whose caller no longer waits.
    fn cancel(&self, key: &RequestKey) {
        if let Some(cancellation) = self.running.lock().get(key) {
            cancellation.cancel();
        }
    }
}

/// A request that counts as running.
struct Admitted {
    /// See [`MeshNode::calls`].
    _call: Option<TaskTrackerToken>,
    node: Arc<MeshNode>,
    handler: Arc<dyn OperationHandler>,
    /// Boxed, so that the future of its task is small.
    request: Box<Request>,
    reply_route: ReplyRoute,
    guard: Arc<RequestGuard>,
    _permit: OwnedSemaphorePermit,
}

type Work<'a> = BoxFuture<'a, Result<Answer, Problem>>;

impl Admitted {
    /// Runs the operation, and sends the reply.
    async fn serve(mut self) {
        let span = Span::from_wire(self.request.trace.as_ref());
        let work = pin!(async {
            let (work, deadline) = begin(&self.node, &*self.handler, &mut self.request)?;
            let result = timeout_at(deadline, work).await;
            result.unwrap_or_else(|_| Err(deadline_passed()))
        });
        // a panic of the handler still leads to a reply
        let work = AssertUnwindSafe(span.within(work)).catch_unwind();
        let work = CURRENT_REQUEST.scope(self.guard.clone(), work);
        let Some(result) = self.guard.cancellation.run_until_cancelled(work).await else {
            return;
        };

        let result = result.unwrap_or_else(|_| Err(panicked()));
        if !self.reply_route.reply(&self.node, result) {
            // the caller never learns of what the operation has left running for it
            self.guard.cancellation.cancel();
        }
    }
}

/// Takes the operation out of `request`. Returns the future that runs it, and its deadline.
fn begin<'a>(
    node: &'a MeshNode,
    handler: &'a dyn OperationHandler,
    request: &mut Request,
) -> Result<(Work<'a>, Instant), Problem> {
    let active = node.directory.version();
    node.caller_versions.admit(request, active)?;
    // Pings are answered in a task, so that a host whose threads hang counts as lost, and the calls
    // to it end.
    if request.op.is_none() && !handler.is_available() {
        return Err(Problem::not_run(
            Code::Unavailable,
            "the host can commit nothing",
        ));
    }
    let Some(op) = request.op.take() else {
        return Err(no_operation());
    };

    let timeout_ms = request.timeout_ms.min(op.timeout_ms_max());
    let deadline = Instant::now() + Duration::from_millis(timeout_ms);
    let work = match request.forward_to {
        0 => handler.handle(op, deadline),
        // never by a detour, so that no request travels in a circle
        to => node.call(NodeId(to), None, op, deadline),
    };
    Ok((work, deadline))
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
        let key = (Inbox(7), 1);
        let guard = Arc::new(RequestGuard::register(&running, key));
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
